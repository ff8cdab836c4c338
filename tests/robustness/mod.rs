//! Hostile and damaged input, memory checkers, resource use, and a soak test.

mod bad_input;
mod counts;
mod hostile;
mod memory_checkers;
mod parallel;
mod soak;

use crate::common::runner::Module;

pub fn modules() -> Vec<Module> {
    vec![
        bad_input::tests(),
        counts::tests(),
        hostile::tests(),
        memory_checkers::tests(),
        soak::tests(),
    ]
}
