//! Parses the values of the `SAM_*` variables and of command-line options.
//!
//! The parsers ignore letter case, surrounding whitespace and one pair of quotes, because
//! `docker --env-file` keeps quotes and a file edited on Windows has carriage returns.

use std::ffi::{OsStr, OsString};
use std::ops::RangeInclusive;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use super::RestartLimit;
use crate::signal::Signal;

/// A value, or a description of the forms that would have been accepted.
pub type Parsed<T> = Result<T, &'static str>;

const MICROSECOND: Duration = Duration::from_micros(1);
const MILLISECOND: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(86_400);
const WEEK: Duration = Duration::from_secs(7 * 86_400);
const YEAR: Duration = Duration::from_secs(365 * 86_400);

/// The times that a setting may have.
pub const TIMES: RangeInclusive<Duration> = MILLISECOND..=DAY;

/// The error of [`time`] for a time of 0.
pub const ZERO_TIME: &str =
    "the time cannot be zero: give a time from 1ms to 24h, such as 500ms, 5s or 1m30s";

/// The real-time priorities, see sched(7).
pub const PRIORITIES: RangeInclusive<i32> = 1..=99;

/// Calls `parse` with `text` in lower case, without surrounding whitespace and quotes.
pub fn parse<T>(
    text: &str,
    expected: &'static str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Parsed<T> {
    let unquoted = String::from_utf8_lossy(unquote(text.trim().as_bytes()));
    parse(&unquoted.trim().to_ascii_lowercase()).ok_or(expected)
}

/// Returns a value of `SAM_NAME` without surrounding whitespace and one pair of quotes.
///
/// Unlike other values, a name keeps its letter case and need not be UTF-8. It may be empty.
pub fn name(value: &[u8]) -> &[u8] {
    unquote(value.trim_ascii()).trim_ascii()
}

/// Returns a word of a command line without the carriage returns at its end, which come from a
/// script or an environment file with CRLF line ends.
pub fn without_carriage_return(word: &OsStr) -> OsString {
    let mut bytes = word.as_bytes();
    while let [rest @ .., b'\r'] = bytes {
        bytes = rest;
    }
    OsStr::from_bytes(bytes).to_owned()
}

fn unquote(value: &[u8]) -> &[u8] {
    match value {
        [b'"', inner @ .., b'"'] | [b'\'', inner @ .., b'\''] => inner,
        _ => value,
    }
}

/// Parses a time from 1 ms to one day, such as `500ms`, `1m30s` or `1min 30sec`.
pub fn time(text: &str) -> Parsed<Duration> {
    const EXPECTED: &str = "expected a time from 1ms to 24h, such as 500ms, 5s or 1m30s";
    const NO_UNIT: &str = "the unit is missing: expected a time such as 500ms, 5s or 1m30s";

    let lacks_unit = parse(text, EXPECTED, |text| with_units(&format!("{text}ms"))).is_ok();
    let is_time = lacks_unit || parse(text, EXPECTED, with_units).is_ok();
    let expected = if is_time && !text.contains(|c| matches!(c, '1'..='9')) {
        ZERO_TIME
    } else if lacks_unit {
        NO_UNIT
    } else {
        EXPECTED
    };
    parse(text, expected, |text| up_to_a_day(with_units(text)?))
}

/// Like [`time`], but also accepts a plain number of milliseconds.
pub fn time_or_ms(text: &str) -> Parsed<Duration> {
    const EXPECTED: &str =
        "expected a time from 1ms to 24h, such as 500ms, 5s or 1m30s, or a number of ms";
    parse(text, EXPECTED, |text| {
        up_to_a_day(with_default_unit(text, MILLISECOND)?)
    })
}

/// Like [`time`], but also accepts 0, with or without a unit.
pub fn time_or_zero(text: &str) -> Parsed<Duration> {
    const EXPECTED: &str =
        "expected a time with a unit from 1ms to 24h, such as 30s or 1m30s, or 0 to turn it off";
    parse(text, EXPECTED, |text| {
        if is_zero(text) {
            Some(Duration::ZERO)
        } else {
            up_to_a_day(with_units(text)?)
        }
    })
}

/// Parses a restart limit, such as `5/60`, `5/1min` or `5/hour`.
pub fn restart_limit(text: &str) -> Parsed<RestartLimit> {
    const EXPECTED: &str = "expected N/TIME, such as 5/60 or 5/1min, \
                            N from 1 to 100000 and TIME in whole seconds from 1s to 8760h";
    parse(text, EXPECTED, |text| {
        let (restarts, window) = text.split_once('/')?;
        let restarts = number(restarts.trim_end())?.try_into().ok()?;
        let window = window.trim_start();

        // The window is either a bare unit, as in `5/hour`, or a time.
        let window = unit(window).or_else(|| with_default_unit(window, SECOND))?;

        Some(RestartLimit { restarts, window }).filter(is_valid_limit)
    })
}

/// Returns `true` if `limit` allows 1 to 100000 restarts, in whole seconds up to a year.
pub fn is_valid_limit(limit: &RestartLimit) -> bool {
    (1..=100_000).contains(&limit.restarts)
        && (SECOND..=YEAR).contains(&limit.window)
        && limit.window.subsec_nanos() == 0
}

/// Parses the shortest and the longest restart delay, such as `100..5000`, `100ms..5s` or `1..5s`.
///
/// A single time stands for both. `0` and `0s` turn the delay off.
pub fn restart_delay(text: &str) -> Parsed<(Duration, Duration)> {
    const EXPECTED: &str =
        "expected TIME or MIN..MAX, such as 500 or 100ms..5s, from 1ms to 24h, or 0 for no delay";
    parse(text, EXPECTED, |text| {
        if is_zero(text) {
            return Some((Duration::ZERO, Duration::ZERO));
        }

        let (min, max) = text.split_once("..").unwrap_or((text, text));
        delay_range(min.trim_end(), max.trim_start())
    })
}

/// Returns `true` for `0`, with or without a unit.
fn is_zero(text: &str) -> bool {
    match text.strip_prefix('0') {
        Some(rest) => rest.is_empty() || unit(rest.trim_start()).is_some(),
        None => false,
    }
}

/// Parses the two sides of `MIN..MAX`, and checks that 1 ms <= MIN <= MAX <= one day.
fn delay_range(min: &str, max: &str) -> Option<(Duration, Duration)> {
    // `1...5s` is a typo, not a range that ends at `.5s`.
    if max.starts_with('.') {
        return None;
    }
    let longest = up_to_a_day(with_default_unit(max, MILLISECOND)?)?;
    let valid_range = MILLISECOND..=longest;

    // `1..5s` means one to five seconds. `100..5s` cannot mean seconds, so it starts at 100 ms.
    let in_unit_of_max = first_term(max).and_then(|term| multiply(min, term.unit));
    let shortest = match in_unit_of_max {
        Some(shortest) if valid_range.contains(&shortest) => whole_milliseconds(shortest),
        _ => with_default_unit(min, MILLISECOND)?,
    };
    valid_range
        .contains(&shortest)
        .then_some((shortest, longest))
}

/// Parses the name or the number of a signal.
pub fn signal(text: &str) -> Parsed<Signal> {
    const EXPECTED: &str =
        "expected a signal by its name or number, such as USR1, SIGRTMIN+3 or 10";
    parse(text, EXPECTED, any_signal)
}

/// Like [`signal`], but also accepts `0` and `none` for no signal.
pub fn signal_or_none(text: &str) -> Parsed<Option<Signal>> {
    const EXPECTED: &str = "expected a signal by its name or number, \
                            such as USR1, SIGRTMIN+3 or 10, or 0 or none for no signal";
    parse(text, EXPECTED, |text| match text {
        "0" | "none" => Some(None),
        _ => any_signal(text).map(Some),
    })
}

/// Parses a Boolean value, such as `1`, `yes` or `off`.
pub fn switch(text: &str) -> Parsed<bool> {
    const EXPECTED: &str = "expected 1, yes, true or on, or 0, no, false or off";
    parse(text, EXPECTED, is_on)
}

/// Like [`switch`], for text that [`parse`] has already normalised.
pub fn is_on(text: &str) -> Option<bool> {
    match text {
        "1" | "yes" | "true" | "on" => Some(true),
        "0" | "no" | "false" | "off" => Some(false),
        _ => None,
    }
}

fn any_signal(text: &str) -> Option<Signal> {
    match number(text) {
        Some(number) => Signal::from_number(i32::try_from(number).ok()?),
        None => Signal::from_name(text),
    }
}

fn up_to_a_day(time: Duration) -> Option<Duration> {
    TIMES.contains(&time).then_some(time)
}

fn whole_milliseconds(time: Duration) -> Duration {
    Duration::from_secs(time.as_secs()) + MILLISECOND * time.subsec_millis()
}

/// Parses a number that consists only of digits. `str::parse` would also accept a sign.
pub(super) fn number(text: &str) -> Option<u64> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        text.parse().ok()
    } else {
        None
    }
}

/// Parses a time with units, or a plain number of `unit`.
fn with_default_unit(text: &str, unit: Duration) -> Option<Duration> {
    match number(text) {
        Some(count) => unit.checked_mul(u32::try_from(count).ok()?),
        None => with_units(text),
    }
}

/// Parses a sum of terms, such as `1min 30s`, and rounds it down to whole milliseconds.
fn with_units(mut text: &str) -> Option<Duration> {
    let mut sum = Duration::ZERO;
    loop {
        let term = first_term(text)?;
        sum = sum.checked_add(multiply(term.decimal, term.unit)?)?;

        if term.rest.is_empty() {
            return Some(whole_milliseconds(sum));
        }
        text = term.rest;
    }
}

/// A number with a unit at the start of a time, and the text that follows it.
struct Term<'a> {
    decimal: &'a str,
    unit: Duration,
    rest: &'a str,
}

/// Splits the first term off a time: `1min 30s` yields `1`, one minute, and the rest `30s`.
fn first_term(text: &str) -> Option<Term<'_>> {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let (decimal, rest) = text.split_at(text.find(|c| !is_numeric(c))?);
    let (unit_name, rest) = rest.split_at(rest.find(is_numeric).unwrap_or(rest.len()));

    Some(Term {
        decimal,
        unit: unit(unit_name.trim())?,
        rest,
    })
}

/// Looks up a unit of systemd.time(7). Months and years are left out: `M` would clash with `m`.
fn unit(name: &str) -> Option<Duration> {
    match name {
        "us" | "usec" | "\u{b5}s" | "\u{3bc}s" => Some(MICROSECOND),
        "ms" | "msec" | "millisecond" | "milliseconds" => Some(MILLISECOND),
        "s" | "sec" | "secs" | "second" | "seconds" => Some(SECOND),
        "m" | "min" | "mins" | "minute" | "minutes" => Some(MINUTE),
        "h" | "hr" | "hrs" | "hour" | "hours" => Some(HOUR),
        "d" | "day" | "days" => Some(DAY),
        "w" | "week" | "weeks" => Some(WEEK),
        _ => None,
    }
}

/// Multiplies a decimal number, such as `2`, `0.5` or `.5`, by a unit.
fn multiply(decimal: &str, unit: Duration) -> Option<Duration> {
    let (whole, fraction) = match decimal.split_once('.') {
        Some(("", fraction)) => ("0", fraction),
        Some(parts) => parts,
        None => (decimal, "0"),
    };
    let divisor = 10_u64.checked_pow(u32::try_from(fraction.len()).ok()?)?;

    // Neither product can overflow: a week has fewer than 2^40 microseconds.
    let whole_us = u128::from(number(whole)?) * unit.as_micros();
    let fraction_us = u128::from(number(fraction)?) * unit.as_micros() / u128::from(divisor);
    let total_us = u64::try_from(whole_us + fraction_us).ok()?;
    Some(Duration::from_micros(total_us))
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    const DAY_MS: u64 = DAY.as_millis() as u64;

    /// Values that no parser accepts.
    const NEVER_VALID: [&str; 10] = [
        "", " ", "\"", "\"\"", "-1", "+1", "0x10", "\u{661}", "1e3", ".",
    ];

    /// Asserts that `parser` rejects each of `texts`, and everything in [`NEVER_VALID`].
    #[track_caller]
    fn assert_rejects<T: std::fmt::Debug>(parser: fn(&str) -> Parsed<T>, texts: &[&str]) {
        for text in texts.iter().chain(&NEVER_VALID) {
            let result = parser(text);
            assert!(result.is_err(), "{text:?} was parsed as {result:?}");
        }
    }

    #[test]
    fn time_is_a_sum_of_numbers_with_units() {
        for (text, expected_ms) in [
            ("1ms", 1),
            ("500ms", 500),
            ("5s", 5000),
            ("0.5s", 500),
            ("1.25m", 75_000),
            ("1m", 60_000),
            ("2min", 120_000),
            ("1m30s", 90_000),
            ("1h1m1s1ms", 3_661_001),
            ("24h", 86_400_000),
            ("1d", 86_400_000),
            ("10 s", 10_000),
            ("10sec", 10_000),
            ("1min 30s", 90_000),
            ("2 Hours 1 minute", 7_260_000),
            ("250msec", 250),
            (".5s", 500),
            ("1500us", 1), // rounded down
            ("500000\u{b5}s", 500),
        ] {
            assert_eq!(time(text), Ok(ms(expected_ms)), "{text}");
            assert_eq!(time_or_ms(text), Ok(ms(expected_ms)), "{text}");
        }
    }

    #[test]
    fn error_says_whether_the_unit_is_missing() {
        for (text, lacks_unit) in [
            ("10", true),
            ("0.5", true),
            ("1m30", true),
            ("'10'\r", true),
            ("10x", false),
            ("2d", false),
            ("", false),
        ] {
            let error = time(text).unwrap_err();
            assert_eq!(error.contains("unit is missing"), lacks_unit, "{text:?}");
        }
    }

    #[test]
    fn error_for_zero_does_not_ask_for_a_unit() {
        for text in ["0", "00", "0.0", "0s", "0 min", "'0'\r"] {
            let error = time(text).unwrap_err();
            assert!(error.starts_with("the time cannot be zero"), "{text:?}");
        }
        for text in ["", "s", "0x", "0.0001", "500us"] {
            assert!(!time(text).unwrap_err().contains("zero"), "{text:?}");
        }
    }

    #[test]
    fn only_time_or_ms_accepts_a_plain_number() {
        assert_eq!(time_or_ms("250"), Ok(ms(250)));
        assert_eq!(time_or_ms("007"), Ok(ms(7)));
        assert!(time("250").is_err());

        // A plain number must be whole, and from 1 to 86400000, which is one day.
        assert_rejects(
            time_or_ms,
            &["0", "1.5", "86400001", "99999999999999999999999"],
        );
    }

    #[test]
    fn time_that_is_malformed_or_out_of_range_is_rejected() {
        let malformed = [
            "s", "1 2s", "1 m s", "1m30", "1.2.3s", ".s", "5.s", "1s,1ms", "1..2",
        ];
        let too_short = ["0s", "0.0001s", "999us", "0.00000000000000000000001s"];
        let too_long = ["2d", "1w", "24h1ms", "18446744073709551615h"];

        for parser in [time, time_or_ms] {
            assert_rejects(parser, &malformed);
            assert_rejects(parser, &too_short);
            assert_rejects(parser, &too_long);
        }
    }

    #[test]
    fn restart_limit_is_a_number_and_a_time_in_seconds() {
        for (text, restarts, seconds) in [
            ("5/60", 5, 60),
            ("5/1min", 5, 60),
            ("5/min", 5, 60),
            ("5/H", 5, 3600),
            ("5/hour", 5, 3600),
            ("5 / 60", 5, 60),
            ("5/10 minutes", 5, 600),
            ("100/day", 100, 86_400),
            ("5/0.5m", 5, 30),
            ("007/08", 7, 8),
            // The largest count, and the longest window: 365 days, in seconds and in hours.
            ("100000/31536000", 100_000, 31_536_000),
            ("1/8760h", 1, 31_536_000),
        ] {
            let window = Duration::from_secs(seconds);
            assert_eq!(
                restart_limit(text),
                Ok(RestartLimit { restarts, window }),
                "{text}"
            );
        }
    }

    #[test]
    fn restart_limit_that_is_malformed_or_out_of_range_is_rejected() {
        let incomplete = ["0", "1", "5", "5/", "/60", "/"];
        let signed = ["-5/60", "5/-60", "+5/60"];
        let malformed = ["5/60x", "5/6 0", "5/60/1", "5,60", "5s/60"];
        let not_whole_seconds = ["5/ms", "5/500ms", "5/1500ms"];
        let out_of_range = ["0/60", "5/0", "100001/60", "5/31536001"];
        let overflowing = ["18446744073709551617/1", "1/18446744073709551617"];

        assert_rejects(restart_limit, &incomplete);
        assert_rejects(restart_limit, &signed);
        assert_rejects(restart_limit, &malformed);
        assert_rejects(restart_limit, &not_whole_seconds);
        assert_rejects(restart_limit, &out_of_range);
        assert_rejects(restart_limit, &overflowing);
    }

    #[test]
    fn restart_delay_is_a_time_or_a_range_or_none() {
        for (text, first_ms, last_ms) in [
            ("0", 0, 0),
            ("250", 250, 250),
            ("1..1", 1, 1),
            ("100..30000", 100, 30_000),
            ("100ms..5s", 100, 5000),
            ("100..5s", 100, 5000), // 100 s would exceed the maximum, so these are ms
            ("0s", 0, 0),
            ("0 ms", 0, 0),
            // Where it fits, a minimum without a unit takes the first unit of the maximum.
            ("1..5s", 1000, 5000),
            ("2..10min", 120_000, 600_000),
            ("0.5..2s", 500, 2000),
            ("1..1m30s", 60_000, 90_000),
            ("10..500ms", 10, 500),
            ("1s..5000", 1000, 5000),
            ("1 s .. 5 s", 1000, 5000),
            ("10 .. 20", 10, 20),
            ("1m", 60_000, 60_000),
            ("0.5s..1.5s", 500, 1500),
        ] {
            let expected = (ms(first_ms), ms(last_ms));
            assert_eq!(restart_delay(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn restart_delay_that_is_malformed_or_out_of_range_is_rejected() {
        let incomplete = ["10..", "..10", ".."];
        let malformed = ["10...20", "10..20..30", "10-20", "1...5s", "0x", "1..-2"];
        let reversed = ["10..9", "5s..100", "7.5..5s"];
        let too_short = ["00", "0..10", "0..5s", "0.0001s"];
        let too_long = ["86400001", "1..86400001", "1..18446744073709551617"];

        assert_rejects(restart_delay, &incomplete);
        assert_rejects(restart_delay, &malformed);
        assert_rejects(restart_delay, &reversed);
        assert_rejects(restart_delay, &too_short);
        assert_rejects(restart_delay, &too_long);
    }

    #[test]
    fn signal_has_a_name_or_a_number() {
        for (text, number) in [
            ("USR1", 10),
            ("SIGUSR1", 10),
            ("usr1", 10),
            ("10", 10),
            ("64", 64),
            ("sigrtmin+3", 37), // SIGRTMIN is 34
            ("RTMIN+3", 37),
        ] {
            let expected = Signal::from_number(number).unwrap();
            assert_eq!(signal(text), Ok(expected), "{text}");
            assert_eq!(signal_or_none(text), Ok(Some(expected)), "{text}");
        }
    }

    #[test]
    fn unknown_signal_name_or_number_is_rejected() {
        let invalid = [
            "00",
            "SIG",
            "SIG10",
            "SIGSIGTERM",
            "TERM,INT",
            "65",
            "KILLED",
            "4294967297", // 1 if it were truncated to 32 bits
        ];
        assert_rejects(signal, &invalid);
        assert_rejects(signal_or_none, &invalid);
    }

    #[test]
    fn only_signal_or_none_accepts_no_signal() {
        assert_eq!(signal_or_none("0"), Ok(None));
        assert_eq!(signal_or_none("None"), Ok(None));
        assert_rejects(signal, &["0", "none"]);
    }

    #[test]
    fn switch_is_on_or_off() {
        for (on, off) in [("1", "0"), ("yes", "no"), ("True", "False"), ("ON", "OFF")] {
            assert_eq!(switch(on), Ok(true), "{on}");
            assert_eq!(switch(off), Ok(false), "{off}");
        }
        assert_rejects(switch, &["2", "01", "y", "ja", "ready", "1,0"]);
    }

    #[test]
    fn whitespace_and_one_pair_of_quotes_are_ignored() {
        for text in [
            "5/1MIN",
            " 5/1min\t",
            "5/1min\r",
            "\"5/1min\"",
            "'5/1min'\r\n",
            " \" 5/1Min \" ",
        ] {
            assert_eq!(
                restart_limit(text),
                Ok(RestartLimit {
                    restarts: 5,
                    window: MINUTE
                }),
                "{text:?}"
            );
        }
    }

    #[test]
    fn quotes_that_are_unpaired_doubled_or_inside_the_value_are_rejected() {
        for text in [
            "\"5/1min",
            "5/1min'",
            "\"5/1min'",
            "\"\"5/1min\"\"",
            "5\"/1min\"",
        ] {
            assert!(restart_limit(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn name_loses_quotes_and_whitespace_but_nothing_else() {
        for value in [
            "Web 1",
            "\"Web 1\"",
            "'Web 1'\r",
            "Web 1\r",
            " \" Web 1 \"\t",
        ] {
            assert_eq!(name(value.as_bytes()), b"Web 1", "{value:?}");
        }

        // Nothing is left of these.
        for value in ["", " ", "\r", "\"\"", "' '"] {
            assert_eq!(name(value.as_bytes()), b"", "{value:?}");
        }

        // Invalid UTF-8 and unpaired quotes are kept.
        for value in [&b"caf\xe9"[..], b"\"", b"\"web", b"\"web'", b"it's"] {
            assert_eq!(name(value), value);
        }
    }

    proptest! {
        // A fixed seed gives the same inputs in each run.
        #![proptest_config(ProptestConfig {
            cases: if cfg!(miri) { 5 } else { 200 },
            failure_persistence: None,
            rng_seed: RngSeed::Fixed(7),
            ..ProptestConfig::default()
        })]

        #[test]
        fn plain_numbers_have_the_units_of_the_variables(
            restarts in 1..=100_000_usize,
            seconds in 1..=YEAR.as_secs(),
            first in 1..=DAY_MS,
            spread in 0..=DAY_MS,
        ) {
            // The window of a restart limit is in seconds.
            let limit = RestartLimit { restarts, window: Duration::from_secs(seconds) };
            prop_assert_eq!(restart_limit(&format!("{restarts}/{seconds}")), Ok(limit));

            // All other times are in milliseconds.
            let last = (first + spread).min(DAY_MS);
            prop_assert_eq!(restart_delay(&format!("{first}..{last}")), Ok((ms(first), ms(last))));

            prop_assert_eq!(time_or_ms(&first.to_string()), Ok(ms(first)));
        }

        #[test]
        fn time_means_the_same_in_each_form(total_ms in 1..=DAY_MS) {
            let hours = total_ms / 3_600_000;
            let minutes = total_ms / 60_000 % 60;
            let seconds = total_ms / 1000 % 60;
            let millis = total_ms % 1000;

            for form in [
                format!("{total_ms}ms"),
                format!("{}.{millis:03}s", total_ms / 1000),
                format!("{hours}h{minutes}min{seconds}s{millis}ms"),
                format!("{hours} hours {minutes} minutes {seconds}sec {millis}000us"),
                format!("\"{hours}H{minutes}M{seconds}.{millis:03}S\"\r"),
            ] {
                prop_assert_eq!(time(&form), Ok(ms(total_ms)), "{}", form);
            }
        }
    }
}
