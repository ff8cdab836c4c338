//! Warnings about times without a unit. A plain number is in milliseconds here, but in seconds in
//! systemd's settings, such as `TimeoutStartSec=30`.

use std::ops::Range;

use super::values;

/// The variables that limit a wait, for which less than a second is rarely meant.
const TIMEOUTS: [&str; 3] = ["SAM_START_TIMEOUT", "SAM_HANG_GRACE", "SAM_CORE_GRACE"];

/// The plain numbers that were probably meant as seconds.
const AMBIGUOUS: Range<u64> = 1..1000;

/// Returns a warning for each timeout variable that was probably meant in seconds. `environment`
/// returns the value of a variable.
pub fn warnings(environment: impl Fn(&str) -> Option<Vec<u8>>) -> Vec<String> {
    let about = |name| {
        let number = plain_number(&environment(name)?)?;
        AMBIGUOUS
            .contains(&number)
            .then(|| warning(name, &number.to_string(), &format!("{number}ms")))
    };
    TIMEOUTS.into_iter().filter_map(about).collect()
}

/// Returns the warning that `value`, given for the variable or option `name`, stands for `meaning`.
pub fn warning(name: &str, value: &str, meaning: &str) -> String {
    format!(
        "{name} {value} means {meaning}, because a plain number is in milliseconds: add a unit, \
         such as ms or s"
    )
}

fn plain_number(value: &[u8]) -> Option<u64> {
    let text = String::from_utf8_lossy(value);
    values::parse(&text, "expected a number", values::number).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings_about(variable: &str, value: &str) -> Vec<String> {
        warnings(|name| (name == variable).then(|| value.into()))
    }

    #[test]
    fn small_plain_number_is_explained_in_every_accepted_form() {
        for variable in ["SAM_START_TIMEOUT", "SAM_HANG_GRACE", "SAM_CORE_GRACE"] {
            for (value, number) in [("1", 1), ("999", 999), ("030", 30), (" \"30\"\r", 30)] {
                let [warning] = warnings_about(variable, value).try_into().unwrap();

                let beginning = format!("{variable} {number} means {number}ms, ");
                assert!(warning.starts_with(&beginning), "{warning}");
                assert!(warning.contains("add a unit"), "{warning}");
            }
        }
    }

    #[test]
    fn number_with_a_sign_is_not_a_plain_number() {
        assert_eq!(warnings_about("SAM_START_TIMEOUT", "+30"), [""; 0]);
    }

    #[test]
    fn unambiguous_time_gets_no_warning() {
        for value in ["0", "off", "1000", "30000", "30s", "30ms", "30 sec"] {
            assert_eq!(warnings_about("SAM_START_TIMEOUT", value), [""; 0]);
        }
        assert_eq!(warnings_about("SAM_RESTART_DELAY", "100"), [""; 0]);
    }
}
