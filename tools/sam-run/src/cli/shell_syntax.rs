//! Recognises a line for a shell that was given as the program.
//!
//! A program may have any name, so ask for a tip only after it was not found.

use std::borrow::Cow;
use std::ffi::OsString;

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

const LINE_IN_QUOTES: &str = "if this is a program with arguments, write it without quotes, or pass \
                              the whole line to sh -c, with exec before the program";

/// Returns a tip if the first word of `command` has a meaning only for a shell.
pub fn tip(command: &[OsString]) -> Option<String> {
    let words: Vec<_> = command.iter().map(|word| word.to_string_lossy()).collect();
    let program: &str = words.first()?;

    // At most options follow a line in quotes, whereas a program follows `OPTIONS='-a -b'`.
    let has_space = program.trim().contains(' ');
    let precedes_program = words
        .get(1)
        .is_some_and(|word| word == "--" || !word.starts_with('-'));

    if has_space && !precedes_program {
        Some(LINE_IN_QUOTES.to_owned())
    } else if assignment(program).is_some() {
        Some(assignment_tip(&words))
    } else if SHELL_WORDS.contains(&program) || program.starts_with(['(', '`']) {
        Some(format!(
            "only a shell knows {}: pass the whole line to sh -c, as in \
             sh -c 'cd /srv/app && exec ./server'",
            quote(program)
        ))
    } else if BASH_WORDS.contains(&program) {
        Some(format!(
            "only a shell knows {}: pass the whole line to bash -c, as in \
             bash -c 'source ./settings && exec ./server'",
            quote(program)
        ))
    } else if program.starts_with('~') {
        Some("only a shell expands ~: write the full path".to_owned())
    } else if program.starts_with('$') || has_shell_variable(program) {
        Some("only a shell expands variables: write the full path".to_owned())
    } else {
        has_space.then(|| LINE_IN_QUOTES.to_owned())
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

/// Returns a tip that suits all of the assignments with which `words` begins.
fn assignment_tip(words: &[Cow<str>]) -> String {
    let assignments = || words.iter().map_while(|word| assignment(word));
    // Only the program would see a variable after `--`.
    let is_for_sam_run = assignments().any(|(name, _)| name.starts_with("SAM_"));
    let needs_shell = assignments().any(|(_, value)| value.contains(['$', '`', '~']));

    let remedy = match (is_for_sam_run, needs_shell) {
        (false, false) => "write -- env NAME=VALUE PROGRAM after all options",
        (false, true) => "to expand it, write -- sh -c 'NAME=VALUE exec PROGRAM' after all options",
        (true, false) => "for a SAM_ variable, write env NAME=VALUE sam-run",
        (true, true) => "to expand the values, write sh -c 'NAME=VALUE exec sam-run ...'",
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
            ("PATH=/bin:~/bin,./server", "write -- sh -c"),
            ("PORT=$port,./server", "write -- sh -c"),
            ("WORKERS=$(nproc --all),./server", "write -- sh -c"),
            ("WORKERS=`nproc`,./server", "write -- sh -c"),
            ("STAGE=live,PORT=$port,./server", "write -- sh -c"),
            ("STAGE=live,./server,PORT=$port", "write -- env"),
            ("STAGE=live,--interval=5s,./server", "after all options"),
            ("FILES=*.log,./server", "write -- env"),
            ("SAM_LOG=stderr,./server", "env NAME=VALUE sam-run"),
            ("STAGE=live,SAM_LOG=off,./server", "env NAME=VALUE sam-run"),
            ("SAM_INTERVAL=5s,./server", "env NAME=VALUE sam-run"),
            ("SAM_NAME=$USER,./server", "sh -c 'NAME=VALUE exec sam-run"),
            ("OPTIONS=-a -b,./server", "write -- env"),
            ("OPTIONS=-a -b,--,./server", "write -- env"),
            ("STAGE=", "write -- env"),
            ("cd,/srv/app", "to sh -c"),
            ("(cd,/srv/app", "to sh -c"),
            ("source,venv/bin/activate", "to bash -c"),
            ("~www/server", "expands ~"),
            ("$command", "expands variables"),
            ("/srv/${APP}/server", "expands variables"),
            ("STAGE=live ./server", "without quotes"),
            ("STAGE=live ./server,--port,80", "without quotes"),
            ("./server --port,80", "without quotes"),
        ] {
            let tip = tip_for(line).unwrap_or_default();

            assert!(tip.contains(remedy), "{line}: {tip}");
        }
    }

    #[test]
    fn name_of_a_file_gets_no_tip() {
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
            "",
        ] {
            assert_eq!(tip_for(line), None, "{line}");
        }
    }
}
