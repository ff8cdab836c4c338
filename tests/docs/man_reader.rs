//! Reads the installed manual pages, as a user sees them on the screen.

use std::{collections::BTreeSet, path::PathBuf};

use crate::common::prefix;
use crate::common::shell::{cmd, output};

/// Returns the directory of the installed pages. A page is named by its path in there, such as
/// `man3/sam_start.3`.
pub fn man_directory() -> PathBuf {
    prefix().join("share/man")
}

/// Returns the text of a page without its header and footer, on lines of up to 200 columns.
pub fn render(page: &str) -> String {
    let path = man_directory().join(page);
    let text = output(cmd!("mandoc", "-T", "ascii", "-O", "width=200", path));

    let header_end = text.find('\n').unwrap();
    let footer_start = text.trim_end().rfind('\n').unwrap();
    remove_overstrikes(&text[header_end..footer_start])
}

/// Removes each backspace and the character before it, by which mandoc marks bold and underlined
/// text.
fn remove_overstrikes(text: &str) -> String {
    const BACKSPACE: char = '\u{8}';

    let mut plain = String::new();
    for character in text.chars() {
        if character == BACKSPACE {
            plain.pop();
        } else {
            plain.push(character);
        }
    }
    plain
}

/// Returns the text of one section of a page.
pub fn section(page: &str, title: &str) -> String {
    let text = render(page);
    let Some((_, after_title)) = text.split_once(&format!("\n{title}\n")) else {
        panic!("{page} has no section {title}")
    };

    // Only the titles of sections are not indented.
    after_title
        .split_inclusive('\n')
        .take_while(|line| !line.starts_with(char::is_uppercase))
        .collect()
}

/// Returns the constants or variables that a section explains, each of which is on a line of its
/// own.
pub fn explained_names(section: &str) -> BTreeSet<String> {
    section
        .lines()
        .map(str::trim)
        .filter(|line| is_constant_name(line))
        .map(str::to_owned)
        .collect()
}

fn is_constant_name(text: &str) -> bool {
    text.contains('_') && text.chars().all(|c| c.is_ascii_uppercase() || c == '_')
}

/// Returns the words of a text, which are runs of letters, digits, `-` and `_`.
pub fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !(c.is_ascii_alphanumeric() || "-_".contains(c)))
        .filter(|word| !word.is_empty())
}

/// Replaces each run of whitespace with one space, so that line breaks do not matter.
pub fn unwrap_lines(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
