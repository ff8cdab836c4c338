//! The installed manual pages exist and are well formed, they agree with the library and the tools,
//! and their examples work when copied from the screen.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::man_reader::{explained_names, man_directory, render, section, unwrap_lines, words};
use crate::abi::codes::returned_by;
use crate::common::host::require_programs;
use crate::common::shell::{assert_contains, cmd, files, output, read};
use crate::common::tools::{Scratch, build_code, command, run};
use crate::common::{Program, eventually, prefix};

/// A function of the C API.
struct Function {
    name: &'static str,
    /// The command of the steps program that calls it.
    command: &'static str,
    /// The errors, without the prefix `CS_ERR_`, that `abi/codes.rs` does not provoke. They need a
    /// killed supervisor, exhausted memory, or a corosync that is absent, busy or inaccessible.
    rare_errors: &'static str,
}

const fn function(
    name: &'static str,
    command: &'static str,
    rare_errors: &'static str,
) -> Function {
    Function {
        name,
        command,
        rare_errors,
    }
}

const FUNCTIONS: [Function; 12] = [
    function(
        "sam_initialize",
        "initialize",
        "NO_MEMORY LIBRARY NOT_SUPPORTED TIMEOUT TRY_AGAIN ACCESS NO_SPACE",
    ),
    function("sam_register", "register", "LIBRARY NOT_SUPPORTED"),
    function("sam_start", "start", "LIBRARY"),
    function("sam_stop", "stop", "LIBRARY"),
    function("sam_finalize", "finalize", ""),
    function("sam_hc_send", "heartbeat", "LIBRARY"),
    function("sam_hc_callback_register", "callback", "LIBRARY"),
    function("sam_warn_signal_set", "warn_signal", "LIBRARY"),
    function("sam_data_store", "store", "LIBRARY"),
    function("sam_data_restore", "restore", "NO_MEMORY LIBRARY"),
    function("sam_data_getsize", "getsize", "NO_MEMORY LIBRARY"),
    function("sam_mark_failed", "mark_failed", "LIBRARY"),
];

const SAM_RUN: &str = "man1/sam-run.1";
const ENVIRONMENT: &str = "man7/sam_environment.7";
const SAM_RESTART: &str = "man8/sam-restart.8";
const SAM_STATUS: &str = "man8/sam-status.8";
const SAM_STOP: &str = "man8/sam-stop.8";
const RESOURCE_AGENT: &str = "man7/ocf_libsam_supervised.7";

fn library_page(name: &str) -> String {
    format!("man3/{name}.3")
}

/// Returns the pages of section 3: one for each function, and the overview.
fn library_pages() -> BTreeSet<String> {
    let mut pages = BTreeSet::from(FUNCTIONS.map(|function| library_page(function.name)));
    pages.insert(library_page("sam_overview"));
    pages
}

/// Returns all pages except the alias sam_overview(8).
fn all_pages() -> BTreeSet<String> {
    let mut pages = library_pages();
    pages.extend([SAM_RESTART, SAM_RUN, SAM_STATUS, SAM_STOP].map(str::to_owned));
    pages.extend([ENVIRONMENT, RESOURCE_AGENT].map(str::to_owned));
    pages
}

/// Returns what man(1) shows for sam_overview in this section of the manual.
fn overview_in_section(number: &str) -> String {
    let man = cmd!("man", "-M", man_directory(), number, "sam_overview");
    unwrap_lines(&output(man))
}

fn every_function_has_an_installed_page_and_there_are_no_others() {
    let mut expected = all_pages();
    expected.insert("man8/sam_overview.8".to_owned());
    let installed = BTreeSet::from_iter(files(&man_directory()));
    assert_eq!(installed, expected);

    // sam_overview(8) is an alias of sam_overview(3).
    assert_eq!(overview_in_section("8"), overview_in_section("3"));
}

fn pages_cause_no_warning_of_mandoc_or_groff() {
    const MANDOC: &str = r#"mandoc -T lint -W warning "$0""#;
    // -Z skips the postprocessor, so that nothing but warnings reaches standard error.
    const GROFF: &str =
        r#"LC_ALL=C.UTF-8 MANWIDTH=80 man --warnings -E UTF-8 -Tutf8 -Z -l "$0" >/dev/null"#;
    const BROKEN: &str = ".TH BROKEN 3 2026-01-01\n.SH NAME\nbroken \\- not right\n.nosuchmacro\n";
    require_programs(&["mandoc", "man", "groff"]);
    let scratch = Scratch::new("lint");
    let broken_page = scratch.path("broken.3");
    fs::write(&broken_page, BROKEN).unwrap();

    for linter in [MANDOC, GROFF] {
        // First make sure that a mistake would be reported.
        let (_, warnings) = run(cmd!("sh", "-c", linter, broken_page));
        assert_contains(&warnings, &["nosuchmacro"]);

        for page in all_pages() {
            let warnings = output(cmd!("sh", "-c", linter, man_directory().join(&page)));
            assert_eq!(warnings, "", "{page}");
        }
    }
}

fn long_options_in(text: &str) -> BTreeSet<&str> {
    words(text)
        .filter(|&word| word.starts_with("--") && word != "--")
        .collect()
}

fn tools_pages_explain_the_options_that_help_lists() {
    for (tool, page) in [
        ("bin/sam-restart", SAM_RESTART),
        ("bin/sam-run", SAM_RUN),
        ("bin/sam-status", SAM_STATUS),
        ("bin/sam-stop", SAM_STOP),
    ] {
        let help = output(cmd!(prefix().join(tool), "--help"));
        let documentation = section(page, "OPTIONS");

        let options = long_options_in(&help);
        assert!(options.len() > 3, "found too few options in:\n{help}");
        assert_eq!(long_options_in(&documentation), options);
    }
}

/// Fails unless a section of sam-status(8) mentions all `names`.
fn assert_sam_status_page_mentions(title: &str, names: &[&str]) {
    assert!(names.len() > 5, "found too few names: {names:?}");

    let text = section(SAM_STATUS, title);
    let mentioned: BTreeSet<&str> = words(&text).collect();
    let mut missing = names.to_vec();
    missing.retain(|name| !mentioned.contains(name));
    assert!(missing.is_empty(), "{title} does not explain {missing:?}");
}

/// Returns what sam-status prints about one program.
fn sam_status(supervisor: u32, options: &[&str]) -> String {
    let binary = prefix().join("bin/sam-status");
    let (_, text) = run(cmd!(binary, supervisor.to_string(); options));
    text
}

fn sam_status_page_explains_all_columns_and_members() {
    let running = Program::steps(&["initialize 0; register; start; pid; hang"]).start();
    running.wait_for_instance(1);

    // The supervisor may write its status page a little after the instance has started.
    let json = eventually("a running program", || {
        let json = sam_status(running.pid(), &["--json"]);
        json.contains("\"running\"").then_some(json)
    });
    let table = sam_status(running.pid(), &[]);

    let header = table.lines().next().unwrap();
    let columns: Vec<&str> = header.split_whitespace().collect();
    assert_sam_status_page_mentions("DESCRIPTION", &columns);

    let entries: serde_json::Value = serde_json::from_str(&json).unwrap();
    let entry = entries[0].as_object().unwrap();
    let members: Vec<&str> = entry.keys().map(String::as_str).collect();
    assert_sam_status_page_mentions("OPTIONS", &members);
}

/// Returns the library's pages to which a text refers in the form `sam_start(3)`.
fn library_references(text: &str) -> BTreeSet<String> {
    text.match_indices("(3)")
        .filter_map(|(position, _)| words(&text[..position]).last())
        .filter(|name| name.starts_with("sam_"))
        .map(library_page)
        .collect()
}

fn referenced_pages_exist() {
    let pages = library_pages();
    for page in &pages {
        let references = library_references(&render(page));

        assert!(references.len() > 1, "{page} refers only to {references:?}");
        assert!(references.is_subset(&pages), "{page}: {references:?}");
    }
}

fn variables_that_the_library_reads_are_explained() {
    let variables = libsam::engine::settings::variable_names().map(str::to_owned);

    let explained = explained_names(&section(ENVIRONMENT, "DESCRIPTION"));

    assert_eq!(explained, variables.collect());
}

/// Compiles code from a page against the installed library, and returns the path of the program.
fn compile(scratch: &Scratch, page: &str, code: &str) -> PathBuf {
    let name = Path::new(page).file_stem().unwrap().to_str().unwrap();
    build_code(scratch, &["cc"], &format!("{name}.c"), code)
}

fn synopsis_agrees_with_the_header() {
    // The only type that a page defines. In C99, repeating a typedef is an error.
    const TYPEDEF: &str = "typedef int (*sam_hc_callback_t)(void);";
    let scratch = Scratch::new("synopsis");

    for page in library_pages() {
        let synopsis = section(&page, "SYNOPSIS").replace(TYPEDEF, "");
        let declarations = synopsis.split("Compile and link").next().unwrap();
        assert!(
            declarations.contains("cs_error_t sam_"),
            "{page} declares no function"
        );

        // A declaration that differs from the header's is a compile error.
        let code = format!("{declarations}\nint main(void) {{ return 0; }}\n");
        compile(&scratch, &page, &code);
    }
}

/// Returns `true` if corosync listens on its abstract socket in this network namespace.
fn corosync_is_running() -> bool {
    read("/proc/net/unix").contains(" @cmap")
}

/// Returns `true` if a page has an example program of its own.
fn has_program(page: &str) -> bool {
    render(page).contains("int main(")
}

fn page_without_a_program_refers_to_one_that_calls_its_function() {
    for Function { name, .. } in FUNCTIONS {
        let page = library_page(name);
        if has_program(&page) || !render(&page).contains("\nEXAMPLES\n") {
            continue;
        }

        let references = library_references(&section(&page, "EXAMPLES"));
        let other_page = references.first().expect("a reference to another page");
        assert_contains(&section(other_page, "EXAMPLES"), &[&format!("{name}(")]);
    }
}

fn example_copied_from_page_compiles_and_runs() {
    let scratch = Scratch::new("examples");
    let mut pages = library_pages();
    pages.retain(|page| has_program(page));
    assert!(pages.len() > 5, "found programs only in {pages:?}");

    for page in pages {
        let examples = section(&page, "EXAMPLES");
        let code_start = examples.find("#include").expect("a program in EXAMPLES");

        let binary = compile(&scratch, &page, &examples[code_start..]);
        let (status, printed) = run(command(binary));

        // An example for a cluster must refuse to run without corosync.
        let needs_corosync = ["SAM_RECOVERY_POLICY_QUORUM", "SAM_RECOVERY_POLICY_CMAP"]
            .iter()
            .any(|flag| examples.contains(flag));
        let expected = i32::from(needs_corosync && !corosync_is_running());
        assert_eq!(status.code(), Some(expected), "{page}: {printed}");
    }
}

/// Returns the name that the installed `corotypes.h` gives to a return code.
fn code_name(code: i32) -> String {
    let header = read(prefix().join("include/corosync/corotypes.h"));

    // The header defines other enums too.
    let (name, _) = header
        .lines()
        .filter_map(|line| line.trim().trim_end_matches(',').split_once(" = "))
        .filter(|(name, _)| *name == "CS_OK" || name.starts_with("CS_ERR_"))
        .find(|(_, value)| value.parse() == Ok(code))
        .expect("a known return code");
    name.to_owned()
}

impl Function {
    /// Returns the names of the codes that the function's page lists.
    fn documented_codes(&self) -> BTreeSet<String> {
        let page = library_page(self.name);
        let mut codes = explained_names(&section(&page, "ERRORS"));

        if section(&page, "RETURN VALUE").contains("CS_OK") {
            codes.insert("CS_OK".to_owned());
        }
        codes
    }

    /// Returns the names of the codes that the function can return.
    fn possible_codes(&self) -> BTreeSet<String> {
        let tested = returned_by(self.command).into_iter().map(code_name);
        let rare = words(self.rare_errors).map(|error| format!("CS_ERR_{error}"));
        tested.chain(rare).collect()
    }
}

fn pages_list_exactly_the_codes_of_each_function() {
    // Check one known code, to make sure that the header is parsed correctly.
    assert_eq!(code_name(9), "CS_ERR_BAD_HANDLE");

    for function in FUNCTIONS {
        let documented = function.documented_codes();
        assert_eq!(documented, function.possible_codes(), "{}", function.name);
    }
}

crate::common::runner::tests![
    every_function_has_an_installed_page_and_there_are_no_others,
    pages_cause_no_warning_of_mandoc_or_groff,
    tools_pages_explain_the_options_that_help_lists,
    sam_status_page_explains_all_columns_and_members,
    referenced_pages_exist,
    variables_that_the_library_reads_are_explained,
    synopsis_agrees_with_the_header,
    page_without_a_program_refers_to_one_that_calls_its_function,
    example_copied_from_page_compiles_and_runs,
    pages_list_exactly_the_codes_of_each_function,
];
