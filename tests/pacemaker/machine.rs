//! Makes a namespace look like a machine on which Pacemaker and libsam-rs are installed.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::cluster::namespace::Namespace;
use crate::common::runner::skip;
use crate::common::shell::source_dir;
use crate::common::tools::{copy_program, output_of, write_script};
use crate::common::{Built, build, prefix, unique_name};

/// Lays the installation under test (`$1`) and what scripts/ci/unpack-packages has unpacked
/// (`$2`) over /usr and /etc. Whatever is written there goes to the namespace's own /run.
const INSTALL_SCRIPT: &str = r#"
    overlay() {
        mkdir -p "/run/upper$1" "/run/work$1"
        mount -t overlay -o "lowerdir=$2$1,upperdir=/run/upper$1,workdir=/run/work$1" overlay "$1"
    }
    umask 022
    [ ! -d "$2" ] || unpacked_usr=$2/usr: unpacked_etc=$2/etc:
    overlay /usr "$1:$unpacked_usr"
    overlay /etc "$unpacked_etc"
    mount -t tmpfs tmpfs /var/log

    if [ ! -e /usr/lib/ocf/lib/heartbeat/ocf-shellfuncs ] || ! command -v pcs pacemakerd; then
        echo 'Pacemaker is missing: install pacemaker, pcs and resource-agents' >&2
        exit 1
    fi"#;

/// Installs Pacemaker, libsam-rs and the steps program in the namespace, or skips the calling test.
///
/// The result must be dropped after the namespace.
pub fn install(namespace: &Namespace) -> ResourceCgroups {
    // Skip the test unless it can create cgroups.
    drop(Cgroup::new(&cgroup_v2()));

    let unpacked = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("pacemaker");
    let mut script = namespace.command(&["sh", "-ec", INSTALL_SCRIPT, "sh"]);
    let output = script.arg(prefix()).arg(unpacked).output().unwrap();
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        skip(errors.lines().next().unwrap_or("cannot install Pacemaker"));
    }

    install_test_program(namespace, "steps");
    ResourceCgroups {
        pid_namespace: File::open(format!("/proc/{}/ns/pid", namespace.init_pid)).unwrap(),
    }
}

/// Installs a program of `c-tests/` as a command that uses libsam-rs. The executable itself is in
/// /usr/libexec, and loads corosync's libsam if that is installed.
pub fn install_test_program(namespace: &Namespace, name: &str) {
    let executable = format!("/usr/libexec/{name}");
    let outside = namespace.outside_path(&executable);
    copy_program(&build(Built::WithLibsamRs, name), Path::new(&outside));

    let script = format!("LD_LIBRARY_PATH=/usr/lib exec {executable} \"$@\"");
    install_script(namespace, name, &script);
}

/// Installs a shell script in /usr/bin.
pub fn install_script(namespace: &Namespace, name: &str, script: &str) {
    let path = namespace.outside_path(&format!("/usr/bin/{name}"));
    write_script(Path::new(&path), &format!("#!/bin/sh\n{script}\n"));
}

/// Mounts a file system on which a process blocks so that it survives SIGKILL, or skips the calling
/// test. The processes are released when the namespace is dropped.
pub fn mount_dead_storage(namespace: &Namespace, directory: &Path) {
    if let Err(error) = File::options().write(true).open("/dev/fuse") {
        skip(format!("cannot mount file systems: /dev/fuse: {error}"));
    }

    let program = source_dir().join("tests/pacemaker/dead_storage.py");
    let mut command = namespace.command(&["/usr/bin/python3"]);
    output_of(command.arg(program).arg(directory));
}

/// Returns the root of the cgroup v2 hierarchy, or skips the calling test.
pub fn cgroup_v2() -> PathBuf {
    ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"]
        .map(PathBuf::from)
        .into_iter()
        .find(|root| root.join("cgroup.controllers").exists())
        .unwrap_or_else(|| skip("cgroup v2 is not mounted"))
}

/// A cgroup of the test's own, which is removed when it is dropped.
pub struct Cgroup(pub PathBuf);

impl Cgroup {
    /// Creates a cgroup in a hierarchy, or skips the calling test.
    pub fn new(hierarchy: &Path) -> Cgroup {
        let path = hierarchy.join(unique_name("sam-test"));
        if let Err(error) = fs::create_dir(&path) {
            skip(format!("cannot create a cgroup: {error}"));
        }
        Cgroup(path)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        // This fails if the test has left a process there, which the test reports itself.
        let _ = fs::remove_dir(&self.0);
    }
}

/// The cgroups that the agent creates for one machine. Those that remain are removed on drop.
pub struct ResourceCgroups {
    /// Kept open, so that no other machine gets the same inode number and cgroup names.
    pid_namespace: File,
}

impl ResourceCgroups {
    fn name_prefix(&self) -> String {
        let inode = self.pid_namespace.metadata().unwrap().ino();
        format!("ocf-libsam.{inode}.")
    }

    /// Returns the directory of a resource's cgroup.
    pub fn of(&self, resource: &str) -> PathBuf {
        cgroup_v2().join(self.name_prefix() + resource)
    }
}

impl Drop for ResourceCgroups {
    fn drop(&mut self) {
        let prefix = self.name_prefix();
        for entry in fs::read_dir(cgroup_v2()).unwrap().flatten() {
            if entry.file_name().to_string_lossy().starts_with(&prefix) {
                drop(Cgroup(entry.path()));
            }
        }
    }
}
