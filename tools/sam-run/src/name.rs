//! The name of a program in sam-status and the log, from the words of its command.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use libsam::engine::environment::script;

/// Commands that become another program: their options that take the next word, and the number of words before the program.
const WRAPPERS: [(&str, &[&str], usize); 16] = [
    ("chroot", &[], 1),
    ("chrt", &["-T", "-P", "-D"], 1),
    ("env", &["-u", "--unset", "-C", "--chdir"], 0),
    ("gosu", &[], 1),
    ("ionice", &["-c", "--class", "-n", "--classdata"], 0),
    ("nice", &["-n", "--adjustment"], 0),
    ("nohup", &[], 0),
    ("numactl", &["-C", "-N", "-i", "-m", "-p"], 0),
    ("prlimit", &[], 0),
    (
        "runuser",
        &["-u", "--user", "-g", "--group", "-G", "--supp-group"],
        0,
    ),
    (
        "setpriv",
        &[
            "--reuid",
            "--regid",
            "--ruid",
            "--euid",
            "--rgid",
            "--egid",
            "--groups",
            "--pdeathsig",
        ],
        0,
    ),
    ("setsid", &[], 0),
    ("stdbuf", &["-i", "-o", "-e"], 0),
    ("su-exec", &[], 1),
    ("sudo", &["-u", "--user", "-g", "--group"], 0),
    ("taskset", &[], 1),
];

/// Returns the file name of the program that `command` runs in the end, or of the script if that is an interpreter.
pub fn name_of(command: &[OsString]) -> String {
    let file = |word: &OsString| {
        Path::new(word)
            .file_name()
            .unwrap_or(word)
            .to_string_lossy()
            .into_owned()
    };
    let Some(first) = command.first().map(file) else {
        return String::new();
    };
    let wrapper = WRAPPERS.iter().find(|(name, ..)| *name == first);
    if let Some(program) =
        wrapper.and_then(|(_, with_value, before)| wrapped(&command[1..], with_value, *before))
    {
        return name_of(program);
    }
    script::name_in(command.iter().map(|word| word.as_bytes())).unwrap_or(first)
}

/// Returns the command behind the options of a wrapper, variables such as `A=b`, and `before` more words.
fn wrapped<'a>(
    words: &'a [OsString],
    with_value: &[&str],
    before: usize,
) -> Option<&'a [OsString]> {
    let (first, rest) = words.split_first()?;
    let is_variable = || before == 0 && first.as_bytes().contains(&b'=');
    if first == "--" {
        rest.get(before..).filter(|command| !command.is_empty())
    } else if with_value.iter().any(|option| first == option) {
        wrapped(rest.get(1..)?, with_value, before)
    } else if first.as_bytes().starts_with(b"-") || is_variable() {
        wrapped(rest, with_value, before)
    } else {
        words.get(before..).filter(|command| !command.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapper_gives_its_program_the_name() {
        for (command, name) in [
            ("/usr/sbin/nginx -g x", "nginx"),
            ("python3 /srv/feed.py", "feed.py"),
            ("env NGINX=3; /usr/sbin/nginx", "nginx"),
            (
                "/usr/bin/env -i -u A B=c nice -n 5 python3 /srv/feed.py",
                "feed.py",
            ),
            (
                "setpriv --reuid=33 --regid 33 --clear-groups server --x=y",
                "server",
            ),
            ("runuser -u www-data -- server", "server"),
            ("gosu mysql mariadbd", "mariadbd"),
            ("chroot --userspec=1 /srv /bin/server", "server"),
            ("taskset 0x3 server", "server"),
            ("env", "env"),
            ("env A=b", "env"),
            ("nice -n", "nice"),
            ("", ""),
        ] {
            let words: Vec<OsString> = command.split_whitespace().map(OsString::from).collect();
            assert_eq!(name_of(&words), name, "{command}");
        }
    }
}
