//! The commands in README.md and in the guides work as printed, in a shell with a private home
//! directory. `make demo` and `make check` are left to scripts/ci/check-fresh.

use std::{env, fs, net::TcpListener, path::PathBuf, process};

use crate::common::host::{Ability, require, require_programs};
use crate::common::shell::{assert_contains, cmd, files, output, read, source_dir};
use crate::common::tools::Scratch;

/// Shell functions that replace some commands of the documents.
///
/// - `git clone` links to the source directory.
/// - `kill` waits until the process has exited, and `sam-status --pid` until an instance runs,
///   because a script is faster than a person who types.
/// - `sam-status` is given the unique `$SAM_NAME` instead of `$PROGRAM`, which another test may be
///   running as well.
const PRELUDE: &str = r#"
git() { ln -s "$SOURCES" "$3"; }
kill() {
    command kill "$@"
    while command kill -0 "${@: -1}" 2>/dev/null; do sleep 0.1; done
}
sam-status() {
    local words=("${@/%$PROGRAM/$SAM_NAME}")
    case "$*" in
    --pid* | --supervisor*)
        until command sam-status --pid "${words[1]}" >/dev/null 2>&1; do sleep 0.1; done
        command sam-status "${words[@]}" ;;
    *) command sam-status "${words[@]}" || [ $? -eq 1 ] ;;
    esac
}
started() { sam-status --pid "$PROGRAM" >/dev/null; }
"#;

/// Returns the text of a section of README.md.
fn readme_section(title: &str) -> String {
    let heading = format!("{title}\n");
    read("README.md")
        .split("\n## ")
        .find_map(|section| section.strip_prefix(&heading))
        .expect(title)
        .to_owned()
}

/// Returns the shell code blocks of a Markdown text, including those in lists.
fn shell_blocks(markdown: &str) -> Vec<String> {
    markdown
        .split("```sh\n")
        .skip(1)
        .map(|block| block.split("```").next().unwrap().to_owned())
        .collect()
}

/// Returns all shell code blocks of a document as one script.
fn commands_in(document: &str) -> String {
    shell_blocks(&read(document)).concat()
}

fn unused_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap().port()
}

/// Changes a script so that it waits for background programs, and uses its own port and name.
fn isolate(script: &str) -> String {
    let port = unused_port().to_string();
    script
        // `started` is a function of the prelude. 7000 and 8080 are the ports in the documents.
        .replace("&\n", "&\nstarted\n")
        .replace("7000", &port)
        .replace("8080", &port)
        .replace("sam-run ", "sam-run --name \"$SAM_NAME\" ")
}

/// Runs a script in a new shell, whose home and working directory is `home`, and returns its
/// output. `program` is the name of the supervised program that the script starts.
fn run_in_new_shell(home: &Scratch, program: &str, script: &str) -> String {
    let mut shell = cmd!("bash", "-euc", format!("{PRELUDE}{}", isolate(script)));
    shell
        .current_dir(home.path(""))
        .env("HOME", home.path(""))
        .env("SOURCES", source_dir())
        .env("PROGRAM", program)
        .env("SAM_NAME", format!("{program}-{}", process::id()))
        .env_remove("LD_LIBRARY_PATH");

    // The Rust toolchain and the downloaded crates may be in the real home directory.
    let real_home = PathBuf::from(env::var_os("HOME").unwrap_or_default());
    for (variable, default) in [("CARGO_HOME", ".cargo"), ("RUSTUP_HOME", ".rustup")] {
        let directory = env::var_os(variable).unwrap_or_else(|| real_home.join(default).into());
        shell.env(variable, directory);
    }

    // These belong to the make and the cargo that run the tests.
    for variable in ["MAKEFLAGS", "MFLAGS", "CARGO_MAKEFLAGS"] {
        shell.env_remove(variable);
    }

    output(shell)
}

/// Follows the quick start, which installs the library in `home`. Returns the commands that prepare
/// another shell to use that installation, in the source directory.
fn follow_quick_start(home: &Scratch) -> String {
    // The first block clones the repository. Its make commands are disabled, because they run the
    // demo and this very test suite.
    let clone = shell_blocks(&read("README.md"))[0].replace("make ", "true ");
    let blocks = shell_blocks(&readme_section("Quick start"));
    let [install, exports, start, visits, stop, sam_run] = &blocks[..] else {
        panic!("expected six code blocks: {blocks:#?}")
    };

    let script = format!("{clone}{install}{exports}{start}{visits}{stop}");
    let printed = run_in_new_shell(home, "visitors", &script);
    assert_contains(&printed, &["PROGRAM", "running"]);

    // The comment after each request shows the server's response.
    let responses: Vec<&str> = visits
        .lines()
        .filter_map(|line| line.split_once("# "))
        .map(|(_command, comment)| comment)
        .collect();
    assert_eq!(responses.len(), 3, "{visits}");
    assert_contains(&printed, &responses);

    // The last block runs in a second shell, which needs the same variables.
    let setup = format!("cd libsam-rs\n{exports}");
    let printed = run_in_new_shell(home, "ready.py", &format!("{setup}{sam_run}"));
    assert_contains(&printed, &["served by process "]);
    setup
}

fn follow_writing_guide(home: &Scratch, setup: &str) {
    let commands = commands_in("docs/writing.md");

    let printed = run_in_new_shell(home, "server", &format!("{setup}{commands}"));

    assert_contains(&printed, &["died of SIGSEGV", "sent SIGKILL"]);
    assert_contains(&printed, &["instance 3 stops"]);
    assert_contains(&printed, &["exited 0, the supervisor ends"]);

    // The guide adds 5 three times, with a crash and a hang in between. The sum must survive both.
    let expected_sums = ["5", "10", "15"];
    let sums: Vec<&str> = printed
        .lines()
        .filter(|line| expected_sums.contains(line))
        .collect();
    assert_eq!(sums, expected_sums, "{printed}");
}

fn follow_migration_guide(home: &Scratch, setup: &str) {
    let commands = commands_in("docs/migrating.md").replace("/opt/libsam", "~/libsam");

    let printed = run_in_new_shell(home, "daemon", &format!("{setup}{commands}"));

    assert_contains(&printed, &["/libsam/lib/libsam.so.4", "instance 3 works"]);
}

fn follow_operations_guide(home: &Scratch, setup: &str) {
    // Write the metrics to the home directory, dump no core, and let the daemon exit after it has
    // worked three times.
    let commands = commands_in("docs/operations.md")
        .replace("/var/lib/prometheus/node-exporter", "~")
        .replace("ulimit -c unlimited", "ulimit -c 0")
        .replace("./daemon", "./daemon 3");

    let printed = run_in_new_shell(home, "daemon", &format!("{setup}{commands}"));

    assert_contains(&printed, &["counter needs attention", "instance 2 is done"]);
    assert_contains(&read(home.path("sam.prom")), &["sam_failing"]);
}

/// Runs the commands of the guide while a daemon is running. They only have to succeed.
fn follow_troubleshooting_guide(home: &Scratch, setup: &str) {
    let commands = commands_in("docs/troubleshooting.md");
    let script = format!("{setup}./daemon &\n{commands}kill $!\n");
    run_in_new_shell(home, "daemon", &script);
}

/// This is a single test, because the guides use the installation from the quick start.
fn commands_of_quick_start_and_guides_work() {
    const BUILD_DAEMON: &str =
        "cc examples/daemon.c $(pkg-config --cflags --libs libsam) -o ~/daemon\ncd ~\n";
    require(&[Ability::Loopback, Ability::Python]);
    require_programs(&["journalctl", "man", "pkg-config"]);
    let home = Scratch::new("readme");

    let setup = follow_quick_start(&home);
    follow_writing_guide(&home, &setup);

    // The other guides assume that the reader has a program named `daemon`.
    let setup = setup + BUILD_DAEMON;
    follow_migration_guide(&home, &setup);
    follow_operations_guide(&home, &setup);
    follow_troubleshooting_guide(&home, &setup);
}

fn commands_to_install_for_all_users_and_to_uninstall_work() {
    // `sudo` is replaced by a function that redirects the installation to a private directory.
    const SETUP: &str = r#"cd "$SOURCES"; sudo() { "$@" DESTDIR="$HOME/root"; }"#;
    const UNINSTALL: &str = "sudo make uninstall prefix=/opt/libsam";
    let home = Scratch::new("install");
    let root = home.path("root");
    fs::create_dir(&root).unwrap();
    let instructions = readme_section("Install");

    let install = shell_blocks(&instructions).concat();
    run_in_new_shell(&home, "", &format!("{SETUP}\n{install}"));
    let header = root.join("opt/libsam/include/corosync/sam.h");
    assert!(header.exists(), "{:?}", files(&root));

    assert_contains(&instructions, &[&format!("`{UNINSTALL}`")]);
    run_in_new_shell(&home, "", &format!("{SETUP}\n{UNINSTALL}"));
    let remaining = files(&root);
    assert!(remaining.is_empty(), "{remaining:?}");
}

crate::common::runner::tests![
    commands_of_quick_start_and_guides_work,
    commands_to_install_for_all_users_and_to_uninstall_work,
];
