//! A private root directory, in which a test can provide its own syslog and journal sockets.

use std::{fs, path::PathBuf};

use crate::common::host::{Ability, chroot, require};
use crate::common::tools::{Scratch, copy_program};
use crate::common::{Program, daemon::Daemon};

/// Returns where the absolute `path` is inside `root`, and creates its parent directories.
pub fn path_in(root: &Scratch, path: &str) -> PathBuf {
    let path = root.path(path.trim_start_matches('/'));
    fs::create_dir_all(path.parent().expect("the path has a parent directory")).unwrap();
    path
}

/// Listens on the syslog socket inside `root`.
pub fn syslog_in(root: &Scratch) -> Daemon {
    Daemon::at(&path_in(root, "/dev/log"))
}

/// Listens on the journal's socket inside `root`.
pub fn journal_in(root: &Scratch) -> Daemon {
    Daemon::at(&path_in(root, "/run/systemd/journal/socket"))
}

/// Copies a program and its libraries into `root`, and makes it run there.
///
/// The program logs to its default destination, not to standard error as in other tests.
pub fn chrooted(root: &Scratch, program: Program) -> Program {
    require(&[Ability::Chroot]);
    for file in program.files() {
        copy_program(&file, &path_in(root, &file.to_string_lossy()));
    }

    program
        .wrapped_by(&chroot(&root.0))
        .envs(&[("SAM_LOG", "auto")])
}
