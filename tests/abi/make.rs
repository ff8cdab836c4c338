//! Runs make on the build that is under test.

use std::path::PathBuf;
use std::process::Command;

use crate::common::shell::{cmd, output, source_dir};
use crate::common::tools::Scratch;

/// Returns a make command with umask 077 and no DESTDIR, so an installation needs a prefix in
/// `scratch`.
///
/// It builds nothing, and installs the files that are under test. Programs in `scratch` take
/// precedence in its PATH.
pub fn make_without_destdir(scratch: &Scratch, arguments: &str) -> Command {
    // `-o` keeps make from rebuilding even if the sources have changed, and CARGO=false makes sure
    // of that. An inner make inherits the option only through MAKE.
    const SCRIPT: &str = r#"
        cd "$0"; umask 077; PATH=$1:$PATH; shift
        make="make -o ${CARGO_TARGET_DIR:-target}/release/libsam.stamp"
        exec $make MAKE="$make" CARGO=false "$@""#;

    let programs = scratch.path("");
    let mut make = cmd!("sh", "-ec", SCRIPT, source_dir(), programs; arguments.split_whitespace());

    // These come from an outer make that runs the tests, or from its caller.
    for variable in ["MAKEFLAGS", "MFLAGS", "MAKELEVEL", "FORCE", "DESTDIR", "CC"] {
        make.env_remove(variable);
    }
    make
}

/// Like [`make_without_destdir`], with `root` in `scratch` as DESTDIR.
pub fn make(scratch: &Scratch, arguments: &str) -> Command {
    make_without_destdir(scratch, &format!("DESTDIR={}/root {arguments}", scratch.0))
}

/// Runs `make install`, and returns its DESTDIR.
pub fn install(scratch: &Scratch, variables: &str) -> PathBuf {
    output(make(scratch, &format!("install {variables}")));
    scratch.path("root")
}
