//! The documentation is true: its commands work as printed, and its examples compile and run.

mod advice;
mod examples;
mod log_guide;
mod man;
mod man_reader;
mod reader;
mod readme;
mod references;
mod waiting_callback;

use crate::common::runner::Module;

pub fn modules() -> Vec<Module> {
    vec![
        advice::tests(),
        examples::tests(),
        log_guide::tests(),
        man::tests(),
        readme::tests(),
        references::tests(),
        waiting_callback::tests(),
    ]
}
