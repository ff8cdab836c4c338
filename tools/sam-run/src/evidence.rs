//! What the agent knows about an unhealthy program, for the supervisor's diagnosis.

use std::fmt;

/// The most bytes that are quoted of a text that the program or its check has written.
const MAX_QUOTED_BYTES: usize = 120;

#[derive(Debug, Default)]
pub struct Evidence {
    /// What happened to the latest check and its explanation, unless it passed.
    pub failed_check: Option<(String, String)>,
    /// The value of the program's last `STATUS=`.
    pub status: Option<String>,
}

impl fmt::Display for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        match &self.failed_check {
            Some((summary, explanation)) if explanation.is_empty() => {
                parts.push(format!("the check {summary}"))
            }
            Some((summary, explanation)) => {
                parts.push(format!("the check {summary}: {}", quote(explanation)))
            }
            None => {}
        }
        if let Some(status) = self.status.as_deref().filter(|status| !status.is_empty()) {
            parts.push(format!("last status: {}", quote(status)));
        }
        f.write_str(&parts.join("; "))
    }
}

/// Returns `text` in quotes, escaped, and cut short after the escaping.
fn quote(text: &str) -> String {
    let mut quoted = String::new();
    for character in text.chars() {
        if quoted.len() >= MAX_QUOTED_BYTES {
            quoted += "...";
            break;
        }
        match character {
            '\'' => quoted.push(character),
            _ => quoted.extend(character.escape_debug()),
        }
    }
    format!("\"{quoted}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untrusted_text_is_quoted_escaped_and_bounded() {
        assert_eq!(Evidence::default().to_string(), "");

        let failed_check = Some(("exited 1".to_owned(), "can't \"open\"\x1b".to_owned()));
        let text = Evidence {
            failed_check,
            status: Some("\x1b".repeat(4000)),
        }
        .to_string();
        assert!(
            text.starts_with(r#"the check exited 1: "can't \"open\"\u{1b}"; last status: "\u{1b}"#),
            "{text}"
        );
        assert!(text.len() < 200 && text.ends_with("...\""), "{text}");
    }
}
