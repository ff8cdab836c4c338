//! The code blocks of README.md and of the guides work when they are pasted whole.
//!
//! `make demo` and `make check` are left to scripts/ci/check-fresh, the Python block to
//! scripts/ci/check-wheel, and the blocks that need real servers to tests/servers/test_guide.py.

use std::collections::BTreeSet;
use std::{fs, time::Duration};

use super::reader::{Reader, blocks, readme_commands};
use crate::common::corosync_libsam_options;
use crate::common::host::{Ability, require, require_programs};
use crate::common::runner::allow_lateness;
use crate::common::shell::{assert_contains, files, read};

/// Returns the quick start's command that builds its C example, for other `sources` and `~/PROGRAM`.
fn build_command(sources: &str, program: &str) -> String {
    let commands = readme_commands("C");
    let command = lines_starting_with("cc ", &commands)[0];

    command
        .replace("examples/visitors.c", sources)
        .replace("~/visitors", &format!("~/{program}"))
}

/// Returns commands that build the program that the guides call `./daemon`, and enter its directory.
fn build_daemon() -> String {
    build_command("examples/daemon.c", "daemon") + "; cd\n"
}

/// Returns a shell function `cc` that links with corosync's libsam, even if libsam-rs is installed
/// in its place.
fn compiler_for_corosync_libsam() -> String {
    let options: String = corosync_libsam_options()
        .iter()
        .map(|option| format!(" '{option}'"))
        .collect();
    format!(r#"cc() {{ command cc{options} "$@"; }}"#)
}

fn commands_in(guide: &str) -> String {
    blocks(&read(guide), "sh").concat()
}

fn lines_starting_with<'a>(start: &str, text: &'a str) -> Vec<&'a str> {
    text.lines()
        .filter(|line| line.starts_with(start))
        .collect()
}

/// Asserts that the server has replied what the comments of `commands` promise.
fn assert_visitors_are_as_promised(commands: &str, printed: &str) {
    let comments = commands.replace("# ", "\n");
    let promised = lines_starting_with("visitor ", &comments);

    assert_eq!(promised.len(), 3, "{commands}");
    assert_eq!(lines_starting_with("visitor ", printed), promised);
}

/// Returns a reader who has saved the opening example of README.md as `first.c`.
fn reader_of_the_first_example() -> Reader {
    require_programs(&["pkg-config"]);
    let reader = Reader::new();
    let example = &blocks(&read("README.md"), "c")[0];
    fs::write(reader.home.path("first.c"), example).unwrap();
    reader
}

fn first_example_survives_a_crash_and_a_hang() {
    const SCRIPT: &str = r#"
        cd
        SAM_LOG=stderr ./first &
        sam-status --wait 10s first
        for signal in SEGV STOP; do
            victim=$(sam-status --pid first)
            kill -$signal $victim
            until pid=$(sam-status --pid first) && [ $pid != $victim ]; do
                kill -0 $!
                sleep 0.1
            done
            sam-status --wait 10s first
        done
        kill $!"#;
    let script = build_command("-Wall -Wextra -Werror ~/first.c", "first") + SCRIPT;

    let printed = reader_of_the_first_example().paste_after_quick_start("first", &script);

    assert_contains(
        &printed,
        &[
            "died of SIGSEGV",
            "restarted as instance 2",
            "sent SIGKILL",
            "restarted as instance 3",
        ],
    );
}

fn first_example_keeps_its_count_after_a_stall_even_if_it_shuts_down_on_sigterm() {
    // This `sleep` prints the stored count. After one job it stalls, once, until the warning. After
    // two jobs it shuts the program down.
    const WORK: &str = r#"
        #include <corosync/sam.h>
        #include <signal.h>
        #include <stdio.h>
        #include <sys/stat.h>
        #include <unistd.h>

        static void shut_down(int signal) { sam_finalize(); _exit(0); }

        unsigned int sleep(unsigned int seconds)
        {
            long jobs = 0;

            signal(SIGTERM, shut_down);
            sam_data_restore(&jobs, sizeof(jobs));
            fprintf(stderr, "jobs: %ld\n", jobs);
            if (jobs == 1 && mkdir("has-stalled", 0700) == 0)
                pause();
            if (jobs == 2)
                raise(SIGTERM);
            return 0;
        }"#;
    let reader = reader_of_the_first_example();
    fs::write(reader.home.path("work.c"), WORK).unwrap();

    let script = build_command("~/first.c ~/work.c", "first") + "; cd; ./first";
    let printed = reader.paste_after_quick_start("first", &script);

    let counts = lines_starting_with("jobs: ", &printed);
    assert_eq!(counts, ["jobs: 0", "jobs: 1", "jobs: 1", "jobs: 2"]);
}

fn existing_program_survives_a_crash_and_a_hang_with_the_preloaded_library() {
    require(&[Ability::CorosyncLibsam]);
    // The block sleeps for one second longer than the recovery takes.
    allow_lateness(Duration::from_millis(500));
    let commands = readme_commands("An existing libsam program");

    let compiler = compiler_for_corosync_libsam();
    let reader = Reader::new();

    let script = format!("{compiler}\n{commands}ldd ~/daemon >~/libraries");
    let printed = reader.paste_after_quick_start("daemon", &script);

    assert_contains(&printed, &["instance 2 works", "instance 3 works"]);
    // Only LD_PRELOAD can have switched the program.
    let libraries = read(reader.home.path("libraries"));
    assert_contains(&libraries, &["libsam.so.4 => /"]);
    assert!(!libraries.contains("/libsam/lib/"), "{libraries}");
}

fn commands_of_the_first_table_switch_a_program() {
    // sam-status lists only programs that run on libsam-rs.
    const CHECK: &str = "sam-status --wait 10s daemon; kill $!; wait";
    require(&[Ability::CorosyncLibsam]);
    require_programs(&["pkg-config"]);
    let readme = read("README.md").replace("/opt/libsam", "$HOME/libsam");
    let command = |start| readme.split('`').find(|span| span.starts_with(start));
    let preload = command("LD_PRELOAD=").unwrap();
    let relink = command("cc daemon.c").unwrap();
    let compiler = compiler_for_corosync_libsam();

    let script = format!(
        "cp examples/daemon.c ~; cd; unset PKG_CONFIG_PATH
        ({compiler}; cc daemon.c -lsam -o daemon)
        {preload} & {CHECK}
        {relink}
        ./daemon & {CHECK}"
    );
    let printed = Reader::new().paste_after_quick_start("daemon", &script);

    assert_eq!(lines_starting_with("PROGRAM", &printed).len(), 2);
}

fn c_server_survives_a_crash_and_a_hang() {
    require(&[Ability::Loopback]);
    require_programs(&["pkg-config"]);
    let commands = readme_commands("C");

    let printed = Reader::new().paste_after_quick_start("visitors", &commands);

    assert_visitors_are_as_promised(&commands, &printed);
}

fn rust_server_survives_a_crash_and_a_hang() {
    // The dependencies have been downloaded for the tests, and are compiled only in the first run.
    const SETUP: &str = concat!(
        "export CARGO_NET_OFFLINE=true CARGO_TARGET_DIR='",
        env!("CARGO_TARGET_TMPDIR"),
        "/readme'\n"
    );
    require(&[Ability::Loopback]);
    let commands = readme_commands("Rust");

    let printed = Reader::new().paste_after_quick_start("counter", &format!("{SETUP}{commands}"));

    assert_visitors_are_as_promised(&commands, &printed);
}

fn other_program_survives_a_crash_and_a_hang() {
    require(&[Ability::Loopback, Ability::Python]);
    let commands = readme_commands("Any other program");

    let printed = Reader::new().paste_after_quick_start("ready.py", &commands);

    let replies = BTreeSet::from_iter(lines_starting_with("served by process ", &printed));
    assert_eq!(replies.len(), 4, "{printed}");
}

fn commands_to_install_for_all_users_and_to_uninstall_work() {
    // `sudo` is replaced by a function that redirects the installation to a private directory.
    const SETUP: &str = r#"sudo() { "$@" DESTDIR="$HOME/root"; }"#;
    let reader = Reader::new();
    let root = reader.home.path("root");
    let install = readme_commands("Install");

    reader.paste("", &format!("{SETUP}\n{install}"));
    let header = root.join("opt/libsam/include/corosync/sam.h");
    assert!(header.exists(), "{:?}", files(&root));

    let uninstall = install.replace("make install", "make uninstall");
    reader.paste("", &format!("{SETUP}\n{uninstall}"));
    let remaining = files(&root);
    assert!(remaining.is_empty(), "{remaining:?}");
}

fn server_of_the_writing_guide_keeps_its_sum() {
    require(&[Ability::Loopback]);
    require_programs(&["pkg-config"]);
    let commands = commands_in("docs/writing.md");

    let printed = Reader::new().paste_after_quick_start("server", &commands);

    // The guide adds 5 three times, with a crash and a hang in between.
    let is_sum = |line: &&str| line.parse::<u32>().is_ok();
    let sums: Vec<&str> = printed.lines().filter(is_sum).collect();
    assert_eq!(sums, ["5", "10", "15"], "{printed}");
    assert_contains(&printed, &["instance 3 stops"]);
}

fn commands_of_the_operations_guide_work() {
    // If the shell exited while the detached daemon is still in execve(2), the harness would not see
    // its environment, take the script for finished, and kill the daemon.
    const WAIT_FOR_DAEMON: &str =
        "for _ in {1..600}; do grep -q 'is done' daemon.log && break; sleep 0.1; done";
    require_programs(&["pkg-config"]);
    let reader = Reader::new();
    // The forced stops need a running program, and are left to drop_in/test_forced_stop.py.
    let mut shell_blocks = blocks(&read("docs/operations.md"), "sh");
    shell_blocks.retain(|block| !block.contains("kill -KILL $pid"));
    // Write the metrics to the home directory, and let the daemon exit after it has worked three
    // times.
    let commands = shell_blocks
        .concat()
        .replace("/var/lib/prometheus/node-exporter", "~")
        .replace("./daemon", "./daemon 3");

    let script = format!("{}{commands}{WAIT_FOR_DAEMON}", build_daemon());
    let printed = reader.paste_after_quick_start("daemon", &script);

    assert_contains(&printed, &["daemon needs attention", "instance 2 is done"]);
    let log = read(reader.home.path("daemon.log"));
    assert_contains(&log, &["instance 2 is done"]);
    assert_contains(&read(reader.home.path("sam.prom")), &["sam_failing"]);
}

fn commands_of_the_troubleshooting_guide_work() {
    const START_DAEMON: &str = "./daemon & sam-status --wait 10s daemon\n";
    require_programs(&["journalctl", "pkg-config"]);
    // Without a name, sam-status would also report the failing programs of other tests.
    // Dump no core, and let the daemon of the last command exit after it has worked three times.
    let commands = commands_in("docs/troubleshooting.md")
        .replace("sam-status\n", "sam-status daemon\n")
        .replace("ulimit -c unlimited", "ulimit -c 0")
        .replace("./daemon", "./daemon 3");

    let script = format!("{}{START_DAEMON}{commands}kill $!", build_daemon());
    let printed = Reader::new().paste_after_quick_start("daemon", &script);

    assert_contains(&printed, &["PROGRAM", "instance 2 is done"]);
}

crate::common::runner::tests![
    first_example_survives_a_crash_and_a_hang,
    first_example_keeps_its_count_after_a_stall_even_if_it_shuts_down_on_sigterm,
    existing_program_survives_a_crash_and_a_hang_with_the_preloaded_library,
    commands_of_the_first_table_switch_a_program,
    c_server_survives_a_crash_and_a_hang,
    rust_server_survives_a_crash_and_a_hang,
    other_program_survives_a_crash_and_a_hang,
    commands_to_install_for_all_users_and_to_uninstall_work,
    server_of_the_writing_guide_keeps_its_sum,
    commands_of_the_operations_guide_work,
    commands_of_the_troubleshooting_guide_work,
];
