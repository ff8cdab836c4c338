//! Choosing between libsam-rs and corosync's libsam at run time.

use std::collections::BTreeSet;
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use super::host::{Ability, probe};
use super::lock;
use super::shell::source_dir;
use super::tools::output_of;

/// The library that a program runs with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Library {
    /// Corosync's libsam (Debian's libsam4), installed or [unpacked](unpacked_corosync_libsam).
    Corosync,
    /// libsam-rs, found through `LD_LIBRARY_PATH`.
    LibsamRs,
    /// libsam-rs, loaded through `LD_PRELOAD`.
    LibsamRsPreloaded,
}

/// Returns the prefix of the installation under test.
pub fn prefix() -> PathBuf {
    let prefix = match env::var_os("SAM_PREFIX") {
        Some(path) => PathBuf::from(path),
        None => source_dir().join("target/prefix"),
    };
    prefix.canonicalize().unwrap_or(prefix)
}

/// The directories that hold corosync's libsam.
pub struct CorosyncLibsam {
    pub include_dir: PathBuf,
    pub library_dir: PathBuf,
}

/// Returns where scripts/ci/install-packages has unpacked corosync's libsam, which it does if our
/// own packages are installed in its place. Otherwise the default search paths lead to it.
pub fn unpacked_corosync_libsam() -> Option<CorosyncLibsam> {
    let root = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("corosync-libsam");
    Some(CorosyncLibsam {
        include_dir: root.join("usr/include"),
        library_dir: root.join("libdir").canonicalize().ok()?,
    })
}

/// Returns the compiler options with which `-lsam` and `<corosync/sam.h>` are corosync's.
///
/// The program then loads that library unless `LD_LIBRARY_PATH` or `LD_PRELOAD` names another, as
/// if the library were installed.
pub fn corosync_libsam_options() -> Vec<String> {
    let Some(unpacked) = unpacked_corosync_libsam() else {
        return Vec::new();
    };
    let library_dir = unpacked.library_dir.display();
    vec![
        format!("-I{}", unpacked.include_dir.display()),
        format!("-L{library_dir}"),
        format!("-Wl,--enable-new-dtags,-rpath,{library_dir}"),
    ]
}

/// Returns `true` if programs can be built and run with corosync's libsam. The prebuilt programs in
/// `SAM_PROGRAMS` run only with libsam-rs.
pub fn has_corosync_libsam() -> bool {
    env::var_os("SAM_PROGRAMS").is_none() && probe(Ability::CorosyncLibsam).is_ok()
}

/// Removes all `SAM_*` variables from the environment of `command`, so that the user's settings do
/// not affect the tests.
pub fn remove_sam_variables(command: &mut Command) {
    for (name, _) in env::vars_os() {
        if name.to_string_lossy().starts_with("SAM_") {
            command.env_remove(name);
        }
    }
}

/// Sets up the environment of `command` so that it loads `library`.
pub(super) fn use_library(command: &mut Command, library: Library) {
    command.env_remove("LD_LIBRARY_PATH");
    command.env_remove("LD_PRELOAD");

    match library {
        Library::Corosync => {
            if let Some(unpacked) = unpacked_corosync_libsam() {
                command.env("LD_LIBRARY_PATH", unpacked.library_dir);
            }
        }
        Library::LibsamRs => {
            command.env("LD_LIBRARY_PATH", prefix().join("lib"));
        }
        Library::LibsamRsPreloaded => {
            // The path is relative because the prefix may contain a space, which separates the
            // entries of LD_PRELOAD.
            command.env("LD_PRELOAD", "./libsam.so.4");
            command.current_dir(prefix().join("lib"));
        }
    }
}

/// Returns the shared libraries that `program` loads, including the dynamic loader itself.
pub(super) fn loaded_objects(program: &Path, library: Library) -> Vec<PathBuf> {
    let mut command = Command::new(program);
    use_library(&mut command, library);
    let trace = output_of(command.env("LD_TRACE_LOADED_OBJECTS", "1"));

    // Only the path of a preloaded libsam is relative. `join` leaves the others unchanged.
    let library_dir = prefix().join("lib");
    trace
        .lines()
        .filter_map(path_in_trace_line)
        .map(|path| library_dir.join(path))
        .collect()
}

/// Returns the path in a line of ldd(1) output.
///
/// The format is `NAME => PATH (ADDRESS)`, or `PATH (ADDRESS)` for the loader and for preloaded
/// libraries. The vDSO has no path.
fn path_in_trace_line(line: &str) -> Option<&str> {
    let (object, _address) = line.trim().rsplit_once(" (0x")?;
    let path = object.split_once(" => ").map_or(object, |(_, path)| path);
    path.contains('/').then_some(path)
}

/// Asserts that `program` loads exactly one libsam, and that it is the requested one. Each
/// combination is checked only once.
pub(super) fn assert_loads(program: &Path, library: Library) {
    static CHECKED: Mutex<BTreeSet<(PathBuf, Library)>> = Mutex::new(BTreeSet::new());

    let is_first_check = lock(&CHECKED).insert((program.to_owned(), library));
    if !is_first_check {
        return;
    }

    let mut found = loaded_objects(program, library);
    found.retain(|path| is_libsam(path));
    assert_eq!(
        found.len(),
        1,
        "{program:?} finds {found:?} for {library:?} (is libsam4 installed?)"
    );

    let libsam_rs = prefix().join("lib/libsam.so.4").canonicalize().unwrap();
    let loads_libsam_rs = found[0].canonicalize().unwrap() == libsam_rs;
    assert_eq!(
        loads_libsam_rs,
        library != Library::Corosync,
        "{program:?} finds {found:?} for {library:?}"
    );
}

fn is_libsam(path: &Path) -> bool {
    let name = path.file_name().unwrap().to_string_lossy();
    name.starts_with("libsam.")
}
