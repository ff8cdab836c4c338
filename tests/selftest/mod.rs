//! Tests of the test support code in `tests/common` and `c-tests/steps`.

mod driver;
mod repetition;
mod steps;

use crate::common::runner::Module;

pub fn modules() -> Vec<Module> {
    vec![driver::tests(), repetition::tests(), steps::tests()]
}
