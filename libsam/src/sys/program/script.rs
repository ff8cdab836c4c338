//! The name of a script. It says more than that of its interpreter, so the log and sam-status show it.

/// The beginnings of the names of programs that run a script.
const INTERPRETERS: [&str; 15] = [
    "python", "pypy", "perl", "ruby", "node", "php", "lua", "tclsh", "Rscript", "guile", "bash",
    "dash", "zsh", "ksh", "sh",
];

/// Returns `true` if a program of this name runs a script: `python3.13`, but not `shutdown`.
fn is_interpreter(program: &[u8]) -> bool {
    let is_version = |rest: &[u8]| {
        rest.iter()
            .all(|byte| byte.is_ascii_digit() || b".-".contains(byte))
    };
    INTERPRETERS.iter().any(|name| {
        program
            .strip_prefix(name.as_bytes())
            .is_some_and(is_version)
    })
}

/// Returns the file name of the script in a command line. `None` if its program is no interpreter, runs none, or has an option
/// that may take the next word as its value. For `python3 -m name` it is the name of the module.
pub fn name_in<'a>(command: impl IntoIterator<Item = &'a [u8]>) -> Option<String> {
    let text = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
    let mut words = command.into_iter();
    let program = file_name(words.next()?);
    if !is_interpreter(program) {
        return None;
    }
    let is_python = program.starts_with(b"py");
    // The options that take no value.
    let flags: &[u8] = match program {
        _ if is_python => b"BEIOPRSbdiqsuvx",
        [.., b's', b'h'] => b"aefhilmnuvx",
        _ => b"wW",
    };
    loop {
        match words.next()? {
            b"-m" if is_python => return words.next().map(text),
            b"-W" | b"-X" if is_python => _ = words.next(),
            [b'-', b'-', option @ ..] if option.contains(&b'=') => {}
            [b'-', letters @ ..] if letters.iter().all(|letter| flags.contains(letter)) => {}
            [] | [b'-' | b'+', ..] => return None,
            path => return Some(text(file_name(path))),
        }
    }
}

fn file_name(path: &[u8]) -> &[u8] {
    path.rsplit(|&byte| byte == b'/').next().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interpreter_is_known_by_its_name_with_any_version() {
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
    fn script_is_the_first_word_that_is_no_option() {
        for (line, script) in [
            (
                "/usr/bin/python3 -u /srv/feed/feed.py --fast",
                Some("feed.py"),
            ),
            ("python3 -X dev -m http.server", Some("http.server")),
            ("perl -w ./poll.pl", Some("poll.pl")),
            ("sh -e run.sh", Some("run.sh")),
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
            ("python3", None),
            ("feed feed.py", None),
            ("", None),
        ] {
            let found = name_in(line.split(' ').map(str::as_bytes));
            assert_eq!(found.as_deref(), script, "{line}");
        }
    }
}
