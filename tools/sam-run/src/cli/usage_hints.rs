//! Common mistakes on the command line, and what the user probably meant.

use std::ffi::OsString;

use clap::CommandFactory;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use libsam::engine::mistyped::Syntax;
use libsam::engine::settings::values::{switch, time, without_carriage_return};
use libsam::engine::text::{escape, quote};

use super::options::Options;

/// Options of sam-run, each with the names that users of other supervisors may try for it.
const GUESSES: [(&str, &[&str]); 7] = [
    (
        "--restart-limit",
        &[
            "--limit",
            "--retries",
            "--retry",
            "--max-restarts",
            "--max-retries",
        ],
    ),
    (
        "--restart-delay",
        &["--delay", "--backoff", "--restart-sec"],
    ),
    ("--restart", &["-r", "--respawn"]),
    ("--watchdog", &["-w"]),
    (
        "--check",
        &["-c", "--health", "--healthcheck", "--health-cmd"],
    ),
    ("--interval", &["-t", "--timeout", "--interval-ms"]),
    ("--listen", &["-l", "-p", "--port", "--bind", "--socket"]),
];

/// The options that take no value.
const SWITCHES: [&str; 6] = [
    "--watchdog",
    "--ready",
    "--keep-leftovers",
    "--non-blocking",
    "--quorum",
    "--cmap",
];

/// Adds the option or the value that is probably meant to the error about an unknown one.
pub fn with_tip(mut error: clap::Error) -> clap::Error {
    match error.kind() {
        ErrorKind::UnknownArgument => suggest_option(&mut error),
        ErrorKind::InvalidValue => suggest_restart_policy(&mut error),
        _ => {}
    }
    error
}

/// Adds a tip about a typing mistake in `arguments`, which is the whole command line, to `error`.
pub fn with_typing_tip(mut error: clap::Error, arguments: &[OsString]) -> clap::Error {
    let refused = error.get(ContextKind::InvalidValue);
    let refused = refused.or(error.get(ContextKind::InvalidArg));

    if let Some(tip) = typing_tip(arguments, refused.map(ToString::to_string).as_deref()) {
        // The unknown option, such as the `-t` in `-term`, was not meant as one.
        error.remove(ContextKind::SuggestedArg);
        let tips = ContextValue::StyledStrs(vec![tip.into()]);
        error.insert(ContextKind::Suggested, tips);
    }
    error
}

/// Returns a message of sam-run itself, followed by `tip` if there is one.
pub fn append_tip(message: String, tip: Option<String>) -> String {
    match tip {
        Some(tip) => format!("{message}. Tip: {tip}"),
        None => message,
    }
}

/// Returns a tip about a typing mistake in `arguments`, which is the whole command line. `refused`
/// is the word that the error is about.
pub fn typing_tip(arguments: &[OsString], refused: Option<&str>) -> Option<String> {
    let mut syntax = Syntax {
        runs_program: true,
        ..Syntax::default()
    };
    let mut command = Options::command();
    // This adds --help and --version.
    command.build();

    for option in command.get_arguments() {
        let long = option.get_long().map(|long| format!("--{long}"));
        let short = option.get_short().map(|short| format!("-{short}"));

        syntax.long_options.extend(long.clone());
        if option.get_value_names() == Some(&["SIGNAL".into()]) {
            syntax.signal_options.extend(long.clone());
        }
        if option.get_action().takes_values() {
            syntax.value_options.extend(long.into_iter().chain(short));
        }
    }

    syntax.tip(arguments.get(1..)?, refused)
}

/// Escapes the invisible characters in the words that `error` quotes.
pub fn with_visible_words(mut error: clap::Error) -> clap::Error {
    for kind in [ContextKind::InvalidArg, ContextKind::InvalidValue] {
        if let Some(ContextValue::String(word)) = error.get(kind) {
            error.insert(kind, ContextValue::String(escape(word)));
        }
    }
    error
}

/// Answers a Boolean value of `--restart` by its meaning. clap goes by the spelling, in which
/// `false` resembles `always`.
fn suggest_restart_policy(error: &mut clap::Error) {
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    if !context(ContextKind::InvalidArg).starts_with("--restart ") {
        return;
    }

    let policy = match switch(&context(ContextKind::InvalidValue)) {
        Ok(true) => "always",
        Ok(false) => "never",
        Err(_) => return,
    };
    let suggestion = ContextValue::String(policy.to_owned());
    error.insert(ContextKind::SuggestedValue, suggestion);
}

fn suggest_option(error: &mut clap::Error) {
    // Drop clap's own tip, which is to pass the option as the name of the program.
    error.remove(ContextKind::Suggested);

    let unknown = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    if let Some(option) = unknown.as_deref().and_then(intended_option) {
        let suggestion = ContextValue::String(option.to_owned());
        error.insert(ContextKind::SuggestedArg, suggestion);
    }
}

fn intended_option(unknown: &str) -> Option<&'static str> {
    GUESSES
        .iter()
        .find(|(_, guesses)| guesses.contains(&unknown))
        .map(|&(option, _)| option)
}

/// Returns a tip if one of the `NAME=VALUE` words with which `command` begins is an option of
/// sam-run without its dashes.
pub fn missing_dashes_tip(command: &[OsString]) -> Option<String> {
    let options = Options::command();
    let option = command
        .iter()
        .map_while(|word| word.to_str()?.split_once('='))
        .find_map(|(name, _)| {
            let long = name.replace('_', "-");
            options
                .get_arguments()
                .find(|option| option.get_long() == Some(&long))
        })?;

    let long = option.get_long()?;
    let rest = if option.get_action().takes_values() {
        "=VALUE"
    } else {
        " to turn it on, or leave it out"
    };
    Some(format!(
        "{long} is an option of sam-run: before the program and any --, write --{long}{rest}"
    ))
}

/// Returns the variables that a user may expect to exist, such as SAM_INTERVAL, each with the option
/// that it resembles.
pub fn option_variables() -> Vec<(String, String)> {
    let mut spellings = Vec::new();
    for long in Options::command()
        .get_arguments()
        .filter_map(|option| option.get_long())
    {
        spellings.push((long.to_owned(), format!("--{long}")));
    }

    // Names such as SAM_PORT are more likely meant for the program than for --listen.
    for (option, guesses) in GUESSES.iter().filter(|(option, _)| *option != "--listen") {
        for long in guesses.iter().filter_map(|guess| guess.strip_prefix("--")) {
            spellings.push((long.to_owned(), (*option).to_owned()));
        }
    }

    let variable = |long: String| format!("SAM_{}", long.to_ascii_uppercase().replace('-', "_"));
    spellings
        .into_iter()
        .map(|(long, option)| (variable(long), option))
        .collect()
}

/// A word before `--` that has been taken for the program, but was probably meant for an option.
#[derive(Debug, PartialEq, Eq)]
pub enum StrayWord {
    /// It cannot be meant as the program, so sam-run refuses to start.
    Error(String),
    /// It may be the program, as in `sam-run --check x git log -- file`.
    Warning(String),
}

/// Looks for a stray word. `arguments` is the whole command line, and `command` is its tail, which
/// clap has taken for the program and its arguments.
pub fn find_stray_word(arguments: &[OsString], command: &[OsString]) -> Option<StrayWord> {
    let options = &arguments[..arguments.len().checked_sub(command.len())?];
    let [.., before_last, last] = options else {
        return None;
    };
    let before_last = without_carriage_return(before_last);
    let last = without_carriage_return(last);

    // A word is suspect only if the `--` that should precede the program comes after it.
    let is_before_separator = last != "--" && command.iter().any(|word| word == "--");
    if !is_before_separator {
        return None;
    }

    let program = command[0].to_string_lossy();
    let last = last.to_string_lossy();
    let looks_like_value = switch(&program).is_ok() || time(&program).is_ok();
    if SWITCHES.contains(&last.as_ref()) && looks_like_value {
        return Some(StrayWord::Error(format!(
            "{last} takes no value: remove {}",
            quote(&*program)
        )));
    }

    // The word directly follows the value of --check, which may be a command that lacks quotes.
    if before_last == "--check" || last.starts_with("--check=") {
        return Some(StrayWord::Warning(format!(
            "running {} as the program. If it is part of the --check command, put \
             that command in quotes",
            quote(&*program)
        )));
    }
    None
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn unknown_option_is_not_a_program_and_gets_a_tip() {
        for (given, meant) in [
            ("--chek", "--check"),
            ("--intervall=5s", "--interval"),
            ("--retries=3", "--restart-limit"),
            ("--limit", "--restart-limit"),
            ("--delay", "--restart-delay"),
            ("-w", "--watchdog"),
        ] {
            let error = Options::try_parse_from(["sam-run", given, "x"]).unwrap_err();

            let text = with_tip(error).to_string();

            assert!(text.contains(&format!("'{meant}'")), "{text}");
            assert_eq!(text.matches("tip:").count(), 1, "{text}");
        }
    }

    #[test]
    fn boolean_restart_policy_gets_the_value_with_the_same_meaning() {
        for (given, meant) in [
            ("false", "never"),
            ("OFF", "never"),
            ("0", "never"),
            ("true", "always"),
            ("failure", "on-failure"),
        ] {
            let error = Options::try_parse_from(["sam-run", "--restart", given, "x"]).unwrap_err();

            let text = with_tip(error).to_string();

            assert!(text.contains(&format!("exists: '{meant}'")), "{text}");
        }
    }

    fn missing_dashes(line: &str) -> Option<String> {
        missing_dashes_tip(&line.split(' ').map(OsString::from).collect::<Vec<_>>())
    }

    #[test]
    fn option_without_its_dashes_is_named() {
        for (line, remedy) in [
            ("interval=5s server", "write --interval=VALUE"),
            ("stop-timeout=3s -- server", "write --stop-timeout=VALUE"),
            ("stop_timeout=3s server", "write --stop-timeout=VALUE"),
            ("STAGE=live restart=never server", "write --restart=VALUE"),
            ("ready=false server", "--ready to turn it on, or leave"),
        ] {
            let tip = missing_dashes(line).unwrap_or_default();

            assert!(tip.contains(remedy), "{line}: {tip}");
        }
    }

    #[test]
    fn variable_or_argument_is_not_taken_for_an_option() {
        for line in [
            "NAME=web server",
            "port=80 server",
            "server name=web",
            "restart",
            "=x",
        ] {
            assert_eq!(missing_dashes(line), None, "{line}");
        }
    }

    fn stray_word(line: &str) -> Option<StrayWord> {
        let arguments: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let (options, _) = Options::read(&arguments).unwrap();
        find_stray_word(&arguments, &options.command)
    }

    #[test]
    fn value_after_a_switch_is_refused() {
        for line in [
            "sam-run --watchdog true -- server",
            "sam-run --watchdog\r true -- server",
            "sam-run --watchdog 30s -- server",
            "sam-run --ready 1 -i 5s --watchdog -- server",
        ] {
            assert!(
                matches!(stray_word(line), Some(StrayWord::Error(_))),
                "{line}"
            );
        }
    }

    #[test]
    fn check_without_quotes_gets_a_warning() {
        for line in [
            "sam-run --check sh probe.sh -- server",
            "sam-run --check=redis-cli ping -i 5s -- server",
        ] {
            assert!(
                matches!(stray_word(line), Some(StrayWord::Warning(_))),
                "{line}"
            );
        }
    }

    #[test]
    fn program_may_have_dashes_of_its_own() {
        for line in [
            "sam-run git log -- file",
            "sam-run --ready git log -- file",
            "sam-run --check true -- git log -- file",
            "sam-run --ready -- true -- x",
            "sam-run --ready true",
        ] {
            assert_eq!(stray_word(line), None, "{line}");
        }
    }

    #[test]
    fn list_of_switches_is_complete() {
        let command = Options::command();
        let switches = command
            .get_arguments()
            .filter(|option| !option.get_action().takes_values());

        for switch in switches {
            let name = format!("--{}", switch.get_long().unwrap());
            assert!(SWITCHES.contains(&name.as_str()), "{name}");
        }
    }
}
