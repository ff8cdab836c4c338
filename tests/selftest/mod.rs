//! Tests of the test support code in `tests/common`, `tests/systemd`, `c-tests/steps` and `scripts`.

mod driver;
mod repetition;
mod scripts;
mod steps;
mod systemd;

use crate::common::runner::Module;

pub fn modules() -> Vec<Module> {
    vec![
        driver::tests(),
        repetition::tests(),
        scripts::tests(),
        steps::tests(),
        systemd::tests(),
    ]
}
