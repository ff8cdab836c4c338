//! The abilities of this machine that tests require. Each ability is probed once in a test program, by an attempt at
//! the very operation that a test needs. A program of `c-tests/` that needs more than a test can probe in advance
//! prints a line `left out: REASON` itself.

use std::net::{TcpListener, TcpStream};
use std::{
    collections::BTreeMap, env, os::unix::process::CommandExt, process::Command, sync::Mutex,
};

use nix::{fcntl::OFlag, pty::posix_openpt, unistd::Uid};

use super::tools::{Scratch, command_of};
use super::{SANITIZERS, lock, runner::skip};

/// The user and the group without rights.
const NOBODY: u32 = 65534;
/// The options of unshare(1) that run a program as process 1 of a PID namespace.
pub const PID_NAMESPACE: &str = "--pid --fork --kill-child";
/// The same with a /proc of its own.
pub const CONTAINER: &str = "--pid --fork --kill-child --mount-proc";

/// An operation or a tool that not every machine, container or user has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ability {
    /// Becoming another user, as root can.
    OtherUser,
    /// Changing the root folder of a program, as root or in a user namespace.
    Chroot,
    /// Making a PID namespace, as root or in a user namespace.
    PidNamespace,
    /// Making a time namespace, as root or in a user namespace.
    TimeNamespace,
    /// Making a PID namespace with a /proc of its own, as a container has. In a plain chroot, whose root folder is no
    /// mount point, the mounts cannot be made private.
    Container,
    /// Making an isolated machine for corosync, from namespaces of mounts, processes and the network.
    Cluster,
    /// Tracing a process that the tracer did not start, as a debugger does.
    Tracing,
    /// Finding a core file in the working folder of the process that crashed.
    CoreFiles,
    /// Running a program under Valgrind.
    Valgrind,
    /// Compiling a C program with sanitizers and running it.
    Sanitizers,
    /// Linking a static C program.
    StaticLinking,
    /// Running Python 3.
    Python,
    /// Protecting a process from the kernel when memory runs out.
    OomScore,
    /// Connecting to 127.0.0.1, which is down in a network namespace of its own, as package builds have.
    Loopback,
    /// Opening a pseudoterminal, which needs /dev/pts.
    Terminal,
    /// Building and running a program with corosync's libsam.
    CorosyncLibsam,
    /// Compiling with the headers of corosync's other libraries, and linking with libcpg.
    CorosyncClients,
    /// Measuring the size and the costs of the library, which `make try` builds without optimisation.
    Optimised,
}

/// The programs that only some tests need, each with its Debian package.
const OPTIONAL_PROGRAMS: [(&str, &str); 19] = [
    ("addr2line", "binutils"),
    ("clang", "clang"),
    ("clang++", "clang"),
    ("dpkg", "dpkg"),
    ("g++", "g++"),
    ("gcc", "gcc"),
    ("groff", "groff-base"),
    ("journalctl", "systemd"),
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
    let path = env::var_os("PATH").unwrap_or_default();
    for (program, package) in OPTIONAL_PROGRAMS {
        if programs.contains(&program)
            && !env::split_paths(&path).any(|directory| directory.join(program).exists())
        {
            skip(format!("{program} is missing: install {package}"));
        }
    }
}

/// Ends the calling test as skipped unless this machine has all of `abilities`.
pub fn require(abilities: &[Ability]) {
    for &ability in abilities {
        probe(ability).unwrap_or_else(|reason| skip(reason));
    }
}

/// Returns whether this machine has the ability. Each ability is attempted only once.
pub fn probe(ability: Ability) -> Answer {
    static ANSWERS: Mutex<BTreeMap<Ability, Answer>> = Mutex::new(BTreeMap::new());
    lock(&ANSWERS)
        .entry(ability)
        .or_insert_with(|| ability.attempt())
        .clone()
}

/// The result of a probe. `Err` holds the skip reason: which operation failed, and why.
pub type Answer = Result<(), String>;

const CLUSTER: &str = "unshare --mount --net --pid --fork sh -ec '
    mount -t tmpfs tmpfs /run; ip link set lo up; ip link add type veth' && corosync -v";
const TRACING: &str = "sleep 1000 & target=$!
    strace -qq -o /dev/null -p $target &
    while kill -0 $! && ! grep -q TracerPid:.$! /proc/$target/status; do sleep 0.01; done
    kill $target; wait $target; wait $!";
const CORE_FILE: &str = "echo core_pattern is $(cat /proc/sys/kernel/core_pattern) >&2
    ulimit -c unlimited && sh -c 'kill -SEGV $$'; ls core*";
const EMPTY_PROGRAM: &str =
    r#"echo 'int main(void) { return 0; }' | "${CC:-cc}" "$@" -x c - && ./a.out"#;
/// An installed libsam-rs does not count. Unlike corosync's libsam, it is not linked with libcmap.
const COROSYNC_LIBSAM: &str = r#"unset LD_LIBRARY_PATH
    printf '#include <corosync/sam.h>\nint main(void) { return sam_stop(); }' |
        "${CC:-cc}" -x c - -lsam && LD_TRACE_LOADED_OBJECTS=1 ./a.out | grep -q libcmap"#;
const COROSYNC_CLIENTS: &str = r#"
    { printf '#include <corosync/%s.h>\n' cpg cmap quorum votequorum cfg; echo 'int main(void) { }'; } |
        "${CC:-cc}" -x c - -lcpg"#;

impl Ability {
    /// Tries the operation.
    fn attempt(self) -> Answer {
        let shell = |script| command_of(&["sh", "-c", script, "sh"]);
        let unshared = |options| command_of(&unshare(options));
        match self {
            // nobody becomes nobody without a right to it.
            Ability::OtherUser if Uid::effective() == NOBODY.into() => {
                Err("cannot become another user: this is nobody".into())
            }
            Ability::OtherUser => attempt(
                "become another user",
                as_nobody(Command::new("true").current_dir("/")),
            ),
            Ability::Chroot => attempt(
                "change the root folder",
                command_of(&chroot("/")).arg("true"),
            ),
            Ability::PidNamespace => {
                attempt("make a PID namespace", unshared(PID_NAMESPACE).arg("true"))
            }
            Ability::TimeNamespace => attempt(
                "make a time namespace",
                unshared("--time --fork --monotonic 1").arg("true"),
            ),
            Ability::Container => attempt("start a container", unshared(CONTAINER).arg("true")),
            Ability::Cluster => attempt(
                "run corosync in namespaces",
                with_corosync(&mut shell(CLUSTER)),
            ),
            Ability::Tracing => {
                require_programs(&["strace"]);
                attempt("trace a process", &mut shell(TRACING))
            }
            Ability::CoreFiles => attempt(
                "get a core file into the working folder",
                &mut shell(CORE_FILE),
            ),
            Ability::Valgrind => attempt(
                "run valgrind",
                &mut command_of(&["valgrind", "--quiet", "true"]),
            ),
            Ability::Sanitizers => attempt("use sanitizers", shell(EMPTY_PROGRAM).args(SANITIZERS)),
            Ability::StaticLinking => attempt("link", shell(EMPTY_PROGRAM).arg("-static")).or(Err(
                "the static C library is missing: install libc6-dev".into(),
            )),
            Ability::Python => attempt("run python3", &mut command_of(&["python3", "-c", ""])),
            Ability::OomScore => attempt(
                "lower an OOM score",
                &mut shell("echo -999 >/proc/self/oom_score_adj"),
            ),
            Ability::Terminal => posix_openpt(OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_CLOEXEC)
                .map(drop)
                .map_err(|error| format!("cannot open a pseudoterminal: {error}")),
            Ability::CorosyncLibsam => attempt("link", &mut shell(COROSYNC_LIBSAM)).or(Err(
                "corosync's libsam is missing: install libsam-dev".into(),
            )),
            Ability::CorosyncClients => attempt("link", &mut shell(COROSYNC_CLIENTS)).or(Err(
                "corosync's client libraries are missing: install libcpg-dev, libcmap-dev, \
                 libquorum-dev, libvotequorum-dev and libcfg-dev"
                    .into(),
            )),
            Ability::Optimised => match env::var("SAM_PROFILE").as_deref() {
                Ok("dev") => Err("the library is not optimised: run `make test`".into()),
                _ => Ok(()),
            },
            Ability::Loopback => TcpListener::bind("127.0.0.1:0")
                .and_then(|listener| TcpStream::connect(listener.local_addr()?))
                .map(drop)
                .map_err(|error| format!("cannot connect to 127.0.0.1: {error}")),
        }
    }
}

/// Runs a command, by default in an empty folder, to find out whether this machine can do `what`.
fn attempt(what: &str, command: &mut Command) -> Answer {
    let scratch = Scratch::new("attempt");
    if command.get_current_dir().is_none() {
        command.current_dir(&scratch.0);
    }
    let output = command
        .output()
        .map_err(|error| format!("cannot {what}: {error}"))?;
    let errors = format!(
        "{}\n{}",
        String::from_utf8_lossy(&output.stderr),
        output.status
    );
    let reason = errors.trim().lines().next().unwrap_or_default();
    if output.status.success() {
        Ok(())
    } else {
        Err(format!("cannot {what}: {reason}"))
    }
}

/// Returns the words of an unshare(1) with these arguments that an ordinary user may run, too.
pub fn unshare(arguments: &str) -> Vec<&str> {
    ["unshare"]
        .iter()
        .chain(as_root())
        .copied()
        .chain(arguments.split(' '))
        .collect()
}

/// Returns the words of a chroot(1) that an ordinary user may run, too. Root in a container often may not call unshare(2).
pub fn chroot(root: &str) -> Vec<&str> {
    if as_root().is_empty() {
        vec!["chroot", root]
    } else {
        [unshare("chroot"), vec![root]].concat()
    }
}

/// Returns the options of unshare(1) that let an ordinary user do what otherwise only root may do.
pub fn as_root() -> &'static [&'static str] {
    if Uid::effective().is_root() {
        &[]
    } else {
        &["--user", "--map-root-user"]
    }
}

/// Makes a command run as another user, without supplementary groups. The caller must be root.
pub fn as_nobody(command: &mut Command) -> &mut Command {
    command.uid(NOBODY).gid(NOBODY)
}

/// Makes a command find corosync and its tools: the installed ones, or those that scripts/ci/install-packages unpacked.
pub fn with_corosync(command: &mut Command) -> &mut Command {
    let unpacked =
        std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("corosync/usr/sbin");
    let path = env::var("PATH").unwrap_or_default();
    command.env(
        "PATH",
        format!("{}:{path}:/usr/sbin:/sbin", unpacked.display()),
    )
}
