//! The installed manual pages: they exist and are well formed, they list the codes that each function returns, and
//! their examples work when copied from the screen.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::common::machine::require_programs;
use crate::common::shell::{assert_contains, cmd, files, output, read};
use crate::common::tools::{Scratch, command, flags, run};
use crate::common::{Program, prefix, wait_for};

/// The functions, each with its command in `c-tests/steps`, and with the codes that `codes.rs` does not provoke: they need a
/// supervisor that was killed, a process without memory, or a corosync that is absent, busy or not accessible to this user.
const FUNCTIONS: [(&str, &str, &str); 12] = [
    (
        "sam_initialize",
        "initialize",
        "NO_MEMORY LIBRARY NOT_SUPPORTED TIMEOUT TRY_AGAIN ACCESS",
    ),
    ("sam_register", "register", "LIBRARY NOT_SUPPORTED"),
    ("sam_start", "start", "LIBRARY"),
    ("sam_stop", "stop", "LIBRARY"),
    ("sam_finalize", "finalize", ""),
    ("sam_hc_send", "heartbeat", "LIBRARY"),
    ("sam_hc_callback_register", "callback", "LIBRARY"),
    ("sam_warn_signal_set", "warn_signal", "LIBRARY"),
    ("sam_data_store", "store", "LIBRARY"),
    ("sam_data_restore", "restore", "NO_MEMORY LIBRARY"),
    ("sam_data_getsize", "getsize", "NO_MEMORY LIBRARY"),
    ("sam_mark_failed", "mark_failed", "LIBRARY"),
];

const SAM_RUN: &str = "man1/sam-run.1";
const ENVIRONMENT: &str = "man7/sam_environment.7";
const SAM_STATUS: &str = "man8/sam-status.8";

fn every_function_has_an_installed_page_and_there_are_no_others() {
    let others = [SAM_RUN, ENVIRONMENT, SAM_STATUS, "man8/sam_overview.8"].map(str::to_owned);
    assert_eq!(
        BTreeSet::from_iter(files(&manual())),
        library_pages().chain(others).collect()
    );
    let overview = |section: &str| {
        one_line(&output(cmd!(
            "man",
            "-M",
            manual(),
            section,
            "sam_overview"
        )))
    };
    assert_contains(&overview("3"), &["Simple Availability Manager"]);
    assert_eq!(overview("8"), overview("3"));
}

fn pages_cause_no_warning_of_mandoc_or_groff() {
    require_programs(&["mandoc", "man", "groff"]);
    let scratch = Scratch::new("lint");
    let broken = scratch.path("broken.3");
    fs::write(
        &broken,
        ".TH BROKEN 3 2026-01-01\n.SH NAME\nbroken \\- not right\n.nosuchmacro\n",
    )
    .unwrap();
    // -Z stops before the postprocessor, so that nothing but warnings reaches standard error.
    let groff =
        r#"LC_ALL=C.UTF-8 MANWIDTH=80 man --warnings -E UTF-8 -Tutf8 -Z -l "$0" >/dev/null"#;
    for lint in [r#"mandoc -T lint -W warning "$0""#, groff] {
        assert_contains(&run(cmd!("sh", "-c", lint, broken)).1, &["nosuchmacro"]);
        for page in library_pages().chain([SAM_RUN, ENVIRONMENT, SAM_STATUS].map(str::to_owned)) {
            assert_eq!(
                output(cmd!("sh", "-c", lint, manual().join(&page))),
                "",
                "{page}"
            );
        }
    }
}

fn tools_pages_explain_the_options_that_help_lists() {
    for (tool, page) in [("bin/sam-status", SAM_STATUS), ("bin/sam-run", SAM_RUN)] {
        let help = output(cmd!(prefix().join(tool), "--help"));
        let options = |text: &str| -> BTreeSet<String> {
            words(text)
                .filter(|word| word.len() > 2 && word.starts_with("--"))
                .map(str::to_owned)
                .collect()
        };
        assert!(options(&help).len() > 8, "{help}");
        assert_eq!(options(&section(page, "OPTIONS")), options(&help));
    }
}

fn sam_status_page_explains_all_columns_and_members() {
    let program = Program::steps(&["initialize 0; register; start; pid; hang"]).start();
    program.wait_for("# pid of 1 ");
    let pid = program.pid().to_string();
    let said = |arguments: &[&str]| run(cmd!(prefix().join("bin/sam-status"), pid; arguments)).1;
    // The supervisor may write its page a little after the instance has begun.
    let list = wait_for(|| Some(said(&["--json"])).filter(|list| list.contains("\"running\"")));
    let check = |title: &str, shown: Vec<&str>| {
        let text = section(SAM_STATUS, title);
        let missing: Vec<_> = shown
            .iter()
            .filter(|name| !words(&text).any(|word| word == **name))
            .collect();
        assert!(
            shown.len() > 5 && missing.is_empty(),
            "{title} does not explain {missing:?} of {shown:?}"
        );
    };
    check(
        "DESCRIPTION",
        said(&[])
            .lines()
            .next()
            .unwrap()
            .split_whitespace()
            .collect(),
    );
    let list: serde_json::Value = serde_json::from_str(&list.expect("a running program")).unwrap();
    check(
        "OPTIONS",
        list[0]
            .as_object()
            .unwrap()
            .keys()
            .map(String::as_str)
            .collect(),
    );
}

/// Returns the words of a text: runs of letters, digits, `-` and `_`.
fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !(c.is_ascii_alphanumeric() || "-_".contains(c)))
        .filter(|word| !word.is_empty())
}

fn referenced_pages_exist() {
    for page in library_pages() {
        let text = text_of(&page);
        let names = text
            .match_indices("(3)")
            .filter_map(|(end, _)| words(&text[..end]).last());
        let ours: BTreeSet<_> = names
            .filter(|name| name.starts_with("sam_"))
            .map(page_of)
            .collect();
        assert!(
            ours.len() > 1 && ours.is_subset(&library_pages().collect()),
            "{page} refers to {ours:?}"
        );
    }
}

fn variables_that_the_library_reads_are_explained() {
    let explained = tags(&section(ENVIRONMENT, "DESCRIPTION"));
    assert_eq!(
        explained,
        libsam::engine::settings::variables()
            .map(str::to_owned)
            .collect()
    );
}

fn synopsis_agrees_with_the_header() {
    let scratch = Scratch::new("synopsis");
    for page in library_pages() {
        // The only type that a page defines. In C99 a repeated typedef is an error.
        let synopsis =
            section(&page, "SYNOPSIS").replace("typedef int (*sam_hc_callback_t)(void);", "");
        let declarations = synopsis.split("Compile and link").next().unwrap();
        assert!(
            declarations.contains("cs_error_t sam_"),
            "{page} declares no function"
        );
        // A declaration that differs from the header's is a compile error.
        compile(
            &scratch,
            &page,
            &format!("{declarations}\nint main(void) {{ return 0; }}\n"),
        );
    }
}

fn example_copied_from_page_compiles_and_runs() {
    let scratch = Scratch::new("examples");
    for page in library_pages() {
        let example = section(&page, "EXAMPLES");
        let start = example
            .find("#include")
            .unwrap_or_else(|| panic!("{page}: no program in EXAMPLES"));
        output(command(compile(&scratch, &page, &example[start..])));
    }
}

fn pages_list_exactly_the_codes_of_each_function() {
    let header = read(prefix().join("include/corosync/corotypes.h"));
    let values = header
        .lines()
        .filter_map(|line| line.trim().trim_end_matches(',').split_once(" = "));
    let codes = values.filter(|(name, _)| *name == "CS_OK" || name.starts_with("CS_ERR_"));
    let name_of = |code| {
        codes
            .clone()
            .find(|(_, value)| value.parse() == Ok(code))
            .unwrap()
            .0
            .to_owned()
    };
    assert_eq!(name_of(9), "CS_ERR_BAD_HANDLE");
    for (function, command, more) in FUNCTIONS {
        let mut documented = tags(&section(&page_of(function), "ERRORS"));
        let returns = one_line(&section(&page_of(function), "RETURN VALUE"));
        if returns.contains("CS_OK on success") || returns.contains("CS_OK in every instance") {
            documented.insert("CS_OK".into());
        }
        let usual = crate::abi::codes::returned_by(command)
            .into_iter()
            .map(name_of);
        let possible = usual.chain(words(more).map(|code| format!("CS_ERR_{code}")));
        assert_eq!(documented, possible.collect(), "{function}");
    }
}

fn manual() -> PathBuf {
    prefix().join("share/man")
}

fn page_of(name: &str) -> String {
    format!("man3/{name}.3")
}

fn library_pages() -> impl Iterator<Item = String> {
    FUNCTIONS
        .into_iter()
        .map(|(name, ..)| name)
        .chain(["sam_overview"])
        .map(page_of)
}

/// Returns a page without its header and footer, as mandoc prints it on a screen that is wide enough for every line.
fn text_of(page: &str) -> String {
    let text = output(cmd!(
        "mandoc",
        "-T",
        "ascii",
        "-O",
        "width=200",
        manual().join(page)
    ));
    let body = &text[text.find('\n').unwrap()..text.trim_end().rfind('\n').unwrap()];
    // A backspace erases the character before it: mandoc overstrikes what is bold or underlined.
    let parts = body.split_inclusive('\u{8}');
    parts
        .map(|part| {
            if part.ends_with('\u{8}') {
                &part[..part.len() - 2]
            } else {
                part
            }
        })
        .collect()
}

fn section(page: &str, title: &str) -> String {
    let text = text_of(page);
    let (_, rest) = text
        .split_once(&format!("\n{title}\n"))
        .unwrap_or_else(|| panic!("{page}: no {title}"));
    rest.split_inclusive('\n')
        .take_while(|line| !line.starts_with(char::is_uppercase))
        .collect()
}

/// Returns a text without regard to how the formatter fills its lines.
fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns the entries that a section explains: the lines that consist of one name in capitals.
fn tags(section: &str) -> BTreeSet<String> {
    let is_tag = |line: &&str| {
        line.contains('_') && line.chars().all(|c| c.is_ascii_uppercase() || c == '_')
    };
    section
        .lines()
        .map(str::trim)
        .filter(is_tag)
        .map(str::to_owned)
        .collect()
}

/// Compiles a program against the installed library, as the pages say.
fn compile(scratch: &Scratch, page: &str, program: &str) -> PathBuf {
    let binary = scratch.path("").join(Path::new(page).file_stem().unwrap());
    let source = binary.with_extension("c");
    fs::write(&source, program).unwrap();
    output(cmd!("cc", "-Wall", "-Wextra", "-Wpedantic", "-Werror", source, "-o", binary; flags()));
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
