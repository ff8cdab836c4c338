//! Page faults and memory use.
//!
//! Both depend on the kernel, the C library and the page size, so the limits are relative to a
//! minimal supervisor that only forks and waits (see `c-tests/counts.c`). Each limit is at least
//! 50% above the measured value, because the addresses of the stack and the libraries decide how
//! many pages a process touches.

use super::assert_at_most;
use crate::common::host::{Ability, require};
use crate::common::{Program, Status::Exit};

/// Additional page faults in a new instance until `sam_register` returns. Measured: 8.
const MAX_INSTANCE_FAULTS: i64 = 13;

/// Additional page faults in the supervisor for each restart. Measured: 6.
const MAX_SUPERVISOR_FAULTS: i64 = 10;

/// Additional pages that only the supervisor has written. Measured: 5.
const MAX_SUPERVISOR_PAGES: i64 = 10;

#[derive(Clone, Copy, Debug)]
struct Usage {
    /// The page faults of a new instance.
    instance_faults: i64,
    /// The page faults of the supervisor for each restart.
    supervisor_faults: i64,
    /// The supervisor's private dirty memory.
    supervisor_kib: i64,
}

impl Usage {
    /// Returns the smaller value of each field.
    fn min(self, other: Usage) -> Usage {
        Usage {
            instance_faults: self.instance_faults.min(other.instance_faults),
            supervisor_faults: self.supervisor_faults.min(other.supervisor_faults),
            supervisor_kib: self.supervisor_kib.min(other.supervisor_kib),
        }
    }
}

/// Returns the words of a line that are numbers.
fn numbers_in(line: &str) -> Vec<i64> {
    line.split(' ').flat_map(str::parse).collect()
}

fn median(values: impl Iterator<Item = i64>) -> i64 {
    let mut values: Vec<i64> = values.collect();
    values.sort_unstable();
    values[values.len() / 2]
}

/// Runs `c-tests/counts.c` with nine restarts. `supervisor` is `sam` for the library, or `floor`
/// for the minimal supervisor.
fn measure_once(supervisor: &str) -> Usage {
    let program = Program::named(&format!("counts {supervisor} 9 0"));
    let outcome = program.envs(&[("SAM_LOG", "off")]).run();
    assert_eq!(outcome.status, Exit(0), "{outcome}");

    // Each restart prints "restart: N faults in the instance, N in the supervisor", and the last
    // line is "memory: N KiB".
    let lines = outcome.stdout_lines();
    let (memory, restarts) = lines.split_last().expect("some output");
    Usage {
        instance_faults: median(restarts.iter().map(|line| numbers_in(line)[0])),
        supervisor_faults: median(restarts.iter().map(|line| numbers_in(line)[1])),
        supervisor_kib: numbers_in(memory)[0],
    }
}

/// Returns the minimum of five runs, because address space randomization adds some page faults.
fn measure(supervisor: &str) -> Usage {
    let runs = (0..5).map(|_| measure_once(supervisor));
    runs.reduce(Usage::min).expect("at least one run")
}

fn page_size_kib() -> i64 {
    // SAFETY: sysconf has no preconditions.
    let bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    bytes as i64 / 1024
}

pub fn page_faults_and_memory_stay_close_to_a_minimal_supervisor() {
    require(&[Ability::Optimised]);

    let minimal = measure("floor");
    let library = measure("sam");

    assert_at_most(
        "additional page faults of the instance",
        library.instance_faults - minimal.instance_faults,
        MAX_INSTANCE_FAULTS,
        minimal,
    );
    assert_at_most(
        "additional page faults of the supervisor",
        library.supervisor_faults - minimal.supervisor_faults,
        MAX_SUPERVISOR_FAULTS,
        minimal,
    );
    assert_at_most(
        "additional pages of the supervisor",
        (library.supervisor_kib - minimal.supervisor_kib) / page_size_kib(),
        MAX_SUPERVISOR_PAGES,
        minimal,
    );
}
