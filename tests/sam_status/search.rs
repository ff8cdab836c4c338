//! How sam-status finds programs in /proc, and which status pages it trusts.

use std::fs::File;
use std::num::NonZero;
use std::os::unix::fs::{FileExt, fchown};
use std::process::{self, Command};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::mman::{MapFlags, ProtFlags, mmap};
use nix::sys::signal::Signal::SIGSTOP;
use serde_json::{Value, json};

use super::query::{
    HEALTHY, NOT_FOUND, UNHEALTHY, assert_not_listed, includes, list, sam_status, sam_status_path,
    start_idle, wait_for_members, wait_for_state,
};
use crate::common::host::{Ability, NOBODY, PID_NAMESPACE, as_nobody, require, unshare};
use crate::common::supervised::supervised;
use crate::common::tools::{Scratch, command_of, copy_program};
use crate::common::{Process, Program, Running, lock, signal, unique_name, wait_until};

const STATUS_PAGE_SIZE: usize = 4096;

/// Held while a test has a status page open. All tests share one process, so sam-status would also
/// find the page that another test has opened.
static OPEN_PAGE_LOCK: Mutex<()> = Mutex::new(());

pub fn program_is_shown_as_it_was_when_a_slow_search_saw_it() {
    require(&[Ability::Tracing]);
    let name = unique_name("slow");
    let program = supervised(500, &["beat; sleep"]).envs(&[("SAM_NAME", &name)]);
    let running = program.start();
    wait_for_state(&running, "running");

    // These 60 processes have higher pids than the program. With 10 ms for each openat(2), each
    // takes 50 ms, so the search continues for 3 s after it has seen the program.
    let later_processes = Program::named("many_files 60 3").start();
    later_processes.wait_for_stdout("ready");
    let mut slow_search = command_of(&["strace", "-f", "-qq", "-o", "/dev/null"]);
    slow_search
        .args(["-e", "inject=openat:delay_enter=10000"])
        .arg(sam_status_path())
        .args(["--json", &name]);

    let started_at = Instant::now();
    let output = slow_search.output().unwrap();
    let elapsed = started_at.elapsed();

    // The search outlasted the interval of 500 ms by far, yet the program is not shown as late.
    assert!(elapsed > Duration::from_secs(3), "{elapsed:?} {output:?}");
    let entries: Value = serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|error| panic!("{error}: {output:?}"));
    let healthy = json!({"state": "running", "well": true});
    assert!(includes(&entries[0], &healthy), "{entries}");
}

/// Opens the status page of a supervisor for reading and writing.
fn open_status_page(supervisor: &Running) -> File {
    let descriptors = Process::of(supervisor.pid()).descriptors();
    let (path, _) = descriptors
        .iter()
        .find(|(_, target)| target == "/memfd:sam-status (deleted)")
        .expect("a status page");

    File::options().read(true).write(true).open(path).unwrap()
}

/// Overwrites a status page with its `original` text, in which one key is renamed.
fn rename_key(page: &File, original: &str, key: &str, new_key: &str) {
    let line_start = format!("\n{key} ");
    assert!(original.contains(&line_start), "{original}");

    let changed = original.replace(&line_start, &format!("\n{new_key} "));
    page.write_all_at(changed.as_bytes(), 0).unwrap();
}

pub fn page_of_another_version_is_read_as_far_as_it_is_known() {
    let _guard = lock(&OPEN_PAGE_LOCK);
    let running = start_idle(&[]);
    let supervisor = running.pid().to_string();
    let page = open_status_page(&running);

    // Stop the supervisor, so that it cannot rewrite its page.
    signal(&supervisor, SIGSTOP);
    wait_until("the supervisor to stop", || {
        Process::of(&supervisor).status("State").starts_with('T')
    });
    let mut original = vec![0; STATUS_PAGE_SIZE];
    page.read_exact_at(&mut original, 0).unwrap();
    let original = String::from_utf8(original).unwrap();

    // Each new name is unknown to sam-status and as long as the old one, so the page keeps its
    // size. Without an optional key, only that member is missing.
    rename_key(&page, &original, "policy", "future");
    let listing = list(&[&supervisor]);
    let expected = json!({"state": "running", "policy": null});
    assert_eq!(listing.exit_code, HEALTHY, "{listing:?}");
    assert!(includes(&listing.entries[0], &expected), "{listing:?}");

    // Without the activity, the program is still listed, but its state is unknown.
    rename_key(&page, &original, "activity", "pastness");
    let output = sam_status(&[&supervisor]);
    assert!(output.stdout.contains(&supervisor), "{output:?}");
    assert!(output.stdout.contains("unknown"), "{output:?}");
    assert!(output.stderr.contains(&supervisor), "{output:?}");
    assert_eq!(output.exit_code, UNHEALTHY, "{output:?}");
}

/// Creates and maps a status page, so that this process looks like the supervisor of a program
/// named `forged`.
fn forge_status_page() -> File {
    let page = File::from(memfd_create(c"sam-status", MFdFlags::MFD_CLOEXEC).unwrap());
    let text = b"written\nprogram forged\nactivity over\n";
    page.write_all_at(text, 0).unwrap();

    let length = NonZero::new(STATUS_PAGE_SIZE).unwrap();
    let protection = ProtFlags::PROT_READ;
    // SAFETY: the kernel chooses an unused address, and nothing accesses the memory.
    unsafe { mmap(None, length, protection, MapFlags::MAP_SHARED, &page, 0) }.unwrap();
    page
}

pub fn page_of_another_process_or_user_is_not_listed() {
    let _guard = lock(&OPEN_PAGE_LOCK);
    let own_pid = process::id();

    // Merely having a page open, as a child does that inherited it, does not make a supervisor.
    let inherited = open_status_page(&start_idle(&[]));
    assert_not_listed(own_pid);
    drop(inherited);

    // Nor does a page of another user, which a setuid program could inherit from its caller.
    require(&[Ability::OtherUser]);
    let page = forge_status_page();
    let listing = list(&[&own_pid.to_string()]);
    assert_eq!(listing.entries[0]["program"], "forged");
    fchown(&page, Some(NOBODY), None).unwrap();
    assert_not_listed(own_pid);
}

pub fn programs_that_start_and_exit_during_listing_cause_no_error() {
    let settings = [("SAM_LOG", "off"), ("SAM_RESTART_LIMIT", "3000/3600")];
    let crashing = supervised(0, &["exit 3"]).envs(&settings);
    let _crash_loops: Vec<Running> = (0..4).map(|_| crashing.start()).collect();

    // The four crash loops keep replacing their instances, and each round also starts and kills a
    // whole program. The many rounds make it likely that a process vanishes during a listing.
    for _ in 0..60 {
        let listing = list(&["steps"]);
        let normal_exit_codes = [HEALTHY, UNHEALTHY, NOT_FOUND];
        assert!(
            normal_exit_codes.contains(&listing.exit_code),
            "{listing:#?}"
        );

        let short_lived = supervised(0, &["hang"]).start();
        drop(short_lived);
    }
}

pub fn program_in_pid_namespace_is_listed_from_outside() {
    require(&[Ability::PidNamespace]);
    let name = unique_name("inside");
    let unshare_process = supervised(0, &["exit 3", "hang"])
        .envs(&[("SAM_LOG", "off"), ("SAM_NAME", &name)])
        .wrapped_by(&unshare(PID_NAMESPACE))
        .start();

    let entry = wait_for_members(&name, json!({"state": "running", "instance": 2})).entry;

    // Both pids must be valid outside the namespace.
    let supervisor_parent = Process::of(&entry["supervisor"]).status("PPid");
    let instance_parent = Process::of(&entry["pid"]).status("PPid");
    assert_eq!(supervisor_parent, unshare_process.pid().to_string());
    assert_eq!(instance_parent, entry["supervisor"].to_string(), "{entry}");
}

pub fn program_without_memfds_is_supervised_but_not_listed() {
    // With this limit, the library cannot give a memfd its size.
    let running = supervised(1500, &["exit 3", "hang", "sleep 500; stop"])
        .wrapped_by(&["prlimit", "--fsize=0"])
        .start();
    running.wait_for_instance(2);

    assert_not_listed(running.pid());
    running.expect_instances(3);
}

pub fn other_user_sees_no_program() {
    require(&[Ability::OtherUser]);
    let directory = Scratch::new("nobody");
    let binary = directory.path("sam-status");
    copy_program(&sam_status_path(), &binary);
    let running = start_idle(&[]);

    let mut command = Command::new(&binary);
    command.args(["--json", &running.pid().to_string()]);
    let output = as_nobody(&mut command).output().unwrap();

    assert_eq!(output.status.code(), Some(NOT_FOUND), "{output:?}");
    assert_eq!(output.stdout, b"[]\n", "{output:?}");
}
