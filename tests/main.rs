//! The tests of the installed library and its tools. README.md in this directory describes the
//! layout and how to select tests.

mod common;

mod abi;
mod behaviour;
mod cluster;
mod docs;
mod operations;
mod robustness;
mod selftest;

use std::process::ExitCode;

fn main() -> ExitCode {
    if !common::prefix().join("lib/libsam.so.4").exists() {
        eprintln!("these tests need an installed library: run `make check`");
        return ExitCode::FAILURE;
    }

    let mut modules = vec![behaviour::tests(), cluster::tests(), operations::tests()];
    modules.extend(abi::modules());
    modules.extend(docs::modules());
    modules.extend(robustness::modules());
    modules.extend(selftest::modules());
    common::runner::run_modules(modules)
}
