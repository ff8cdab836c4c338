//! The equivalents of heartbeat_flood.c and data_store.c for the Rust API.

use std::time::{Duration, Instant};

use libsam::Supervisor;

use crate::Result;

const INTERVAL: Duration = Duration::from_secs(10);

/// Sends `blocks` blocks of `calls` heartbeats, and prints the mean time of a call in each block,
/// in nanoseconds.
pub fn heartbeats(blocks: u32, calls: u32) -> Result<()> {
    let alive = Supervisor::new(INTERVAL).register()?.start()?;

    for _ in 0..blocks {
        let started = Instant::now();
        for _ in 0..calls {
            alive.heartbeat()?;
        }
        println!("{}", started.elapsed().as_nanos() as f64 / f64::from(calls));
    }
    Ok(alive.end()?)
}

/// Stores `bytes` bytes `calls` times, and prints the time of each call, in nanoseconds.
pub fn stores(bytes: usize, calls: u32) -> Result<()> {
    let data = vec![1; bytes];
    let mut samples = Vec::new();
    let alive = Supervisor::new(INTERVAL).register()?.start()?;

    for _ in 0..calls {
        let started = Instant::now();
        alive.store(&data)?;
        samples.push(started.elapsed());
    }

    for sample in samples {
        println!("{}", sample.as_nanos());
    }
    Ok(alive.end()?)
}
