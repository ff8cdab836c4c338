//! The installed manual pages: they exist and are well formed, they list the codes that each function returns, and
//! their examples work when copied from the screen.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::common::tools::{Scratch, command, flags, run};
use crate::{
    codes,
    common::{Program, prefix, wait_for},
};

/// The functions, each with its command in `c-tests/steps.c`, and with the codes that `codes.rs` does not provoke: they need a
/// supervisor that was killed, a process without memory, or a corosync that is absent, busy or not accessible to this user.
const FUNCTIONS: [(&str, &str, &[&str]); 12] = [
    (
        "sam_initialize",
        "initialize",
        &["NO_MEMORY", "LIBRARY", "NOT_SUPPORTED", "TIMEOUT", "TRY_AGAIN", "ACCESS"],
    ),
    ("sam_register", "register", &["LIBRARY", "NOT_SUPPORTED"]),
    ("sam_start", "start", &["LIBRARY"]),
    ("sam_stop", "stop", &["LIBRARY"]),
    ("sam_finalize", "finalize", &[]),
    ("sam_hc_send", "heartbeat", &["LIBRARY"]),
    ("sam_hc_callback_register", "callback", &["LIBRARY"]),
    ("sam_warn_signal_set", "warn_signal", &["LIBRARY"]),
    ("sam_data_store", "store", &["LIBRARY"]),
    ("sam_data_restore", "restore", &["NO_MEMORY", "LIBRARY"]),
    ("sam_data_getsize", "getsize", &["NO_MEMORY", "LIBRARY"]),
    ("sam_mark_failed", "mark_failed", &["LIBRARY"]),
];

fn every_function_has_an_installed_page_and_there_are_no_others() {
    let man = prefix().join("share/man");
    let mut wanted: BTreeSet<String> = FUNCTIONS.iter().map(|(name, ..)| format!("{name}.3")).collect();
    wanted.insert("sam_overview.3".into());
    assert_eq!(files_in(&man.join("man3")), wanted);
    assert_eq!(files_in(&man.join("man1")), BTreeSet::from(["sam-run.1".into()]));
    assert_eq!(files_in(&man.join("man8")), BTreeSet::from(["sam-status.8".into(), "sam_overview.8".into()]));
    assert_eq!(files_in(&man.join("man7")), BTreeSet::from(["sam_environment.7".into()]));

    let overview = |section: &str| {
        let mut man_command = command("man");
        man_command.arg("-M").arg(&man).args([section, "sam_overview"]);
        let (status, text) = run(man_command);
        assert!(status.success(), "man {section} sam_overview: {status}\n{text}");
        // Compare without regard to how the formatter fills its lines.
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains("Simple Availability Manager"), "man {section} sam_overview:\n{text}");
        text
    };
    assert_eq!(overview("8"), overview("3"));
}

fn pages_cause_no_warning_of_mandoc_or_groff() {
    let scratch = Scratch::new("lint");
    let broken = scratch.path("broken.3");
    fs::write(&broken, ".TH BROKEN 3 2026-01-01\n.SH NAME\nbroken \\- not right\n.nosuchmacro\n").unwrap();
    for lint in [mandoc_lint, groff_lint] {
        let said = complaints(&broken, lint);
        assert!(
            said.contains("nosuchmacro"),
            "the lint does not report an unknown macro, its output: {said}"
        );
    }

    for page in pages().into_iter().chain([sam_status_page(), environment_page(), sam_run_page()]) {
        for lint in [mandoc_lint, groff_lint] {
            let said = complaints(&page, lint);
            assert!(said.is_empty(), "{}:\n{said}", page.display());
        }
    }
}

fn tools_pages_explain_the_options_that_help_lists() {
    for (tool, page) in [("sam-status", sam_status_page()), ("sam-run", sam_run_page())] {
        let mut help = command(prefix().join("bin").join(tool));
        help.arg("--help");
        let (status, help) = run(help);
        let options = |text: &str| -> BTreeSet<String> {
            words(text).filter(|word| word.len() > 2 && word.starts_with("--")).map(str::to_owned).collect()
        };
        assert!(status.success() && options(&help).len() > 8, "{help}");
        assert_eq!(options(Page::read(&page).section("OPTIONS")), options(&help));
    }
}

fn sam_status_page_explains_all_columns_and_members() {
    let program = Program::steps(&["initialize 0; register; start; pid; hang"]).start();
    program.wait_for("# pid of 1 ");
    let said = |arguments: &[&str]| {
        let mut sam_status = command(prefix().join("bin/sam-status"));
        sam_status.args(arguments).arg(program.pid().to_string());
        run(sam_status).1
    };
    // The supervisor may write its page a little after the instance has begun.
    let list = wait_for(|| Some(said(&["--json"])).filter(|list| list.contains("\"running\"")));
    let page = Page::read(&sam_status_page());
    let check = |section: &str, shown: Vec<&str>| {
        let explained: BTreeSet<&str> = words(page.section(section)).collect();
        let missing: Vec<_> = shown.iter().filter(|name| !explained.contains(**name)).collect();
        assert!(shown.len() > 5 && missing.is_empty(), "{section} does not explain {missing:?} of {shown:?}");
    };
    check("DESCRIPTION", said(&[]).lines().next().unwrap().split_whitespace().collect());
    let list: serde_json::Value = serde_json::from_str(&list.expect("a running program")).unwrap();
    check("OPTIONS", list[0].as_object().unwrap().keys().map(String::as_str).collect());
}

/// Returns the words of a text: runs of letters, digits, `-` and `_`.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !(c.is_ascii_alphanumeric() || "-_".contains(c))).filter(|word| !word.is_empty())
}

fn referenced_pages_exist() {
    let names: BTreeSet<String> = files_in(&prefix().join("share/man/man3"));
    for path in pages() {
        let page = Page::read(&path);
        let text: String = page.sections.iter().map(|(_, body)| body.as_str()).collect();
        let ends = text.match_indices("(3)").map(|(end, _)| &text[..end]);
        let mentioned: BTreeSet<String> =
            ends.filter_map(|text| Some(format!("{}.3", words(text).last()?))).collect();
        let ours: Vec<_> = mentioned.iter().filter(|name| name.starts_with("sam_")).collect();
        let missing: Vec<_> = ours.iter().filter(|name| !names.contains(**name)).collect();
        assert!(
            ours.len() > 1 && missing.is_empty(),
            "{} refers to {ours:?}, without {missing:?}",
            page.name
        );
    }
}

fn variables_that_the_library_reads_are_explained() {
    let explained = tags(Page::read(&environment_page()).section("DESCRIPTION"));
    assert_eq!(explained, libsam::engine::variables().map(str::to_owned).collect());
}

fn synopsis_agrees_with_the_header() {
    let scratch = Scratch::new("synopsis");
    for page in pages() {
        let page = Page::read(&page);
        let declarations: String = page
            .section("SYNOPSIS")
            .split("Compile and link")
            .next()
            .unwrap()
            // The only type that a page defines. In C99 a repeated typedef is an error.
            .replace("typedef int (*sam_hc_callback_t)(void);", "");
        assert!(
            declarations.contains("cs_error_t sam_"),
            "{}: no function declared in SYNOPSIS:\n{declarations}",
            page.name
        );
        // A declaration that differs from the header's is a compile error.
        let program = format!("{declarations}\nint main(void) {{ return 0; }}\n");
        compile(&scratch, &page.name, &program);
    }
}

fn example_copied_from_page_compiles_and_runs() {
    let scratch = Scratch::new("examples");
    let mut failed = Vec::new();
    for page in pages() {
        let page = Page::read(&page);
        let example = page.section("EXAMPLES");
        let start =
            example.find("#include").unwrap_or_else(|| panic!("{}: no program in EXAMPLES", page.name));
        let binary = compile(&scratch, &page.name, &example[start..]);
        let (status, text) = run(command(&binary));
        if !status.success() {
            failed.push(format!("{}: {status}\n{text}", page.name));
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

fn pages_list_exactly_the_codes_of_each_function() {
    let names = error_names();
    for (function, command, more) in FUNCTIONS {
        let page = Page::named(function);
        let mut documented = tags(page.section("ERRORS"));
        let returns = page.section("RETURN VALUE").split_whitespace().collect::<Vec<_>>().join(" ");
        if returns.contains("CS_OK on success") || returns.contains("CS_OK in every instance") {
            documented.insert("CS_OK".into());
        }
        let usual = codes::returned_by(command).into_iter().map(|code| names[&code].clone());
        let possible: BTreeSet<String> =
            usual.chain(more.iter().map(|code| format!("CS_ERR_{code}"))).collect();
        assert_eq!(documented, possible, "{function}");
    }
}

/// A manual page as mandoc prints it on a screen that is wide enough for every line.
struct Page {
    name: String,
    sections: Vec<(String, String)>,
}

impl Page {
    fn named(name: &str) -> Page {
        Page::read(&prefix().join(format!("share/man/man3/{name}.3")))
    }

    fn read(path: &Path) -> Page {
        let mut mandoc = command("mandoc");
        mandoc.args(["-T", "ascii", "-O", "width=200"]).arg(path);
        let (status, text) = run(mandoc);
        assert!(status.success(), "mandoc {}: {status}\n{text}", path.display());

        let text = without_overstrikes(&text);
        let mut sections: Vec<(String, String)> = Vec::new();
        // The first and the last line are the page's header and footer.
        let lines: Vec<&str> = text.lines().collect();
        for line in &lines[1..lines.len() - 1] {
            if line.starts_with(|c: char| c.is_ascii_uppercase()) {
                sections.push((line.trim().to_owned(), String::new()));
            } else if let Some((_, body)) = sections.last_mut() {
                *body += line;
                *body += "\n";
            }
        }
        Page { name: path.file_stem().unwrap().to_string_lossy().into_owned(), sections }
    }

    fn section(&self, name: &str) -> &str {
        let found = self.sections.iter().find(|(section, _)| section == name);
        found.map(|(_, body)| body.as_str()).unwrap_or_else(|| panic!("{}: no section {name}", self.name))
    }
}

/// Removes the overstrikes: mandoc prints bold and underlined characters twice, with a backspace in between.
fn without_overstrikes(text: &str) -> String {
    let mut plain = String::new();
    for c in text.chars() {
        if c == '\u{8}' {
            plain.pop();
        } else {
            plain.push(c)
        }
    }
    plain
}

/// Returns the entries that a section explains: the lines that consist of one name in capitals.
fn tags(section: &str) -> BTreeSet<String> {
    section
        .lines()
        .map(str::trim)
        .filter(|line| line.contains('_') && line.chars().all(|c| c.is_ascii_uppercase() || c == '_'))
        .map(str::to_owned)
        .collect()
}

/// Returns the values and names of `cs_error_t` in the installed header.
fn error_names() -> BTreeMap<i32, String> {
    let header = fs::read_to_string(prefix().join("include/corosync/corotypes.h")).unwrap();
    let names: BTreeMap<i32, String> = header
        .lines()
        .filter_map(|line| line.trim().trim_end_matches(',').split_once(" = "))
        .filter(|(name, _)| *name == "CS_OK" || name.starts_with("CS_ERR_"))
        .filter_map(|(name, value)| Some((value.parse().ok()?, name.to_owned())))
        .collect();
    assert_eq!(names.get(&9).map(String::as_str), Some("CS_ERR_BAD_HANDLE"), "{names:?}");
    names
}

/// Returns the command with which mandoc checks a page.
fn mandoc_lint(page: &Path) -> Command {
    let mut lint = command("mandoc");
    lint.args(["-T", "lint", "-W", "warning"]).arg(page);
    lint
}

/// Returns the command with which man and groff check a page.
fn groff_lint(page: &Path) -> Command {
    let mut lint = command("man");
    // -Z stops before the postprocessor, so that nothing but warnings reaches standard error.
    lint.args(["--warnings", "-E", "UTF-8", "-Tutf8", "-Z", "-l"]).arg(page);
    lint.env("LC_ALL", "C.UTF-8").env("MANWIDTH", "80");
    lint
}

/// Returns the warnings of a formatter about a page.
fn complaints(page: &Path, lint: fn(&Path) -> Command) -> String {
    let mut lint = lint(page);
    let name = format!("{lint:?}");
    let output = lint.stdin(Stdio::null()).output().unwrap_or_else(|error| panic!("{name}: {error}"));
    let mut said = String::from_utf8_lossy(&output.stderr).into_owned();
    if lint.get_program() == "mandoc" {
        said += &String::from_utf8_lossy(&output.stdout);
    }
    if said.is_empty() && !output.status.success() {
        said = format!("{name}: {}", output.status);
    }
    said
}

fn sam_status_page() -> PathBuf {
    prefix().join("share/man/man8/sam-status.8")
}

fn environment_page() -> PathBuf {
    prefix().join("share/man/man7/sam_environment.7")
}

fn sam_run_page() -> PathBuf {
    prefix().join("share/man/man1/sam-run.1")
}

/// Returns the pages of the functions and of the overview.
fn pages() -> Vec<PathBuf> {
    let folder = prefix().join("share/man/man3");
    let pages: Vec<PathBuf> = files_in(&folder).into_iter().map(|file| folder.join(file)).collect();
    assert!(!pages.is_empty());
    pages
}

fn files_in(folder: &Path) -> BTreeSet<String> {
    fs::read_dir(folder)
        .unwrap_or_else(|error| panic!("{}: {error}", folder.display()))
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect()
}

/// Compiles a program against the installed library, as the pages say.
fn compile(scratch: &Scratch, name: &str, program: &str) -> PathBuf {
    let source = scratch.path(&format!("{name}.c"));
    fs::write(&source, program).unwrap();
    let binary = scratch.path(name);
    let mut cc = command("cc");
    cc.args(["-Wall", "-Wextra", "-Wpedantic", "-Werror"]).arg(&source).arg("-o").arg(&binary).args(flags());
    let (status, text) = run(cc);
    assert!(status.success(), "{name}: {text}\n{program}");
    binary
}

crate::common::runner::tests![
    every_function_has_an_installed_page_and_there_are_no_others,
    pages_cause_no_warning_of_mandoc_or_groff,
    tools_pages_explain_the_options_that_help_lists,
    sam_status_page_explains_all_columns_and_members,
    referenced_pages_exist,
    variables_that_the_library_reads_are_explained,
    synopsis_agrees_with_the_header,
    example_copied_from_page_compiles_and_runs,
    pages_list_exactly_the_codes_of_each_function,
];
