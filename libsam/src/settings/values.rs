//! The values of the variables SAM_... and of the options of sam-run, in the forms in which people type them.
//!
//! Letter case does not matter, nor do blanks and one pair of quotes around a value: `docker --env-file` keeps the quotes
//! of the file, and a file from Windows has a carriage return at the end of each line.

use std::time::Duration;

use crate::signal::Signal;

/// A value, or the forms that were expected.
pub type Parsed<T> = Result<T, &'static str>;

const SECOND_MS: u64 = 1000;
const DAY: Duration = Duration::from_secs(86_400);
const YEAR: Duration = Duration::from_secs(365 * 86_400);

/// Parses a text by `parse`, which gets it in lower case and without what does not matter.
pub fn parse<T>(
    text: &str,
    expected: &'static str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Parsed<T> {
    let text = text.trim();
    let quoted = ['"', '\'']
        .iter()
        .find_map(|&quote| text.strip_prefix(quote)?.strip_suffix(quote));
    parse(&quoted.unwrap_or(text).trim().to_ascii_lowercase()).ok_or(expected)
}

/// Parses a time from 1 ms to a day, such as `500ms` or `1m30s`.
pub fn time(text: &str) -> Parsed<Duration> {
    parse(
        text,
        "expected a time from 1ms to 24h, such as 500ms, 5s or 1m30s",
        |text| up_to_a_day(with_units(text)?),
    )
}

/// Parses a time as [`time`] does, and a plain number as milliseconds.
pub fn time_or_ms(text: &str) -> Parsed<Duration> {
    parse(
        text,
        "expected a time from 1ms to 24h, such as 500ms, 5s or 1m30s, or a number of ms",
        |text| up_to_a_day(with_default_unit(text, 1)?),
    )
}

/// Parses a limit on restarts, such as `5/60` or `5/1min`: their number, and the time for which it holds.
pub fn restart_limit(text: &str) -> Parsed<(usize, Duration)> {
    const EXPECTED: &str = "expected N/TIME, such as 5/60 or 5/1min, N from 1 to 100000 and TIME in whole seconds up to 8760h";
    parse(text, EXPECTED, |text| {
        let (restarts, window) = text.split_once('/')?;
        let restarts = number(restarts).filter(|restarts| (1..=100_000).contains(restarts))?;
        let window = with_default_unit(window, SECOND_MS)
            .or_else(|| unit_ms(window).map(Duration::from_millis))?;
        let is_valid = !window.is_zero() && window <= YEAR && window.subsec_nanos() == 0;
        is_valid.then_some((restarts as usize, window))
    })
}

/// Parses the shortest and the longest delay of restarts, such as `100..5000`, `100ms..5s`, or `1s` for both. Both are zero
/// for `0`.
pub fn restart_delay(text: &str) -> Parsed<(Duration, Duration)> {
    const EXPECTED: &str =
        "expected TIME or MIN..MAX, such as 500 or 100ms..5s, from 1ms to 24h, or 0 for no delay";
    parse(text, EXPECTED, |text| {
        if text == "0" {
            return Some((Duration::ZERO, Duration::ZERO));
        }
        let (first, last) = text.split_once("..").unwrap_or((text, text));
        let first = up_to_a_day(with_default_unit(first, 1)?)?;
        let last = up_to_a_day(with_default_unit(last, 1)?)?;
        (first <= last).then_some((first, last))
    })
}

/// Parses the name or the number of a signal.
pub fn signal(text: &str) -> Parsed<Signal> {
    parse(
        text,
        "expected a signal by its name or number, such as USR1, SIGRTMIN+3 or 10",
        any_signal,
    )
}

/// Parses a signal as [`signal`] does, and `0` or `none` as none.
pub fn signal_or_none(text: &str) -> Parsed<Option<Signal>> {
    const EXPECTED: &str = "expected a signal by its name or number, such as USR1, SIGRTMIN+3 or 10, or 0 or none for no signal";
    parse(text, EXPECTED, |text| match text {
        "0" | "none" => Some(None),
        _ => any_signal(text).map(Some),
    })
}

pub fn switch(text: &str) -> Parsed<bool> {
    parse(
        text,
        "expected 1, yes, true or on, or 0, no, false or off",
        is_on,
    )
}

/// Returns `true` for `1` and the like, and `false` for `0` and the like.
pub fn is_on(text: &str) -> Option<bool> {
    match text {
        "1" | "yes" | "true" | "on" => Some(true),
        "0" | "no" | "false" | "off" => Some(false),
        _ => None,
    }
}

fn any_signal(text: &str) -> Option<Signal> {
    let numbered = || Signal::from_number(i32::try_from(number(text)?).ok()?);
    Signal::from_name(text).or_else(numbered)
}

fn up_to_a_day(time: Duration) -> Option<Duration> {
    (!time.is_zero() && time <= DAY).then_some(time)
}

/// Parses a number. Returns `None` if the text has anything but digits, such as a sign.
fn number(text: &str) -> Option<u64> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        text.parse().ok()
    } else {
        None
    }
}

fn with_default_unit(text: &str, unit_ms: u64) -> Option<Duration> {
    let plain = number(text).and_then(|number| number.checked_mul(unit_ms));
    plain
        .map(Duration::from_millis)
        .or_else(|| with_units(text))
}

/// Parses one or more numbers, each with its unit. Leaves out fractions of a millisecond.
fn with_units(mut text: &str) -> Option<Duration> {
    let is_of_number = |c: char| c.is_ascii_digit() || c == '.';
    let mut sum_ms = 0_u64;
    loop {
        let (number, rest) = text.split_at(text.find(|c| !is_of_number(c))?);
        let (unit, rest) = rest.split_at(rest.find(is_of_number).unwrap_or(rest.len()));
        sum_ms = sum_ms.checked_add(multiple(number, unit_ms(unit)?)?)?;
        if rest.is_empty() {
            return Some(Duration::from_millis(sum_ms));
        }
        text = rest;
    }
}

fn unit_ms(unit: &str) -> Option<u64> {
    match unit {
        "ms" => Some(1),
        "s" => Some(SECOND_MS),
        "m" | "min" => Some(60 * SECOND_MS),
        "h" => Some(3600 * SECOND_MS),
        _ => None,
    }
}

/// Returns the product of a decimal number, such as `0.5`, and a unit.
fn multiple(decimal: &str, unit: u64) -> Option<u64> {
    let (whole, fraction) = decimal.split_once('.').unwrap_or((decimal, "0"));
    let divisor = 10_u64.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let part = number(fraction)?.checked_mul(unit)? / divisor;
    number(whole)?.checked_mul(unit)?.checked_add(part)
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

    /// Expects that a form accepts none of these texts, which are separated by |.
    fn refuses<T: std::fmt::Debug>(form: fn(&str) -> Parsed<T>, texts: &str) {
        for text in texts.split('|').chain([
            "", " ", "\"", "\"\"", "-1", "+1", "0x10", "\u{661}", "1e3", ".",
        ]) {
            assert!(form(text).is_err(), "{text:?}: {:?}", form(text));
        }
    }

    #[test]
    fn time_is_a_sum_of_numbers_with_units() {
        for (text, expected) in [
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
        ] {
            assert_eq!(
                [time(text), time_or_ms(text)],
                [Ok(ms(expected)); 2],
                "{text}"
            );
        }
        assert_eq!(
            [time_or_ms("250"), time_or_ms("007")],
            [Ok(ms(250)), Ok(ms(7))]
        );
        assert!(time("250").is_err());
        let never = "0s|0.0001s|s|1d|1 s|1m30|1.2.3s|.5s|5.s|1s,1ms|24h1ms|18446744073709551615h|\
                     0.00000000000000000000001s|1..2";
        refuses(time, never);
        refuses(time_or_ms, never);
        refuses(time_or_ms, "0|1.5|86400001|99999999999999999999999");
    }

    #[test]
    fn restart_limit_is_a_number_and_a_time_in_seconds() {
        for (text, restarts, seconds) in [
            ("5/60", 5, 60),
            ("5/1min", 5, 60),
            ("5/min", 5, 60),
            ("5/H", 5, 3600),
            ("5/0.5m", 5, 30),
            ("007/08", 7, 8),
            ("100000/31536000", 100_000, 31_536_000),
            ("1/8760h", 1, 31_536_000),
        ] {
            assert_eq!(
                restart_limit(text),
                Ok((restarts, Duration::from_secs(seconds))),
                "{text}"
            );
        }
        refuses(
            restart_limit,
            "0|1|5|5/|/60|/|0/60|5/0|-5/60|5/-60|+5/60|5/60x|5 / 60|5/60/1|5,60|5/500ms|5/1500ms|100001/60|5/31536001|\
             18446744073709551617/1|1/18446744073709551617|5s/60",
        );
    }

    #[test]
    fn restart_delay_is_a_time_or_a_range_or_none() {
        for (text, first, last) in [
            ("0", 0, 0),
            ("250", 250, 250),
            ("1..1", 1, 1),
            ("100..30000", 100, 30_000),
            ("100ms..5s", 100, 5000),
            ("100..5s", 100, 5000),
            ("1m", 60_000, 60_000),
            ("0.5s..1.5s", 500, 1500),
        ] {
            assert_eq!(restart_delay(text), Ok((ms(first), ms(last))), "{text}");
        }
        refuses(
            restart_delay,
            "00|0..10|10..|..10|..|10..9|5s..100|10...20|10..20..30|10-20|10 ..20|10.. 20|86400001|1..86400001|\
             1..18446744073709551617|1..-2",
        );
    }

    #[test]
    fn signal_has_a_name_or_a_number() {
        for (text, number) in [
            ("USR1", 10),
            ("SIGUSR1", 10),
            ("usr1", 10),
            ("10", 10),
            ("64", 64),
            ("sigrtmin+3", 37),
            ("RTMIN+3", 37),
        ] {
            let signal = Signal::from_number(number);
            assert_eq!(
                (self::signal(text).ok(), signal_or_none(text)),
                (signal, Ok(signal)),
                "{text}"
            );
        }
        assert_eq!([signal_or_none("0"), signal_or_none("None")], [Ok(None); 2]);
        refuses(signal, "0|none");
        let never = "00|SIG|SIG10|SIGSIGTERM|TERM,INT|65|KILLED|4294967297";
        refuses(signal, never);
        refuses(signal_or_none, never);
    }

    #[test]
    fn switch_is_on_or_off() {
        for (on, off) in [("1", "0"), ("yes", "no"), ("True", "False"), ("ON", "OFF")] {
            assert_eq!([switch(on), switch(off)], [Ok(true), Ok(false)]);
        }
        refuses(switch, "2|01|y|ja|ready|1,0");
    }

    #[test]
    fn one_pair_of_quotes_and_blanks_are_left_out() {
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
                Ok((5, Duration::from_secs(60))),
                "{text:?}"
            );
        }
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

    proptest! {
        // The same few inputs in each run.
        #![proptest_config(ProptestConfig {
            cases: if cfg!(miri) { 5 } else { 200 },
            failure_persistence: None,
            rng_seed: RngSeed::Fixed(7),
            ..ProptestConfig::default()
        })]

        #[test]
        fn plain_numbers_have_the_units_of_the_variables(
            restarts in 1..=100_000_usize, seconds in 1..=31_536_000_u64,
            first in 1..=86_400_000_u64, more in 0..=86_400_000_u64,
        ) {
            let limit = (restarts, Duration::from_secs(seconds));
            prop_assert_eq!(restart_limit(&format!("{restarts}/{seconds}")), Ok(limit));
            let last = (first + more).min(86_400_000);
            prop_assert_eq!(restart_delay(&format!("{first}..{last}")), Ok((ms(first), ms(last))));
            prop_assert_eq!(time_or_ms(&first.to_string()), Ok(ms(first)));
        }

        #[test]
        fn time_means_the_same_in_each_form(total in 1..=86_400_000_u64) {
            let (h, m, s, rest) =
                (total / 3_600_000, total / 60_000 % 60, total / 1000 % 60, total % 1000);
            let forms = [
                format!("{total}ms"),
                format!("{}.{rest:03}s", total / 1000),
                format!("{h}h{m}min{s}s{rest}ms"),
                format!("\"{h}H{m}M{s}.{rest:03}S\"\r"),
            ];
            for form in forms {
                prop_assert_eq!(time(&form), Ok(ms(total)), "{}", form);
            }
        }
    }
}
