//! Suggests what was meant by an option that sam-status, sam-restart or sam-stop does not have.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, Error};

use super::long_options;

/// The options with which other tools select their output format. They are not misspellings of
/// ours, even if they resemble one.
const FORMAT_OPTIONS: [&str; 7] = [
    "-f",
    "-o",
    "--fmt",
    "--format",
    "--out",
    "--output",
    "--output-format",
];

/// Corrects the tips of an error about an unknown option in `arguments`, which is the whole command
/// line. Every such error also ends with a pointer to `--help`.
pub fn with_suggestion<T: CommandFactory>(mut error: Error, arguments: &[OsString]) -> Error {
    if error.kind() != ErrorKind::UnknownArgument {
        return error;
    }

    // Drop clap's own tip, which is to pass the option as the name of a program.
    error.remove(ContextKind::Suggested);

    let name = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    let Some(unknown) = name.and_then(|name| UnknownOption::find(name, arguments)) else {
        return error;
    };
    let options = long_options::<T>(|_| true);
    let similar = error.remove(ContextKind::SuggestedArg);

    let meant = unknown.meant(&options, similar.map(|option| option.to_string()));
    if !meant.is_empty() {
        error.insert(ContextKind::SuggestedArg, ContextValue::Strings(meant));
    }
    error
}

/// An unknown option, as it stands on the command line.
struct UnknownOption {
    /// The option that clap has refused, such as `-o` or `--format`.
    name: String,
    /// The word that begins with it, such as `-ojson` or `--format=json`.
    word: String,
    /// The following word, which may be meant as its value, or an empty string.
    next_word: String,
}

impl UnknownOption {
    /// Returns `None` if `name` is not an option, but a surplus operand.
    fn find(name: String, arguments: &[OsString]) -> Option<UnknownOption> {
        let has_option = |word: &str| match word.strip_prefix(&name) {
            Some(rest) if name.starts_with("--") => rest.is_empty() || rest.starts_with('='),
            Some(_) => name.starts_with('-'),
            None => false,
        };

        let mut words = arguments.iter().map(|word| word.to_string_lossy());
        let word = words.find(|word| has_option(word))?.into_owned();
        let next_word = words.next().unwrap_or_default().into_owned();
        Some(UnknownOption {
            name,
            word,
            next_word,
        })
    }

    /// Returns those of the tool's long `options` that may be meant. `similar` is the one that clap
    /// has chosen by its spelling.
    fn meant(&self, options: &[String], similar: Option<String>) -> Vec<String> {
        let select = |is_meant: &dyn Fn(&str) -> bool| -> Vec<String> {
            let meant = options.iter().filter(|option| is_meant(option));
            meant.cloned().collect()
        };

        let with_two_dashes = select(&|option| option == format!("-{}", self.word));
        if !with_two_dashes.is_empty() {
            return with_two_dashes;
        }

        let is_format_option = FORMAT_OPTIONS.contains(&self.name.as_str());
        let by_spelling = if is_format_option {
            Vec::new()
        } else if let Some(option) = similar {
            vec![option]
        } else {
            select(&|option| self.is_initial_of(option))
        };
        if by_spelling.is_empty() && self.asks_for_json(is_format_option) {
            return select(&|option| option == "--json");
        }
        by_spelling
    }

    /// Returns `true` if this is a short option with the first letter of `long_option`.
    fn is_initial_of(&self, long_option: &str) -> bool {
        long_option
            .get(1..3)
            .is_some_and(|short| short == self.name)
    }

    /// Returns `true` for the likes of `--as-json`, `--print json`, `-o json-pretty` and the `-J`
    /// of util-linux.
    fn asks_for_json(&self, is_format_option: bool) -> bool {
        let attached_value = self.word[self.name.len()..].trim_start_matches('=');
        let value = match attached_value {
            "" => self.next_word.to_ascii_lowercase(),
            value => value.to_ascii_lowercase(),
        };
        let name = self.name.to_ascii_lowercase();

        self.word == "-J"
            || (name.contains("json") && !name.starts_with("--no"))
            || value == "json"
            || (is_format_option && value.contains("json"))
    }
}
