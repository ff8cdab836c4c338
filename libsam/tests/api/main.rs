//! Tests of the Rust interface and its examples.
//!
//! A process with threads cannot register, so each test runs this executable again as one of the
//! [`programs`].

mod end;
mod examples;
mod harness;
mod health;
mod programs;
mod register;

use std::env;

use libtest_mimic::Arguments;
use nix::sys::resource::{Resource, setrlimit};

fn main() -> libsam::Result<()> {
    if let Ok(program) = env::var("TEST_PROGRAM") {
        return programs::run(&program);
    }

    setrlimit(Resource::RLIMIT_CORE, 0, 0).unwrap();
    let mut arguments = Arguments::from_args();
    // These tests spend their time waiting for intervals to pass.
    arguments.test_threads.get_or_insert(8);

    let tests = [
        examples::trials(),
        register::trials(),
        vec![register::chroot_trial()],
        health::trials(),
        end::trials(),
    ];
    libtest_mimic::run(&arguments, tests.into_iter().flatten().collect()).exit()
}
