//! The links and file names in the Markdown documents are up to date.
//!
//! Each test also requires a minimum number of matches, in case its search stops finding anything.

use std::path::{Path, PathBuf};

use crate::common::shell::{files, read, source_dir};

/// Returns the Markdown files in the top directory, in `docs/` and in `libsam/`.
fn documents() -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for directory in ["", "docs", "libsam"] {
        let entries = source_dir().join(directory).read_dir().unwrap();
        paths.extend(entries.map(|entry| entry.unwrap().path()));
    }
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "md"));
    paths
}

/// Returns the targets of the relative links in a Markdown text.
fn relative_links(markdown: &str) -> impl Iterator<Item = &str> {
    markdown
        .split("](")
        .skip(1)
        .map(|rest| rest.split(')').next().unwrap())
        .filter(|target| !target.contains("://"))
}

/// Returns the anchor that GitHub generates for a heading.
fn anchor_of(heading: &str) -> String {
    let text = heading.replace(|c: char| !c.is_alphanumeric() && !" -_".contains(c), "");
    text.trim().to_lowercase().replace(' ', "-")
}

/// Returns `true` if a link in `document` leads to an existing file and, if it has an anchor, to a
/// heading in that file.
fn link_target_exists(document: &Path, target: &str) -> bool {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let path = if file.is_empty() {
        document.to_owned()
    } else {
        document.parent().unwrap().join(file)
    };

    if !path.exists() {
        return false;
    }
    if anchor.is_empty() {
        return true;
    }
    read(path)
        .lines()
        .any(|line| line.starts_with('#') && anchor_of(line) == anchor)
}

fn relative_links_lead_to_existing_files_and_headings() {
    let mut checked = 0;

    for document in documents() {
        for target in relative_links(&read(&document)) {
            assert!(
                link_target_exists(&document, target),
                "{} has a link to {target}, which does not exist",
                document.display()
            );
            checked += 1;
        }
    }

    // Make sure that the search for links still works.
    assert!(checked > 5, "found only {checked} links");
}

/// Returns the project's files, relative to the top directory.
fn project_files() -> Vec<PathBuf> {
    const DIRECTORIES: [&str; 11] = [
        "benches",
        "c-tests",
        "docs",
        "examples",
        "fuzz",
        "libsam",
        "packaging",
        "scripts",
        "src",
        "tests",
        "tools",
    ];

    let mut paths = Vec::new();
    for directory in DIRECTORIES {
        for file in files(&source_dir().join(directory)) {
            paths.push(Path::new(directory).join(file));
        }
    }
    paths
}

/// Returns the code spans of a Markdown text that look like the name of a source file.
fn source_file_names(markdown: &str) -> Vec<&str> {
    // Every second piece lies between an opening and a closing backtick.
    let code_spans = markdown.split('`').skip(1).step_by(2);
    code_spans
        .filter(|span| !span.contains(char::is_whitespace))
        .filter(|span| span.ends_with(".rs") || span.starts_with("src/"))
        .collect()
}

fn files_that_the_documents_name_exist() {
    let project_files = project_files();

    for document in ["ARCHITECTURE.md", "CONTRIBUTING.md", "SECURITY.md"] {
        let text = read(document);
        let names = source_file_names(&text);
        assert!(!names.is_empty(), "found no file name in {document}");

        for name in names {
            // A document may give only the end of a path, such as `machine/health.rs`.
            let exists = source_dir().join(name).exists()
                || project_files.iter().any(|path| path.ends_with(name));
            assert!(exists, "{document} names {name}, which does not exist");
        }
    }
}

crate::common::runner::tests![
    relative_links_lead_to_existing_files_and_headings,
    files_that_the_documents_name_exist,
];
