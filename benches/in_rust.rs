//! heartbeat_flood.c and data_store.c with the Rust interface.

use std::time::{Duration, Instant};

use libsam::Supervisor;

use crate::Outcome;

const INTERVAL: Duration = Duration::from_secs(10);

pub fn heartbeats(blocks: u32, calls: u32) -> Outcome<()> {
    let alive = Supervisor::new(INTERVAL).register()?.start()?;
    for _ in 0..blocks {
        let began = Instant::now();
        (0..calls).try_for_each(|_| alive.heartbeat())?;
        println!("{}", began.elapsed().as_nanos() as f64 / f64::from(calls));
    }
    Ok(alive.end()?)
}

pub fn stores(bytes: usize, calls: u32) -> Outcome<()> {
    let data = vec![1; bytes];
    let mut samples = Vec::new();
    let alive = Supervisor::new(INTERVAL).register()?.start()?;
    for _ in 0..calls {
        let began = Instant::now();
        alive.store(&data)?;
        samples.push(began.elapsed());
    }
    for took in samples {
        println!("{}", took.as_nanos());
    }
    Ok(alive.end()?)
}
