//! The command line and the environment of sam-run. Nothing is opened or started.

#![no_main]

use std::collections::HashMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::sync::LazyLock;

use clap::CommandFactory;
use libsam::engine::settings::variable_names;
use sam_run::cli::options::Options;
use sam_run::cli::usage_hints::find_stray_word;
use sam_run::cli::values::{Address, check_words};
use sam_run::cli::warnings::warnings;

/// The names of all options and variables, and an empty name for a word of the program's command.
static NAMES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let command = Options::command();
    let options = command
        .get_arguments()
        .filter_map(|option| option.get_long());
    let options = options.map(|long| format!("--{long}"));
    options
        .chain(variable_names().chain([""]).map(str::to_owned))
        .collect()
});

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let mut arguments = vec![OsString::from("sam-run")];
    let mut environment = HashMap::new();

    // NUL bytes separate the items. The first byte of each selects a name, and the rest is a value.
    for item in bytes.split(|&byte| byte == 0) {
        let Some((&index, value)) = item.split_first() else {
            continue;
        };
        let name = NAMES[usize::from(index) % NAMES.len()].as_str();
        if name.starts_with("SAM_") {
            environment.insert(name, value.to_vec());
        } else {
            let words = [name.as_bytes(), value]
                .into_iter()
                .filter(|word| !word.is_empty());
            arguments.extend(words.map(|word| OsString::from_vec(word.to_vec())));
        }
    }
    arguments.extend(["--".into(), "program".into()]);

    check(&arguments, &|name| environment.get(name).cloned());
});

fn check(arguments: &[OsString], variable: &dyn Fn(&str) -> Option<Vec<u8>>) {
    let Ok((options, matches)) = Options::read(arguments) else {
        return;
    };
    find_stray_word(arguments, &options.command);
    options.name(variable);

    for warning in warnings(&options, &matches, variable) {
        assert!(!warning.contains(char::is_control), "{warning:?}");
    }

    if let Ok(settings) = options.settings(variable) {
        assert!(settings.kill_group);
        assert!(settings.restart_delay.first <= settings.restart_delay.last);
        options.wrapper(&settings, variable, &[]);
    }

    // A zero would make the agent spin, or abort every check.
    let times = options.check_times();
    assert!(!times.every.is_zero() && !times.timeout.is_zero());
    if let Some(Ok(words)) = options
        .check
        .as_ref()
        .map(|command| check_words(command, false))
    {
        assert!(!words.is_empty());
    }

    for listen in &options.listen {
        // Colons separate the names in LISTEN_FDNAMES.
        assert!(listen.name.as_ref().is_none_or(|name| !name.contains(':')));
        if let Address::Unix(path) = &listen.address {
            let bytes = path.as_os_str().as_encoded_bytes();
            assert!(path.is_absolute() && bytes == bytes.trim_ascii());
        }
    }
}
