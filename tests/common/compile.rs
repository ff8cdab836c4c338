//! Compiling the C programs in `c-tests/`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::{env, fs};

use super::host::{Ability, require};
use super::shell::source_dir;
use super::tools::output_of;
use super::{corosync_libsam_options, lock, prefix, unique_name};

/// The compiler options that enable warnings and turn them into errors.
pub(super) const WARNINGS: [&str; 4] = ["-Wall", "-Wextra", "-Wpedantic", "-Werror"];
/// The compiler options that enable sanitizers.
pub(super) const SANITIZERS: [&str; 3] = [
    "-g",
    "-fsanitize=address,undefined",
    "-fno-sanitize-recover=all",
];

/// The headers and the library that a program is built with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Built {
    /// Corosync's headers and libsam, like the programs that distributions ship.
    WithCorosync,
    /// The installed headers and library of libsam-rs.
    WithLibsamRs,
    /// Like `WithLibsamRs`, with the address and undefined-behaviour sanitizers.
    Sanitized,
}

/// Returns the path of a program of `c-tests/`, compiling it on first use.
pub fn build(built: Built, name: &str) -> PathBuf {
    static PROGRAMS: Mutex<BTreeMap<(Built, String), PathBuf>> = Mutex::new(BTreeMap::new());

    // A host without a compiler provides prebuilt programs.
    if let Some(directory) = env::var_os("SAM_PROGRAMS") {
        assert_eq!(built, Built::WithLibsamRs, "a program of SAM_PROGRAMS");
        return Path::new(&directory).join(name);
    }

    lock(&PROGRAMS)
        .entry((built, name.to_owned()))
        .or_insert_with(|| compile(built, name))
        .clone()
}

/// Compiles a program of `c-tests/` and returns its path.
fn compile(built: Built, name: &str) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("c-tests/{built:?}"));
    fs::create_dir_all(&directory).expect("create the directory for test programs");

    // Another test process may be building the same program, so use a unique name and then rename.
    let temporary = directory.join(unique_name(name));
    output_of(compiler_command(built, name).arg("-o").arg(&temporary));

    let program = directory.join(name);
    fs::rename(&temporary, &program).expect("rename the test program");
    program
}

/// Returns the compiler command for a program, without the output file. Skips the test if a
/// library that the program needs is not installed.
fn compiler_command(built: Built, name: &str) -> Command {
    let mut compiler = Command::new(env::var_os("CC").unwrap_or_else(|| "cc".into()));
    compiler
        .args(["-std=c99", "-D_GNU_SOURCE", "-O1", "-pthread"])
        .args(WARNINGS)
        .args(sources_of(name));

    match built {
        Built::WithLibsamRs => add_search_paths(&mut compiler),
        Built::Sanitized => add_search_paths(compiler.args(SANITIZERS)),
        Built::WithCorosync => {
            require(&[Ability::CorosyncLibsam]);
            compiler.args(corosync_libsam_options());
        }
    }

    let client_library = match name {
        "cmap_iteration" => Some("-lcmap"),
        "group_member" => Some("-lcpg"),
        "libqb_log" => Some("-lqb"),
        _ => None,
    };
    if let Some(option) = client_library {
        require(&[Ability::CorosyncClients]);
        compiler.arg(option);
    }
    // libdl and librt are only needed before glibc 2.34.
    compiler.args(["-lsam", "-Wl,--as-needed", "-ldl", "-lrt"]);
    compiler
}

/// Makes the compiler find the headers and the library of libsam-rs.
fn add_search_paths(compiler: &mut Command) {
    compiler.arg("-I").arg(prefix().join("include"));
    compiler.arg("-L").arg(prefix().join("lib"));
}

/// Returns the sources of a program: `c-tests/NAME.c`, or all C files in `c-tests/NAME/`.
fn sources_of(name: &str) -> Vec<PathBuf> {
    let directory = source_dir().join("c-tests").join(name);
    let Ok(entries) = fs::read_dir(&directory) else {
        return vec![directory.with_extension("c")];
    };

    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "c"));
    files.sort();
    files
}
