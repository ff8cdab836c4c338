//! The environment variables that configure the soak test.

use std::{env, ops::Range, time::UNIX_EPOCH};

use crate::common::Program;

/// Returns the value of a numeric variable, or `None` if it is not set.
fn numeric_variable(name: &str) -> Option<u64> {
    let text = env::var(name).ok()?;
    match text.parse() {
        Ok(number) => Some(number),
        Err(_) => panic!("invalid {name}={text:?}: expected a number"),
    }
}

pub fn seconds() -> u64 {
    numeric_variable("SOAK_SECONDS").unwrap_or(20)
}

pub fn seed() -> u64 {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    numeric_variable("SEED").unwrap_or(now.as_secs())
}

/// Returns the numbers of the slots to run.
pub fn slots() -> Range<u64> {
    let count = numeric_variable("SOAK_SLOTS").unwrap_or(60);
    match numeric_variable("SOAK_SLOT") {
        Some(slot) => slot..slot + 1,
        None => 0..count,
    }
}

fn standby() -> u64 {
    numeric_variable("SAM_STANDBY").unwrap_or(0)
}

/// Returns `true` if the caller of the tests has enabled spares with SAM_STANDBY=1.
pub fn spares_are_enabled() -> bool {
    standby() == 1
}

/// Returns the steps program with these scripts, and with the caller's value of SAM_STANDBY.
pub fn steps_program(scripts: &[&str]) -> Program {
    Program::steps(scripts).envs(&[("SAM_STANDBY", &standby().to_string())])
}
