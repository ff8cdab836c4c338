//! Finds the name of the script in an interpreter's command line. The log and sam-status show it,
//! because it is more informative than the name of the interpreter.

/// The names of known interpreters, without a version suffix.
const INTERPRETERS: [&str; 15] = [
    "python", "pypy", "perl", "ruby", "node", "php", "lua", "tclsh", "Rscript", "guile", "bash",
    "dash", "zsh", "ksh", "sh",
];

/// Returns `true` for the name of an interpreter with an optional version, such as `python3.13`,
/// but not for `shutdown`.
fn is_interpreter(program: &[u8]) -> bool {
    INTERPRETERS
        .iter()
        .filter_map(|name| program.strip_prefix(name.as_bytes()))
        .any(is_version_suffix)
}

fn is_version_suffix(suffix: &[u8]) -> bool {
    suffix
        .iter()
        .all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'-'))
}

fn is_python(interpreter: &[u8]) -> bool {
    interpreter.starts_with(b"py")
}

/// Returns the letters of the interpreter's short options that are known to take no value.
fn flags_without_value(interpreter: &[u8]) -> &'static [u8] {
    if is_python(interpreter) {
        b"BEIOPRSbdiqsuvx"
    } else if interpreter.ends_with(b"sh") {
        b"aefhilmnuvx"
    } else {
        b"wW"
    }
}

/// Returns the file name of the script in a command line, or the module name for `python3 -m name`.
///
/// Returns `None` if the program is not an interpreter, if it runs no script, or if it has an
/// option that might take the next word as its value.
pub fn name_in<'a>(command: impl IntoIterator<Item = &'a [u8]>) -> Option<String> {
    let mut words = command.into_iter();
    let program = file_name(words.next()?);
    if !is_interpreter(program) {
        return None;
    }

    let is_python = is_python(program);
    let flags = flags_without_value(program);
    loop {
        match words.next()? {
            b"-m" if is_python => return words.next().map(to_string),
            b"-W" | b"-X" if is_python => {
                words.next(); // skip the option's value
            }
            // Skip options that are complete in one word, such as `--name=value` and `-eu`.
            [b'-', b'-', option @ ..] if option.contains(&b'=') => {}
            [b'-', letters @ ..] if letters.iter().all(|letter| flags.contains(letter)) => {}

            // An empty word ends the command line. Any other option might take a value.
            [] | [b'-' | b'+', ..] => return None,
            path => return Some(to_string(file_name(path))),
        }
    }
}

fn to_string(word: &[u8]) -> String {
    String::from_utf8_lossy(word).into_owned()
}

fn file_name(path: &[u8]) -> &[u8] {
    path.rsplit(|&byte| byte == b'/').next().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interpreter_is_recognised_with_any_version_suffix() {
        for name in [
            "python3",
            "python3.13",
            "perl",
            "sh",
            "bash",
            "php8.4",
            "node",
        ] {
            assert!(is_interpreter(name.as_bytes()), "{name}");
        }

        // It is not enough for a name to begin like that of an interpreter.
        for name in [
            "daemon",
            "shutdown",
            "perldoc",
            "nodemon",
            "",
            "python3-config",
        ] {
            assert!(!is_interpreter(name.as_bytes()), "{name}");
        }
    }

    #[test]
    fn script_is_the_first_word_that_is_not_an_option() {
        for (line, script) in [
            (
                "/usr/bin/python3 -u /srv/feed/feed.py --fast",
                Some("feed.py"),
            ),
            ("python3 -X dev -m http.server", Some("http.server")),
            ("perl -w ./poll.pl", Some("poll.pl")),
            ("sh -e run.sh", Some("run.sh")),
            // After an option that may take a value, the next word need not be the script.
            ("sh -c sleep", None),
            ("bash -lc sleep", None),
            ("node --max-old-space-size=4096 app.js", Some("app.js")),
            ("node -r dotenv/config app.js", None),
            ("node --loader ts-node/esm app.ts", None),
            ("php -d memory_limit=512M worker.php", None),
            ("php artisan queue:work", Some("artisan")),
            ("ruby -I lib app.rb", None),
            ("bash -o pipefail run.sh", None),
            ("perl -e print", None),
            // There is no script, or no interpreter.
            ("python3", None),
            ("feed feed.py", None),
            ("", None),
        ] {
            let found = name_in(line.split(' ').map(str::as_bytes));
            assert_eq!(found.as_deref(), script, "{line}");
        }
    }
}
