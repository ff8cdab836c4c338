//! What the commands have in common that signal a supervisor, and wait for the result.

pub mod command;
pub mod interrupts;
pub mod lock;
pub mod shutdown;
pub mod target;

use std::ops::RangeInclusive;
use std::time::Duration;

/// The pauses between two looks at the supervisor. A small server needs milliseconds, and a
/// database may need minutes.
pub const PAUSES: RangeInclusive<Duration> = Duration::from_micros(500)..=Duration::from_millis(50);

/// How long a shutdown or a start may take before the command says what it waits for.
pub const PATIENCE: Duration = Duration::from_secs(5);
