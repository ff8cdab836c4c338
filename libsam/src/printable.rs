//! Makes text from other processes safe to print.

use std::fmt::Display;

/// Replaces control characters and invisible characters with `?`, so that the text can neither
/// control a terminal nor pass for a different text.
pub fn printable(text: impl Display) -> String {
    text.to_string().replace(|c| !is_printable(c), "?")
}

/// Escapes control characters and invisible characters, such as those that change the direction of
/// text, so that `text` can neither control a terminal nor pass for a different text.
pub fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if is_printable(character) {
            escaped.push(character);
        } else {
            escaped.extend(character.escape_default());
        }
    }
    escaped
}

/// Returns `false` for control characters and invisible characters, such as those that change the
/// direction of text.
pub fn is_printable(c: char) -> bool {
    // `escape_debug` knows the Unicode tables, and leaves a printable character as it is. It also
    // escapes a combining mark at the start of a string, so a letter is put first. Both characters
    // are unchanged if the result has a length of two.
    matches!(c, ' '..='~') || format!("a{c}").escape_debug().count() == 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_and_invisible_characters_are_replaced() {
        for (text, shown) in [
            // Control characters.
            ("a\x1b[2Jb\nc\u{85}", "a?[2Jb?c?"),
            // A zero-width space.
            ("ht\u{200b}tpd", "ht?tpd"),
            // Changes of the text direction.
            ("\u{202e}dptth\u{2066}", "?dptth?"),
            // Line and paragraph separators, a soft hyphen, a byte order mark and a tag.
            ("a\u{2028}b\u{2029}c\u{ad}\u{feff}\u{e0041}", "a?b?c???"),
            // Visible characters outside ASCII stay, including a combining accent.
            (
                "fourteen-bytesä 程序 e\u{301} 🙂",
                "fourteen-bytesä 程序 e\u{301} 🙂",
            ),
        ] {
            assert_eq!(printable(text), shown);
        }
    }

    #[test]
    fn control_and_invisible_characters_are_escaped() {
        assert_eq!(escape("a\n\x1b[2J"), r"a\n\u{1b}[2J");
        assert_eq!(
            escape("\u{202e}a'\u{2066}\u{200f}\u{61c}\u{2028}\u{200b}"),
            r"\u{202e}a'\u{2066}\u{200f}\u{61c}\u{2028}\u{200b}"
        );
    }

    #[test]
    fn visible_characters_are_kept() {
        let text = "can't \"open\" C:\\ \u{e4} e\u{301} \u{5d0}\u{5d1} \u{7a0b}";
        assert_eq!(escape(text), text);
    }
}
