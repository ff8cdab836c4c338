//! Derives a program's name for sam-status and the log from its command line.

use std::ffi::OsString;
use std::iter;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use libsam::engine::environment::script;

/// A command that executes another program, such as env(1).
struct Wrapper {
    name: &'static str,
    /// The letters of the short options that require a value.
    short_with_value: &'static str,
    /// The long options that require a value, separated by spaces.
    long_with_value: &'static str,
    operand: Operand,
}

/// What a wrapper expects between its options and the program.
#[derive(Clone, Copy)]
enum Operand {
    None,
    /// One word, such as a directory or a user.
    Word,
    /// A number, which may be omitted.
    Number,
    /// Any number of `NAME=value` words.
    Assignments,
}

const fn wrapper(
    name: &'static str,
    operand: Operand,
    short_with_value: &'static str,
    long_with_value: &'static str,
) -> Wrapper {
    Wrapper {
        name,
        short_with_value,
        long_with_value,
        operand,
    }
}

const WRAPPERS: [Wrapper; 16] = [
    wrapper("chroot", Operand::Word, "", "groups userspec"),
    wrapper(
        "chrt",
        Operand::Number,
        "DPT",
        "sched-deadline sched-period sched-runtime",
    ),
    wrapper(
        "env",
        Operand::Assignments,
        "aCSu",
        "argv0 chdir split-string unset",
    ),
    wrapper("gosu", Operand::Word, "", ""),
    wrapper("ionice", Operand::None, "cn", "class classdata"),
    wrapper("nice", Operand::None, "n", "adjustment"),
    wrapper("nohup", Operand::None, "", ""),
    wrapper(
        "numactl",
        Operand::None,
        "cCimNpPw",
        "cpubind cpunodebind interleave membind physcpubind preferred preferred-many \
         weighted-interleave",
    ),
    wrapper("prlimit", Operand::None, "o", "output"),
    wrapper(
        "runuser",
        Operand::None,
        "cgGsuw",
        "command group session-command shell supp-group user whitelist-environment",
    ),
    wrapper(
        "setpriv",
        Operand::None,
        "",
        "ambient-caps apparmor-profile bounding-set egid euid groups inh-caps landlock-access \
         landlock-rule pdeathsig ptracer regid reuid rgid ruid seccomp-filter securebits \
         selinux-label",
    ),
    wrapper("setsid", Operand::None, "", ""),
    wrapper("stdbuf", Operand::None, "eio", "error input output"),
    wrapper("su-exec", Operand::Word, "", ""),
    wrapper(
        "sudo",
        Operand::Assignments,
        "CDghprRtTuU",
        "chdir chroot close-from command-timeout group host other-user prompt role type user",
    ),
    wrapper("taskset", Operand::Word, "", ""),
];

/// Returns the file name of the program that `command` finally runs, or of its script if that
/// program is an interpreter. A wrapper keeps its own name if its program cannot be identified.
pub fn name_of(command: &[OsString]) -> String {
    let innermost = nested_commands(command).last().unwrap_or(command);
    let words = innermost.iter().map(|word| word.as_bytes());
    script::name_in(words).unwrap_or_else(|| file_name_of(innermost))
}

/// Returns the file names of the wrappers in `command`, and then that of the program that they run.
pub fn executables_in(command: &[OsString]) -> impl Iterator<Item = String> {
    nested_commands(command).map(file_name_of)
}

/// Returns `command`, and then the command that each of its wrappers executes.
fn nested_commands(command: &[OsString]) -> impl Iterator<Item = &[OsString]> {
    iter::successors(Some(command), |command| {
        let file_name = file_name_of(command);
        let wrapper = WRAPPERS.iter().find(|wrapper| wrapper.name == file_name)?;
        wrapper.wrapped_command(&command[1..])
    })
}

fn file_name_of(command: &[OsString]) -> String {
    let Some(program) = command.first() else {
        return String::new();
    };
    let file_name = Path::new(program).file_name().unwrap_or(program);
    file_name.to_string_lossy().into_owned()
}

impl Wrapper {
    /// Returns the command that this wrapper executes when it is called with `arguments`.
    fn wrapped_command<'a>(&self, arguments: &'a [OsString]) -> Option<&'a [OsString]> {
        let (options, rest) = arguments.split_at_checked(self.count_options(arguments))?;
        if self.hides_command(options) {
            return None;
        }

        let operands = match self.operand {
            Operand::None => 0,
            Operand::Word => 1,
            Operand::Number if is_number(rest.first()?) => 1,
            Operand::Number => 0,
            Operand::Assignments => rest.iter().position(|word| !is_assignment(word))?,
        };
        let command = rest.get(operands..)?;
        if is_option(command.first()?) {
            return None;
        }
        Some(command)
    }

    /// Returns how many leading words are options or their values.
    fn count_options(&self, arguments: &[OsString]) -> usize {
        let mut count = 0;
        while let Some(word) = arguments.get(count) {
            if word == "--" {
                return count + 1;
            }
            // sudo accepts options after an assignment.
            let is_setting = matches!(self.operand, Operand::Assignments) && is_assignment(word);
            if !is_option(word) && !is_setting {
                break;
            }

            count += 1;
            if self.takes_next_word(&word.to_string_lossy()) {
                count += 1;
            }
        }
        count
    }

    /// Returns whether the word after `option` is its value, by the rules of getopt_long(3).
    fn takes_next_word(&self, option: &str) -> bool {
        if let Some(long) = option.strip_prefix("--") {
            // Long options may be abbreviated. `--name=value` matches none.
            let mut names = self.long_with_value.split(' ');
            return names.any(|name| name.starts_with(long));
        }

        // In a group of short options, the first that needs a value takes the rest of the word.
        let letters = option.strip_prefix('-').unwrap_or_default();
        let around_letter = letters.split_once(|letter| self.short_with_value.contains(letter));
        // The next word is the value only if nothing follows that letter.
        matches!(around_letter, Some((_, "")))
    }

    /// Returns whether, given these options, the remaining words are not the command.
    fn hides_command(&self, options: &[OsString]) -> bool {
        match self.name {
            // The command is inside the option's value.
            "env" => self.has_option(options, 'S', "--s"),
            // Without a user option, runuser works like su(1): a user name follows.
            "runuser" => !self.has_option(options, 'u', "--u"),
            _ => false,
        }
    }

    /// Returns whether `options` contains the option with the letter `short`, or with a long name
    /// that begins with `long_prefix`. The option must be one that requires a value.
    fn has_option(&self, options: &[OsString], short: char, long_prefix: &str) -> bool {
        options.iter().filter(|word| is_option(word)).any(|word| {
            let word = word.to_string_lossy();
            if word.starts_with("--") {
                return word.starts_with(long_prefix);
            }

            // Any further letters belong to the value.
            let first_with_value = word
                .chars()
                .find(|&letter| self.short_with_value.contains(letter));
            first_with_value == Some(short)
        })
    }
}

fn is_option(word: &OsString) -> bool {
    word.as_bytes().starts_with(b"-")
}

fn is_number(word: &OsString) -> bool {
    word.as_bytes().iter().all(u8::is_ascii_digit)
}

fn is_assignment(word: &OsString) -> bool {
    word.as_bytes().contains(&b'=')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_that_of_the_wrapped_program() {
        // A wrapper's own name is expected where the command line does not show what it runs.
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
            (
                "setpriv --inh-caps -all --securebits +keep_caps_locked server",
                "server",
            ),
            ("setpriv --bounding -all server", "server"),
            ("env -iu HOME server", "server"),
            ("env -uHOME server", "server"),
            ("env - A=b server", "server"),
            ("env -- A=b server", "server"),
            ("env -S server --port 80", "env"),
            ("env -Sserver config", "env"),
            ("nice -5 server", "server"),
            ("sudo -EHu www A=b -D /srv server", "server"),
            ("sudo-rs -u www server", "sudo-rs"),
            ("runuser www -c server", "runuser"),
            ("runuser -l www", "runuser"),
            ("stdbuf -oL --error 0 server", "server"),
            ("numactl --membind 0 server", "server"),
            ("chroot --userspec www /srv server", "server"),
            ("chroot /srv --help", "chroot"),
            ("chrt -f 10 server", "server"),
            ("chrt --idle server config", "server"),
            ("taskset -c 0-3 server", "server"),
            ("prlimit --nofile=100 -c0 server", "server"),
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
