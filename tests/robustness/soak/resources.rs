//! Detects leaks of descriptors and mappings, by comparing snapshots of a process.

use crate::common::Process;

/// The first snapshot of some resource, which all later ones must equal.
#[derive(Default)]
pub struct Baseline(Option<Vec<String>>);

impl Baseline {
    /// Compares a snapshot with the baseline. The first snapshot becomes the baseline.
    pub fn compare(&mut self, what: &str, snapshot: Vec<String>) -> Result<(), String> {
        let baseline = self.0.get_or_insert_with(|| snapshot.clone());
        if *baseline != snapshot {
            return Err(format!("{what} were {baseline:#?} and are {snapshot:#?}"));
        }
        Ok(())
    }
}

/// Returns the sorted targets of the descriptors of a process.
pub fn descriptors(pid: i32) -> Vec<String> {
    let mut targets = Vec::new();
    for (_, target) in Process::of(pid).descriptors() {
        // The name of a pidfd may contain an inode number, which differs for each instance.
        if target.contains("pidfd") {
            targets.push("pidfd".to_owned());
        } else {
            targets.push(target);
        }
    }
    targets.sort();
    targets
}

/// Returns the sorted mappings of a process, without their addresses.
pub fn mappings(pid: i32) -> Vec<String> {
    let maps = Process::of(pid).read("maps");
    let mut mappings: Vec<String> = maps.lines().filter_map(describe_mapping).collect();
    mappings.sort();
    mappings
}

/// Reduces a line of /proc/PID/maps to the size in bytes, the permissions and the file.
fn describe_mapping(line: &str) -> Option<String> {
    // The fields are address range, permissions, offset, device, inode and path.
    let fields: Vec<&str> = line.split_whitespace().collect();
    let (start, end) = fields.first()?.split_once('-')?;
    let permissions = fields.get(1)?;
    let path = fields.get(5).unwrap_or(&"anonymous");

    let start = u64::from_str_radix(start, 16).ok()?;
    let end = u64::from_str_radix(end, 16).ok()?;
    Some(format!("{} {permissions} {path}", end - start))
}
