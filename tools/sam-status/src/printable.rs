//! Text of other processes for a terminal.

use std::fmt::Display;

/// Returns the text with `?` in place of each control character and each invisible one, so that it can neither act on a
/// terminal nor look like another text.
pub fn printable(text: impl Display) -> String {
    // std has the Unicode tables: it escapes such characters, and a combining mark only at the beginning of a text.
    let is_printable =
        |c: char| matches!(c, ' '..='~') || format!("a{c}").escape_debug().count() == 2;
    text.to_string().replace(|c| !is_printable(c), "?")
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
