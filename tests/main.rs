//! The tests of the installed library and its tools. README.md in this directory describes the
//! layout and how to select tests.

mod common;

mod abi;
mod cluster;
mod docs;
mod namespaces;
mod pacemaker;
mod reporting;
mod robustness;
mod sam_status;
mod selftest;
mod settings;
mod supervision;

use std::env;
use std::process::{ExitCode, Termination};

use pacemaker::clients::server;

fn main() -> ExitCode {
    if env::args_os().nth(1) == Some(server::ARGUMENT.into()) {
        return server::main().report();
    }

    let mut modules = vec![
        supervision::tests(),
        cluster::tests(),
        settings::tests(),
        reporting::tests(),
        namespaces::tests(),
        sam_status::tests(),
    ];
    modules.extend(abi::modules());
    modules.extend(docs::modules());
    modules.extend(robustness::modules());
    modules.extend(selftest::modules());

    // These have make targets of their own, and run only if SAM_TESTS is set.
    if env::var_os("SAM_TESTS").is_some() {
        modules.extend([
            pacemaker::tests(),
            pacemaker::clients::tests(),
            pacemaker::benchmark::tests(),
            pacemaker::fencing::tests(),
        ]);
    }

    if common::prefix().join("lib/libsam.so.4").exists() {
        return common::runner::run_modules(modules);
    }

    // `make check` sets the variable, so it can never pass without these tests.
    if let Some(prefix) = env::var_os("SAM_PREFIX") {
        eprintln!("SAM_PREFIX is {prefix:?}, but no library is installed there");
        return ExitCode::FAILURE;
    }
    common::runner::ignore_modules(
        modules,
        "the system tests need a staged installation: run `make check`",
    )
}
