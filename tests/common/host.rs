//! What the tests require of the host, so that they can be skipped where they cannot run.
//!
//! Each ability is probed once per test program, by trying the very operation that the tests need.
//! If a program of `c-tests/` needs something that cannot be probed in advance, it prints
//! `left out: REASON` itself.

use std::collections::BTreeMap;
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::{env, fs};

use nix::{fcntl::OFlag, pty::posix_openpt, unistd::Uid};

use super::compile::SANITIZERS;
use super::runner::skip;
use super::tools::{Scratch, command_of};
use super::{corosync_libsam_options, lock};

/// The id of the unprivileged user and group.
pub const NOBODY: u32 = 65534;
/// The options of unshare(1) that run a program as process 1 of a new PID namespace.
pub const PID_NAMESPACE: &str = "--pid --fork --kill-child";
/// Like [`PID_NAMESPACE`], with a private /proc.
pub const CONTAINER: &str = "--pid --fork --kill-child --mount-proc";
/// The options of unshare(1) that run a program in a new time namespace.
const TIME_NAMESPACE: &str = "--time --fork --monotonic 1";

/// An operation or a tool that is not available on every host or to every user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ability {
    /// Switching to another user, which needs root.
    OtherUser,
    /// Reading the mappings and descriptors of another user's process, which needs
    /// `CAP_SYS_PTRACE`. Root lacks that in a container.
    ProcOfOtherUser,
    /// Calling chroot(2), as root or in a user namespace.
    Chroot,
    /// Creating a PID namespace, as root or in a user namespace.
    PidNamespace,
    /// Creating a time namespace, as root or in a user namespace.
    TimeNamespace,
    /// Creating a PID namespace with a private /proc, like a container. This fails in a plain
    /// chroot: its root is not a mount point, so the mounts cannot be made private.
    Container,
    /// Running corosync in its own mount, PID and network namespaces.
    Cluster,
    /// Attaching to a process that is not a child of the tracer, like a debugger.
    Tracing,
    /// Getting a core file in the working directory of a crashed process.
    CoreFiles,
    /// Running a program under Valgrind.
    Valgrind,
    /// Compiling a C program with sanitizers and running it.
    Sanitizers,
    /// Linking a static C program.
    StaticLinking,
    /// Running Python 3.
    Python,
    /// Lowering `oom_score_adj`, to protect a process from the OOM killer.
    OomScore,
    /// Connecting to 127.0.0.1. Package builds run in a network namespace where it is down.
    Loopback,
    /// Opening a pseudoterminal, which needs /dev/pts.
    Terminal,
    /// Building and running a program with corosync's libsam.
    CorosyncLibsam,
    /// Compiling with the headers of corosync's other libraries and libqb, and linking with libcpg.
    CorosyncClients,
    /// Measuring the cost of the library. `make try` builds it without optimisation.
    Optimised,
    /// Reaping a process with a real-time thread on the same CPU, at a higher priority.
    RealTimeReaping,
}

/// The programs that only some tests need, each with its Debian package.
const OPTIONAL_PROGRAMS: [(&str, &str); 22] = [
    ("addr2line", "binutils"),
    ("clang", "clang"),
    ("clang++", "clang"),
    ("dpkg", "dpkg"),
    ("g++", "g++"),
    ("gcc", "gcc"),
    ("gdb", "gdb"),
    ("git", "git"),
    ("groff", "groff-base"),
    ("journalctl", "systemd"),
    ("ld.bfd", "binutils"),
    ("man", "man-db"),
    ("mandoc", "mandoc"),
    ("nm", "binutils"),
    ("pkg-config", "pkgconf"),
    ("python3", "python3"),
    ("/usr/bin/python3", "python3"),
    ("script", "bsdutils"),
    ("strace", "strace"),
    ("systemd-analyze", "systemd"),
    ("unshare", "util-linux"),
    ("valgrind", "valgrind"),
];

/// Skips the calling test if one of `programs` is in `OPTIONAL_PROGRAMS` and is not installed.
///
/// [`command`](super::tools::command) calls this for its program. A test has to call it only for
/// the programs that a shell script starts.
pub fn require_programs(programs: &[&str]) {
    for (program, package) in OPTIONAL_PROGRAMS {
        if programs.contains(&program) && !is_installed(program) {
            skip(format!("{program} is missing: install {package}"));
        }
    }
}

fn is_installed(program: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).any(|directory| directory.join(program).exists())
}

/// Skips the calling test unless the host has all of `abilities`.
pub fn require(abilities: &[Ability]) {
    for &ability in abilities {
        if let Err(reason) = probe(ability) {
            skip(reason);
        }
    }
}

/// The result of a probe. The error is the reason for skipping: which operation failed, and why.
pub type ProbeResult = Result<(), String>;

/// Checks whether the host has `ability`. The result is cached.
pub fn probe(ability: Ability) -> ProbeResult {
    static RESULTS: Mutex<BTreeMap<Ability, ProbeResult>> = Mutex::new(BTreeMap::new());

    lock(&RESULTS)
        .entry(ability)
        .or_insert_with(|| probe_uncached(ability))
        .clone()
}

fn probe_uncached(ability: Ability) -> ProbeResult {
    match ability {
        Ability::OtherUser => probe_other_user(),
        Ability::ProcOfOtherUser => probe_proc_of_other_user(),
        Ability::Chroot => probe_chroot(),
        Ability::PidNamespace => try_unshare("make a PID namespace", PID_NAMESPACE),
        Ability::TimeNamespace => try_unshare("make a time namespace", TIME_NAMESPACE),
        Ability::Container => try_unshare("start a container", CONTAINER),
        Ability::Cluster => probe_cluster(),
        Ability::Tracing => probe_tracing(),
        Ability::CoreFiles => probe_core_files(),
        Ability::Valgrind => try_words("run valgrind", &["valgrind", "--quiet", "true"]),
        Ability::Sanitizers => try_compiler("use sanitizers", &SANITIZERS),
        Ability::StaticLinking => probe_static_linking(),
        Ability::Python => try_words("run python3", &["python3", "-c", ""]),
        Ability::OomScore => {
            try_script("lower an OOM score", "echo -999 >/proc/self/oom_score_adj")
        }
        Ability::Loopback => probe_loopback(),
        Ability::Terminal => probe_terminal(),
        Ability::CorosyncLibsam => probe_corosync_libsam(),
        Ability::CorosyncClients => probe_corosync_clients(),
        Ability::Optimised => probe_optimised(),
        Ability::RealTimeReaping => probe_real_time_reaping(),
    }
}

/// Goes by the kernel's version, because a failed attempt occupies a CPU and survives SIGKILL. See
/// "Kernel" in docs/requirements.md. The first affected version after 6.1 is not known.
fn probe_real_time_reaping() -> ProbeResult {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let may_be_affected =
        release.starts_with("6.") && !release.starts_with("6.0.") && !release.starts_with("6.1.");
    if may_be_affected {
        return Err("this kernel may spin forever in waitid(2) at a real-time priority".into());
    }
    Ok(())
}

fn probe_other_user() -> ProbeResult {
    // Switching to one's own user always succeeds, and so would prove nothing.
    if Uid::effective() == NOBODY.into() {
        return Err("cannot become another user: this is nobody".into());
    }

    let mut command = Command::new("true");
    try_command("become another user", as_nobody(command.current_dir("/")))
}

fn probe_proc_of_other_user() -> ProbeResult {
    let mut other = as_nobody(Command::new("cat").stdin(Stdio::piped()))
        .spawn()
        .map_err(|error| format!("cannot become another user: {error}"))?;

    // Newer kernels also show `maps` with CAP_PERFMON or CAP_SYS_ADMIN, but not the descriptors.
    let maps = fs::read(format!("/proc/{}/maps", other.id()));
    let descriptor = fs::read_link(format!("/proc/{}/fd/0", other.id()));
    other.kill().unwrap();
    other.wait().unwrap();

    maps.and(descriptor).map(drop).map_err(|error| {
        format!("cannot read /proc of another user's process, which needs CAP_SYS_PTRACE: {error}")
    })
}

fn probe_chroot() -> ProbeResult {
    let mut command = command_of(&chroot("/"));
    try_command("change the root directory", command.arg("true"))
}

fn probe_cluster() -> ProbeResult {
    let script = "unshare --mount --net --pid --fork sh -ec '
        mount -t tmpfs tmpfs /run; ip link set lo up; ip link add type veth' && corosync -v";
    try_command(
        "run corosync in namespaces",
        with_corosync(&mut shell(script)),
    )
}

fn probe_tracing() -> ProbeResult {
    require_programs(&["strace"]);

    // Wait until strace has either attached or failed, and exit with its status.
    let script = "sleep 1000 & target=$!
        strace -qq -o /dev/null -p $target &
        while kill -0 $! && ! grep -q TracerPid:.$! /proc/$target/status; do sleep 0.01; done
        kill $target; wait $target; wait $!";
    try_script("trace a process", script)
}

fn probe_core_files() -> ProbeResult {
    let script = "echo core_pattern is $(cat /proc/sys/kernel/core_pattern) >&2
        ulimit -c unlimited && sh -c 'kill -SEGV $$'; ls core*";
    try_script("get a core file in the working directory", script)
}

fn probe_static_linking() -> ProbeResult {
    try_compiler("link", &["-static"])
        .map_err(|_| "the static C library is missing: install libc6-dev".into())
}

fn probe_loopback() -> ProbeResult {
    TcpListener::bind("127.0.0.1:0")
        .and_then(|listener| TcpStream::connect(listener.local_addr()?))
        .map(drop)
        .map_err(|error| format!("cannot connect to 127.0.0.1: {error}"))
}

fn probe_terminal() -> ProbeResult {
    posix_openpt(OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_CLOEXEC)
        .map(drop)
        .map_err(|error| format!("cannot open a pseudoterminal: {error}"))
}

fn probe_corosync_libsam() -> ProbeResult {
    // An installed libsam-rs must not count. Unlike corosync's libsam, it does not link libcmap.
    let script = r#"unset LD_LIBRARY_PATH
        printf '#include <corosync/sam.h>\nint main(void) { return sam_stop(); }' |
            "${CC:-cc}" "$@" -x c - -lsam && LD_TRACE_LOADED_OBJECTS=1 ./a.out | grep -q libcmap"#;
    try_command("link", shell(script).args(corosync_libsam_options()))
        .map_err(|_| "corosync's libsam is missing: run `make test-packages`".into())
}

fn probe_corosync_clients() -> ProbeResult {
    let script = r#"{
            printf '#include <corosync/%s.h>\n' cpg cmap quorum votequorum cfg
            echo '#include <qb/qblog.h>'
            echo 'int main(void) { }'
        } | "${CC:-cc}" -x c - -lcpg"#;
    let reason = "corosync's client libraries are missing: install libcpg-dev, libcmap-dev, \
                  libquorum-dev, libvotequorum-dev, libcfg-dev and libqb-dev";
    try_script("link", script).map_err(|_| reason.into())
}

fn probe_optimised() -> ProbeResult {
    match env::var("SAM_PROFILE").as_deref() {
        Ok("dev") => Err("the library is not optimised: run `make test`".into()),
        _ => Ok(()),
    }
}

/// Compiles an empty C program with `options`, and runs it.
fn try_compiler(what: &str, options: &[&str]) -> ProbeResult {
    let script = r#"echo 'int main(void) { return 0; }' | "${CC:-cc}" "$@" -x c - && ./a.out"#;
    try_command(what, shell(script).args(options))
}

fn try_unshare(what: &str, options: &str) -> ProbeResult {
    try_command(what, command_of(&unshare(options)).arg("true"))
}

fn try_script(what: &str, script: &str) -> ProbeResult {
    try_command(what, &mut shell(script))
}

fn try_words(what: &str, words: &[&str]) -> ProbeResult {
    try_command(what, &mut command_of(words))
}

fn shell(script: &str) -> Command {
    command_of(&["sh", "-c", script, "sh"])
}

/// Runs a command, by default in an empty directory, to find out whether the host can do `what`.
fn try_command(what: &str, command: &mut Command) -> ProbeResult {
    let scratch = Scratch::new("probe");
    if command.get_current_dir().is_none() {
        command.current_dir(&scratch.0);
    }

    let output = command
        .output()
        .map_err(|error| format!("cannot {what}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }

    let stderr = String::from_utf8_lossy(&output.stderr);
    match stderr.trim_start().lines().next() {
        Some(first_line) => Err(format!("cannot {what}: {first_line}")),
        None => Err(format!("cannot {what}: {}", output.status)),
    }
}

/// Returns an unshare(1) command line with these arguments that also works for ordinary users.
pub fn unshare(arguments: &str) -> Vec<&str> {
    let mut words = vec!["unshare"];
    if !Uid::effective().is_root() {
        words.extend(["--user", "--map-root-user"]);
    }
    words.extend(arguments.split(' '));
    words
}

/// Returns a chroot(1) command line that also works for ordinary users.
pub fn chroot(root: &str) -> Vec<&str> {
    // Root in a container often may not call unshare(2), and does not need to.
    if Uid::effective().is_root() {
        return vec!["chroot", root];
    }

    // Other users run chroot(1) under unshare(1), as root of a new user namespace.
    let mut words = unshare("chroot");
    words.push(root);
    words
}

/// Makes a command run as nobody, without supplementary groups. The caller must be root.
pub fn as_nobody(command: &mut Command) -> &mut Command {
    command.uid(NOBODY).gid(NOBODY)
}

/// Adds corosync and its tools to the `PATH` of a command. Those that scripts/ci/install-packages
/// unpacked take precedence over installed ones.
pub fn with_corosync(command: &mut Command) -> &mut Command {
    let unpacked = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("corosync/usr/sbin");
    let inherited = env::var("PATH").unwrap_or_default();

    command.env("PATH", format!("{}:{inherited}", unpacked.display()))
}
