//! Explains the mistakes that come with typing a command line, or with pasting it from a web page.
//!
//! A name or a command may contain any character, so the tools ask for a tip only after a call has
//! failed.

use std::ffi::OsStr;

use crate::printable::{escape, quote};
use crate::settings::values::signal;

const EMPTY_WORD: &str = "an empty word is taken for the program: check the variable that it comes \
                          from. For a list of options, write $OPTS instead of \"$OPTS\"";

const BLANK_WORD: &str = "a blank word is taken for the program: remove the whitespace after the \
                          backslash that continues the line";

/// What a tool expects on its command line.
#[derive(Debug, Default)]
pub struct Syntax {
    /// The long options, such as `--name`, that get a tip if they are written with one dash.
    pub long_options: Vec<String>,
    /// The spellings of the options that take a value, such as `--interval` and `-i`.
    pub value_options: Vec<String>,
    /// Those of them whose value is a signal.
    pub signal_options: Vec<String>,
    /// `true` if the words after the first operand are the arguments of a program.
    pub runs_program: bool,
}

impl Syntax {
    /// Returns a tip about the first mistake in `arguments`, which follow the name of the tool.
    /// `refused` is the word, or the part of a word, that the error is about.
    pub fn tip(&self, arguments: &[impl AsRef<OsStr>], refused: Option<&str>) -> Option<String> {
        let words: Vec<String> = arguments
            .iter()
            .map(|word| word.as_ref().to_string_lossy().into_owned())
            .collect();
        let refused = refused.filter(|text| !text.is_empty());
        let typographic_value = refused.filter(|text| is_typographic_value(text));

        let mut open_option = None;
        let mut follows_separator = false;
        let mut unclosed_kinds = Vec::new();
        for (index, word) in words.iter().enumerate() {
            let mistake = match open_option {
                Some(option) => self.signal_with_dash(option, word),
                None => self.mistake_outside_value(word, follows_separator),
            };
            let tip = split_quotation(&words[index..], &mut unclosed_kinds)
                .and_then(|quotation| typography(&quotation))
                .or(mistake);
            if tip.is_some() {
                return tip;
            }
            if typographic_value.is_some_and(|text| has_value(word, text)) {
                return typography(word);
            }

            // What follows a program or an unknown option may be anything.
            let is_program = self.runs_program && !word.starts_with('-');
            let is_unknown_option =
                word.starts_with('-') && refused.is_some_and(|text| word.starts_with(text));
            if open_option.is_none() && (is_program || is_unknown_option) {
                return None;
            }

            let word = word.trim_end_matches('\r');
            follows_separator |= open_option.is_none() && word == "--";
            let takes_value = self.value_options.iter().any(|option| option == word);
            open_option = (takes_value && open_option.is_none()).then_some(word);
        }
        None
    }

    /// Returns a tip about a word that is an option or an operand, unless it can be meant as it is.
    /// `follows_separator` is `true` after `--`.
    fn mistake_outside_value(&self, word: &str, follows_separator: bool) -> Option<String> {
        if word.is_empty() {
            return Some(EMPTY_WORD.to_owned());
        }
        if word.trim().is_empty() {
            return Some(BLANK_WORD.to_owned());
        }
        if word.starts_with(' ') {
            return Some(format!(
                "{} begins with a space and is taken for the program: write {}, without a \
                 backslash before it",
                quote(word),
                escape(word.trim())
            ));
        }

        let (name, value) = word.split_once('=').unwrap_or((word, ""));
        let is_misspelt_option = name.starts_with("--") && name.contains(is_typographic_dash);
        if is_misspelt_option
            || word
                .trim_start_matches('-')
                .starts_with(is_typographic_dash)
        {
            return typography(word);
        }

        // The error does not show this mistake, because `-name web` is valid: it means `-n ame`,
        // and runs `web`.
        let typed = name.trim_end_matches('\r');
        if !follows_separator && self.long_options.contains(&format!("-{typed}")) {
            return Some(format!("{typed} needs two dashes: write -{typed}"));
        }
        self.signal_with_dash(name, value)
    }

    /// Returns a tip if the value of `option` is a signal as kill(1) takes it, such as `-QUIT`.
    fn signal_with_dash(&self, option: &str, value: &str) -> Option<String> {
        let name = value.strip_prefix(is_dash)?.trim_start_matches(is_dash);
        let takes_signal = self.signal_options.iter().any(|known| known == option);

        (takes_signal && signal(name).is_ok()).then(|| {
            let name = name.trim();
            format!("a signal is given without the dash of kill(1): write {option} {name}")
        })
    }
}

/// Returns `true` if straight quotes and hyphens may repair `value`. They cannot repair a range such
/// as `1s–5s`, whose error already shows the right form.
fn is_typographic_value(value: &str) -> bool {
    let is_range = value.starts_with(|character: char| character.is_ascii_digit());
    value.contains(is_typographic_quote) || (value.contains(is_typographic_dash) && !is_range)
}

/// Returns `true` if `value` is `word`, is attached to the option in `word`, or is an item of the
/// list there.
fn has_value(word: &str, value: &str) -> bool {
    let attached = match word.strip_prefix("--") {
        Some(long_option) => long_option.split_once('=').map(|(_, attached)| attached),
        None => word.strip_prefix('-').and_then(|short| short.get(1..)),
    };

    let text = attached.unwrap_or(word);
    text.trim() == value.trim() || text.split(',').any(|item| item == value)
}

/// Returns the text of a quotation that the first of `words` opens and a later one closes. A shell
/// splits it, because it knows only straight quotes.
///
/// `unclosed_kinds` collects the kinds of quotes that no later word closes, so that the command
/// line is searched only once for each.
fn split_quotation(words: &[String], unclosed_kinds: &mut Vec<char>) -> Option<String> {
    let (first, later) = words.split_first()?;
    let value = match first.split_once('=') {
        Some((option, value)) if option.starts_with("--") => value,
        _ => first,
    };

    let mut characters = value.chars();
    let kind = straight_quote(characters.next()?)?;
    let closes = |character| straight_quote(character) == Some(kind);
    if unclosed_kinds.contains(&kind) || characters.any(closes) {
        return None;
    }

    let last = later
        .iter()
        .position(|word| word.trim_end().ends_with(closes));
    let Some(last) = last else {
        unclosed_kinds.push(kind);
        return None;
    };
    Some(format!("{first} {}", later[..=last].join(" ")))
}

/// Returns a tip if `text` has typographic quotes or dashes.
fn typography(text: &str) -> Option<String> {
    let cause = if text.contains(is_typographic_quote) {
        "typographic quotes, which are not quotes to a shell"
    } else if text.contains(is_typographic_dash) {
        "a typographic dash where ASCII hyphens belong"
    } else {
        return None;
    };

    let text = text.trim();
    let plain = plain_spelling(text);
    let has_open_quote = ['"', '\'']
        .iter()
        .any(|&kind| plain.matches(kind).count() % 2 == 1);
    let remedy = if has_open_quote {
        "use ASCII characters instead".to_owned()
    } else {
        format!("write {plain}")
    };
    Some(escape(&format!("{text} has {cause}: {remedy}")))
}

/// Returns `text` with straight quotes and hyphens.
fn plain_spelling(text: &str) -> String {
    let rest = text.trim_start_matches(is_dash);

    // A word processor makes one dash of one hyphen, and also of two.
    let mut letters = rest.chars().map(|character| character.is_alphabetic());
    let hyphens = match (letters.next(), letters.next()) {
        _ if rest == text => "",
        (None, _) | (Some(true), Some(true)) => "--",
        _ => "-",
    };

    let plain = rest.chars().map(|character| match character {
        dash if is_dash(dash) => '-',
        other => straight_quote(other).unwrap_or(other),
    });
    hyphens.chars().chain(plain).collect()
}

/// Returns the straight quote that a typographic one stands for. After a digit, some web pages have
/// a prime instead.
fn straight_quote(character: char) -> Option<char> {
    match character {
        '“' | '”' | '„' | '‟' | '«' | '»' | '″' => Some('"'),
        '‘' | '’' | '‚' | '‛' | '‹' | '›' | '′' => Some('\''),
        _ => None,
    }
}

/// Returns `true` for Unicode's hyphens, for its dashes such as the en and the em dash, and for the
/// minus sign.
fn is_typographic_dash(character: char) -> bool {
    matches!(character, '\u{2010}'..='\u{2015}' | '\u{2212}')
}

fn is_dash(character: char) -> bool {
    character == '-' || is_typographic_dash(character)
}

fn is_typographic_quote(character: char) -> bool {
    straight_quote(character).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the tip for a tool like sam-run. The words of `line` are separated by commas.
    fn tip(line: &str, refused: Option<&str>) -> Option<String> {
        let syntax = Syntax {
            long_options: vec!["--name".to_owned()],
            value_options: ["--name", "--check", "-i", "--stop-signal"]
                .map(String::from)
                .into(),
            signal_options: vec!["--stop-signal".to_owned()],
            runs_program: true,
        };
        syntax.tip(&line.split(',').collect::<Vec<_>>(), refused)
    }

    #[track_caller]
    fn assert_tip(line: &str, refused: Option<&str>, cause: &str, spelling: &str) {
        let tip = tip(line, refused).unwrap_or_default();

        assert!(tip.contains(cause), "{line}: {tip}");
        assert!(tip.ends_with(&format!("write {spelling}")), "{line}: {tip}");
    }

    #[test]
    fn long_option_needs_two_dashes_only_where_an_option_can_be() {
        for line in ["-name,web", "-name=web", "-name\r", "--check,--,-name"] {
            assert_tip(line, None, "two dashes", "--name");
        }
        for line in ["--,-name", "--check,-name", "find,-name"] {
            assert_eq!(tip(line, None), None, "{line}");
        }
    }

    #[test]
    fn signal_loses_its_dash() {
        for (line, name) in [
            ("--stop-signal,-QUIT", "QUIT"),
            ("--stop-signal=-15", "15"),
            ("--name,web-1,--stop-signal,-15", "15"),
            ("--stop-signal\r,–sigint\r", "sigint"),
        ] {
            assert_tip(
                line,
                Some("-1"),
                "kill(1)",
                &format!("--stop-signal {name}"),
            );
        }
    }

    #[test]
    fn typographic_dash_stands_for_one_or_two_hyphens() {
        for (word, plain) in [
            ("–interval", "--interval"),
            ("—interval=5s", "--interval=5s"),
            ("-–ready", "--ready"),
            ("––ready", "--ready"),
            ("--check‑every", "--check-every"),
            ("−i", "-i"),
            ("–i5s", "-i5s"),
            ("—", "--"),
        ] {
            assert_tip(&format!("--ready,{word},x"), None, "dash", plain);
        }
    }

    #[test]
    fn refused_value_gets_its_plain_spelling() {
        assert_tip("-i,“5s”,x", Some("“5s”"), "quotes", "\"5s\"");
        assert_tip(
            "--restart=on–failure",
            Some("on–failure"),
            "dash",
            "--restart=on-failure",
        );
    }

    #[test]
    fn earlier_value_that_contains_the_refused_one_is_not_blamed() {
        assert_tip(
            "--check,echo “5s”,-i“5s”",
            Some("“5s”"),
            "quotes",
            "-i\"5s\"",
        );
    }

    #[test]
    fn tip_recommends_no_unbalanced_quote() {
        let tip = tip("./Ann’s", Some("./Ann’s")).unwrap();

        assert!(!tip.contains('\''), "{tip}");
    }

    #[test]
    fn quotation_that_the_shell_has_split_is_shown_as_a_whole() {
        for (line, refused, plain) in [
            ("--check,“test,-e,x”,--,y", "-e", "\"test -e x\""),
            ("--check,‘cli,6379,“a”,b’", "6379", "'cli 6379 \"a\" b'"),
            ("--name=„web,1″,--,y", "1″", "--name=\"web 1\""),
        ] {
            assert_tip(line, Some(refused), "quotes", plain);
        }
    }

    #[test]
    fn empty_or_blank_program_is_explained() {
        assert_eq!(tip("-i,5s,,--ready", Some("")).unwrap(), EMPTY_WORD);
        for blank in [" ", "\r", "\u{a0}"] {
            assert_eq!(tip(&format!("{blank},--ready"), None).unwrap(), BLANK_WORD);
        }
        assert!(tip(" --ready,x", None).unwrap().contains("write --ready,"));
        assert!(tip("--, ./x", None).unwrap().contains("write ./x,"));
    }

    #[test]
    fn words_that_may_be_meant_as_they_are_get_no_tip() {
        for (line, refused) in [
            // The values of other options.
            ("--name,“5”,--check,echo –n,-i,5,x", "5"),
            ("--name,–a,--name=–b,--name,,--name,-QUIT,-i,5", "5"),
            // A program, and its arguments.
            ("--ready,--,a–b,,–c,“d,e”,--stop-signal,-QUIT", ""),
            ("“a”", ""),
            // A hyphen would be refused too.
            ("--restart-delay=1s–5s", "1s–5s"),
            // It is not known whether this option would take a value.
            ("--nmae,,x", "--nmae"),
            // The signal is missing.
            ("--stop-signal,--ready", ""),
        ] {
            assert_eq!(tip(line, Some(refused)), None, "{line}");
        }
    }

    #[test]
    fn tip_cannot_control_a_terminal() {
        let tip = tip("–a\x1b[2J", None).unwrap();

        assert!(!tip.contains('\x1b'), "{tip}");
    }
}
