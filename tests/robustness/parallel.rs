//! Runs the cases of one test at the same time, which pays when they sleep most of the time.

use std::thread;

use crate::common::runner::pass_on_panic;

/// Calls `run` for each input in a thread of its own, and returns the results in the same order.
pub fn map_in_parallel<T: Send, R: Send>(
    inputs: impl IntoIterator<Item = T>,
    run: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for input in inputs {
            threads.push(scope.spawn(|| run(input)));
        }

        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| pass_on_panic(panic)))
            .collect()
    })
}
