//! Recognises a line for a shell that was given as the program.
//!
//! A program may have any name, so ask for a tip only after it was not found.

use std::ffi::OsString;

use libsam::engine::settings::variable_names;
use libsam::engine::text::quote;

/// The built-in commands and reserved words of sh(1) that can begin a line, and usually have no
/// executable.
const SHELL_WORDS: [&str; 26] = [
    "!", ".", ":", "{", "alias", "case", "cd", "command", "eval", "exec", "exit", "export", "for",
    "hash", "if", "read", "readonly", "set", "trap", "type", "ulimit", "umask", "unset", "until",
    "wait", "while",
];

/// Likewise for bash(1). Debian's sh does not know these.
const BASH_WORDS: [&str; 10] = [
    "[[", "builtin", "declare", "function", "let", "pushd", "shopt", "source", "time", "typeset",
];

/// Returns a tip if the first word of `command` has a meaning only for a shell.
pub fn tip(command: &[OsString]) -> Option<String> {
    let (program, arguments) = command.split_first()?;
    let program = program.to_string_lossy();

    // A line in quotes, which at most options follow, needs `sh -c`, as the error says already.
    let precedes_program = arguments
        .first()
        .is_some_and(|word| !word.as_encoded_bytes().starts_with(b"-"));
    if program.trim().contains(' ') && !precedes_program {
        return None;
    }

    if let Some((name, value)) = assignment(&program) {
        Some(assignment_tip(name, value))
    } else if SHELL_WORDS.contains(&&*program) || program.starts_with(['(', '`']) {
        Some(format!(
            "only a shell knows {}: pass the whole line to sh -c, as in \
             sh -c 'cd /srv/app && exec ./server'",
            quote(&*program)
        ))
    } else if BASH_WORDS.contains(&&*program) {
        Some(format!(
            "only a shell knows {}: pass the whole line to bash -c, as in \
             bash -c 'source ./settings && exec ./server'",
            quote(&*program)
        ))
    } else if program.starts_with('~') {
        Some("only a shell expands ~: write the full path".to_owned())
    } else if program.starts_with('$') || has_shell_variable(&program) {
        Some("only a shell expands variables: write the full path".to_owned())
    } else {
        None
    }
}

/// Returns `true` if `text` contains `${NAME}` or `$NAME`, with a name in capitals.
pub fn has_shell_variable(text: &str) -> bool {
    let mut after_dollars = text.split('$').skip(1);
    after_dollars.any(|rest| rest.starts_with(|c: char| c == '{' || c.is_ascii_uppercase()))
}

/// Splits a word of the form `NAME=VALUE`, with a name that a shell accepts.
fn assignment(word: &str) -> Option<(&str, &str)> {
    let (name, value) = word.split_once('=')?;
    let is_valid_name = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    is_valid_name.then_some((name, value))
}

fn assignment_tip(name: &str, value: &str) -> String {
    let remedy = if variable_names().any(|known| known == name) {
        // Only the program would see the variable after `--`.
        "this one is for sam-run itself, so write env NAME=VALUE sam-run"
    } else if value.starts_with('~') || has_shell_variable(value) {
        "env would not expand the value, so write -- sh -c 'NAME=VALUE exec PROGRAM'"
    } else {
        "write -- env NAME=VALUE PROGRAM"
    };
    format!("only a shell sets a variable in this way: {remedy}")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the tip for a command whose words are separated by commas.
    fn tip_for(line: &str) -> Option<String> {
        tip(&line.split(',').map(OsString::from).collect::<Vec<_>>())
    }

    #[test]
    fn word_for_a_shell_gets_its_remedy() {
        for (line, remedy) in [
            ("STAGE=live,./server", "write -- env"),
            ("_home2=/srv,--,./server", "write -- env"),
            ("DIR=~/x,./server", "write -- sh -c"),
            ("PATH=$PATH:/x,./server", "write -- sh -c"),
            ("SAM_LOG=stderr,./server", "env NAME=VALUE sam-run"),
            ("OPTIONS=-a -b,./server", "write -- env"),
            ("STAGE=", "write -- env"),
            ("cd,/srv/app", "to sh -c"),
            ("(cd,/srv/app", "to sh -c"),
            ("source,venv/bin/activate", "to bash -c"),
            ("~www/server", "expands ~"),
            ("$command", "expands variables"),
            ("/srv/${APP}/server", "expands variables"),
        ] {
            let tip = tip_for(line).unwrap_or_default();

            assert!(tip.contains(remedy), "{line}: {tip}");
        }
    }

    #[test]
    fn name_of_a_file_or_line_in_quotes_gets_no_tip() {
        for line in [
            "server,STAGE=live,cd,~",
            "./a=b",
            "bin/a=b",
            "1a=b",
            "=b",
            "./cd",
            "execute",
            "server~",
            "a$1",
            "STAGE=live ./server",
            "STAGE=live ./server,--port,80",
            "",
        ] {
            assert_eq!(tip_for(line), None, "{line}");
        }
    }
}
