//! The tests of the installed library and its tools, a module for each subject. SAM_TESTS selects modules by name.

mod common;

mod archive;
mod bad_input;
mod cluster;
mod codes;
mod counts;
mod driver;
mod elf;
mod examples;
mod faults;
mod headers;
mod hostile;
mod install;
mod man;
mod operations;
mod oracle;
mod readme;
mod relink;
mod repetition;
mod soak;
mod tools;

use std::process::ExitCode;

fn main() -> ExitCode {
    if !common::prefix().join("lib/libsam.so.4").exists() {
        eprintln!("these tests need an installed library: run `make check`");
        return ExitCode::FAILURE;
    }
    common::runner::run_modules(vec![
        archive::tests(),
        bad_input::tests(),
        cluster::tests(),
        codes::tests(),
        counts::tests(),
        driver::tests(),
        elf::tests(),
        examples::tests(),
        faults::tests(),
        headers::tests(),
        hostile::tests(),
        install::tests(),
        man::tests(),
        operations::tests(),
        oracle::tests(),
        readme::tests(),
        relink::tests(),
        repetition::tests(),
        soak::tests(),
        tools::tests(),
    ])
}
