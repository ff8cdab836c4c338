//! The commands of README.md and of the guides work as printed, in a shell whose home is a private folder. Of README, `make
//! demo` and `make check` are left to scripts/ci/check-fresh.

use std::net::TcpListener;
use std::path::{Path, PathBuf};

use crate::common::machine::{Ability, require, require_programs};
use crate::common::shell::{assert_contains, cmd, files, output, read, source_dir};
use crate::common::tools::Scratch;

/// Returns the text of a section of README.
fn section(title: &str) -> String {
    let readme = read("README.md");
    let start = format!("{title}\n");
    readme
        .split("\n## ")
        .find_map(|part| part.strip_prefix(&start))
        .expect(title)
        .to_owned()
}

/// Returns the shell blocks of a text, also those in lists.
fn blocks(text: &str) -> Vec<String> {
    text.split("```sh\n")
        .skip(1)
        .map(|block| block.split("```").next().unwrap().to_owned())
        .collect()
}

/// Shell functions that replace commands in the scripts. `git` makes a link to the sources in place of a clone. `kill`
/// returns when the process has gone, and `sam-status` waits until an instance runs, because a reader is slower than a
/// script. The program has a name that no program of another test has.
const WORLD: &str = r#"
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

/// Runs a script, whose home and working folder is the private folder. `program` is the program that it starts. Returns the
/// output.
fn follow(scratch: &Scratch, program: &str, script: &str) -> String {
    let port = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
        .port()
        .to_string();
    let script = script
        .replace("&\n", "&\nstarted\n")
        .replace("7000", &port)
        .replace("8080", &port)
        .replace("sam-run ", "sam-run --name \"$SAM_NAME\" ");
    let home = scratch.path("");
    let mut shell = cmd!("bash", "-euc", format!("{WORLD}{script}"));
    shell.current_dir(&home).env("HOME", &home);
    shell
        .env("SOURCES", source_dir())
        .env("PROGRAM", program)
        .env_remove("LD_LIBRARY_PATH");
    shell.env("SAM_NAME", format!("{program}-{}", std::process::id()));
    // The compiler and the crates of this machine may be in the real home.
    let home_of_user = PathBuf::from(std::env::var_os("HOME").unwrap_or_default());
    for (variable, folder) in [("CARGO_HOME", ".cargo"), ("RUSTUP_HOME", ".rustup")] {
        shell.env(
            variable,
            std::env::var_os(variable).unwrap_or_else(|| home_of_user.join(folder).into()),
        );
    }
    // These come from the make and the cargo that run the tests.
    shell
        .env_remove("MAKEFLAGS")
        .env_remove("MFLAGS")
        .env_remove("CARGO_MAKEFLAGS");
    output(shell)
}

fn commands_of_quick_start_and_guides_work() {
    require(&[Ability::Loopback, Ability::Python]);
    require_programs(&["journalctl", "man", "pkg-config"]);
    let scratch = Scratch::new("readme");
    let readme = read("README.md");
    let clone = blocks(&readme)[0].replace("make ", "true ");
    let quick_start = section("Quick start");
    let steps = blocks(&quick_start);
    let [install, variables, start, visits, end, sam_run] = &steps[..] else {
        panic!("{steps:#?}")
    };

    let script = [&clone, install, variables, start, visits, end]
        .map(String::as_str)
        .concat();
    let text = follow(&scratch, "visitors", &script);
    assert_contains(&text, &["PROGRAM", "running"]);
    let answers: Vec<&str> = visits
        .lines()
        .filter_map(|line| Some(line.split_once("# ")?.1))
        .collect();
    assert_eq!(answers.len(), 3, "{visits}");
    assert_contains(&text, &answers);

    // A new terminal, in the folder of the sources.
    let begin = format!("cd libsam-rs\n{variables}");
    assert_contains(
        &follow(&scratch, "ready.py", &format!("{begin}{sam_run}")),
        &["served by process "],
    );

    let writing = blocks(&read("docs/writing.md")).concat();
    let text = follow(&scratch, "server", &format!("{begin}{writing}"));
    assert_contains(&text, &["died of SIGSEGV", "sent SIGKILL"]);
    assert_contains(
        &text,
        &["instance 3 stops", "exited 0, the supervisor ends"],
    );
    let sums: Vec<&str> = text
        .lines()
        .filter(|line| ["5", "10", "15"].contains(line))
        .collect();
    assert_eq!(sums, ["5", "10", "15"], "{text}");

    let begin = format!(
        "{begin}cc examples/daemon.c $(pkg-config --cflags --libs libsam) -o ~/daemon\ncd ~\n"
    );
    let migrating = blocks(&read("docs/migrating.md"))
        .concat()
        .replace("/opt/libsam", "~/libsam");
    let text = follow(&scratch, "daemon", &format!("{begin}{migrating}"));
    assert_contains(&text, &["/libsam/lib/libsam.so.4", "instance 3 works"]);

    let operations = blocks(&read("docs/operations.md"))
        .concat()
        .replace("/var/lib/prometheus/node-exporter", "~")
        .replace("ulimit -c unlimited", "ulimit -c 0")
        .replace("./daemon", "./daemon 3");
    let text = follow(&scratch, "daemon", &format!("{begin}{operations}"));
    assert_contains(&text, &["counter needs attention", "instance 2 is done"]);
    assert_contains(&read(scratch.path("sam.prom")), &["sam_failing"]);

    let troubleshooting = blocks(&read("docs/troubleshooting.md")).concat();
    follow(
        &scratch,
        "daemon",
        &format!("{begin}./daemon &\n{troubleshooting}kill $!\n"),
    );
}

/// `sudo` is a function here that installs below a private folder.
fn commands_to_install_for_all_users_and_to_uninstall_work() {
    let scratch = Scratch::new("install");
    let stage = scratch.path("root");
    std::fs::create_dir(&stage).unwrap();
    let begin = r#"cd "$SOURCES"; sudo() { "$@" DESTDIR="$HOME/root"; }"#;
    let as_printed = |script: &str| follow(&scratch, "", &format!("{begin}\n{script}"));
    as_printed(&blocks(&section("Install")).concat());
    assert!(
        stage.join("opt/libsam/include/corosync/sam.h").exists(),
        "{:?}",
        files(&stage)
    );
    let uninstall = "sudo make uninstall prefix=/opt/libsam";
    assert!(section("Install").contains(&format!("`{uninstall}`")));
    as_printed(uninstall);
    assert_eq!(files(&stage), Vec::<String>::new());
}

/// Returns the anchors that GitHub makes of the headings of a document.
fn anchors(text: &str) -> Vec<String> {
    let headings = text.lines().filter(|line| line.starts_with('#'));
    let is_dropped = |c: char| !c.is_alphanumeric() && !" -_".contains(c);
    headings
        .map(|line| {
            line.replace(is_dropped, "")
                .trim()
                .to_lowercase()
                .replace(' ', "-")
        })
        .collect()
}

fn relative_links_lead_to_existing_files_and_headings() {
    let mut seen = 0;
    let documents = ["", "docs"]
        .into_iter()
        .flat_map(|folder| source_dir().join(folder).read_dir().unwrap());
    let documents = documents.map(|entry| entry.unwrap().path());
    for document in documents.filter(|path| path.extension().is_some_and(|kind| kind == "md")) {
        let text = read(&document);
        let targets = text
            .split("](")
            .skip(1)
            .map(|rest| rest.split(')').next().unwrap());
        for target in targets.filter(|target| !target.contains("://")) {
            let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
            let path = if file.is_empty() {
                document.clone()
            } else {
                document.parent().unwrap().join(file)
            };
            let is_there = path.exists()
                && (anchor.is_empty() || anchors(&read(path)).contains(&anchor.into()));
            assert!(
                is_there,
                "{} has a link to {target}, which does not exist",
                document.display()
            );
            seen += 1;
        }
    }
    assert!(
        seen > 5,
        "found only {seen} links; does the search still work?"
    );
}

/// A file may be named by the end of its path, such as `machine/health.rs`.
fn files_that_the_documents_name_exist() {
    let folders = [
        "src",
        "libsam",
        "tools",
        "tests",
        "c-tests",
        "docs",
        "fuzz",
        "scripts",
        "packaging",
        "examples",
        "benches",
    ];
    let paths = |folder| {
        files(&source_dir().join(folder))
            .into_iter()
            .map(move |file| Path::new(folder).join(file))
    };
    let known: Vec<PathBuf> = folders.into_iter().flat_map(paths).collect();
    for document in ["ARCHITECTURE.md", "CONTRIBUTING.md", "SECURITY.md"] {
        let mut seen = 0;
        let text = read(document);
        let words = text
            .split('`')
            .skip(1)
            .step_by(2)
            .filter(|code| !code.contains(char::is_whitespace));
        for name in words.filter(|word| word.ends_with(".rs") || word.starts_with("src/")) {
            let is_there =
                source_dir().join(name).exists() || known.iter().any(|path| path.ends_with(name));
            assert!(is_there, "{document} names {name}, which does not exist");
            seen += 1;
        }
        assert!(
            seen > 0,
            "found no name in {document}; does the search still work?"
        );
    }
}

fn measured_times_are_those_of_the_benchmarks() {
    let benchmarks = read("docs/benchmarks.md");
    let mut seen = 0;
    for page in [
        "README.md",
        "docs/writing.md",
        "docs/operations.md",
        "docs/migrating.md",
    ] {
        let text = read(page);
        // Without the code blocks, whose times are examples.
        let prose: String = text.split("```").step_by(2).collect();
        let words: Vec<&str> = prose.split_whitespace().collect();
        for pair in words.windows(2) {
            let unit = pair[1].trim_matches(|c: char| !c.is_alphabetic());
            if matches!(unit, "ns" | "µs") || unit == "ms" && pair[0].contains('.') {
                let figure = format!("{} {unit}", pair[0]);
                assert!(
                    benchmarks.contains(&figure),
                    "{page} says {figure}, docs/benchmarks.md does not"
                );
                seen += 1;
            }
            if unit == "times" && pair[0].contains('.') {
                let ratio = pair[0];
                assert!(
                    benchmarks.contains(&format!("| {ratio} |")),
                    "{page} says {ratio} times, docs/benchmarks.md does not"
                );
                seen += 1;
            }
        }
    }
    assert!(
        seen > 1,
        "found only {seen} figures; does the search still work?"
    );
}

crate::common::runner::tests![
    commands_of_quick_start_and_guides_work,
    commands_to_install_for_all_users_and_to_uninstall_work,
    relative_links_lead_to_existing_files_and_headings,
    files_that_the_documents_name_exist,
    measured_times_are_those_of_the_benchmarks,
];
