//! Recognises a line for a shell that was given as the program.
//!
//! A program may have any name, so ask for a tip only after it was not found.

use std::ffi::OsString;

use libsam::engine::text::quote;

/// The built-in commands and reserved words of sh(1) that can begin a line, and usually have no
/// executable.
const SHELL_WORDS: [&str; 24] = [
    "!", ".", ":", "{", "alias", "case", "cd", "command", "eval", "exec", "exit", "export", "for",
    "hash", "if", "read", "readonly", "set", "trap", "ulimit", "umask", "unset", "until", "while",
];

/// Likewise for bash(1). Debian's sh does not know these.
const BASH_WORDS: [&str; 9] = [
    "[[", "builtin", "declare", "function", "let", "pushd", "shopt", "source", "typeset",
];

/// Returns a tip if the first word of `command` has a meaning only for a shell.
pub fn tip(command: &[OsString]) -> Option<String> {
    let (program, arguments) = command.split_first()?;
    let program = program.to_string_lossy();

    // A whole line in quotes needs `sh -c`, as the error says already.
    if arguments.is_empty() && program.trim().contains(' ') {
        return None;
    }

    if is_assignment(&program) {
        Some("only a shell sets a variable in this way: put env before it".to_owned())
    } else if SHELL_WORDS.contains(&&*program) || program.starts_with('(') {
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
    } else if has_shell_variable(&program) {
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

/// Returns `true` if `word` has the form `NAME=VALUE`, with a name that a shell accepts.
fn is_assignment(word: &str) -> bool {
    let Some((name, _)) = word.split_once('=') else {
        return false;
    };
    name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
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
            ("STAGE=live,./server", "put env before it"),
            ("_home2=~/$APP,./server", "put env before it"),
            ("OPTIONS=-a -b,./server", "put env before it"),
            ("STAGE=", "put env before it"),
            ("cd,/srv/app", "to sh -c"),
            ("(cd,/srv/app", "to sh -c"),
            ("source,venv/bin/activate", "to bash -c"),
            ("~www/server", "expands ~"),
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
            "",
        ] {
            assert_eq!(tip_for(line), None, "{line}");
        }
    }
}
