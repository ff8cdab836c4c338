//! Makes text from other processes safe to print.

use std::fmt::Display;

/// Replaces control characters and invisible characters with `?`, so that the text can neither
/// control a terminal nor pass for a different text.
pub fn printable(text: impl Display) -> String {
    text.to_string().replace(|c| !is_printable(c), "?")
}

fn is_printable(c: char) -> bool {
    // `escape_debug` knows the Unicode tables. It also escapes a combining mark at the start of a
    // string, hence the leading letter.
    matches!(c, ' '..='~') || format!("a{c}").escape_debug().count() == 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_and_invisible_characters_are_replaced() {
        for (text, shown) in [
            ("a\x1b[2Jb\nc\u{85}", "a?[2Jb?c?"),
            ("ht\u{200b}tpd", "ht?tpd"),
            ("\u{202e}dptth\u{2066}", "?dptth?"),
            ("a\u{2028}b\u{2029}c\u{ad}\u{feff}\u{e0041}", "a?b?c???"),
            (
                "fourteen-bytesä 程序 e\u{301} 🙂",
                "fourteen-bytesä 程序 e\u{301} 🙂",
            ),
        ] {
            assert_eq!(printable(text), shown);
        }
    }
}
