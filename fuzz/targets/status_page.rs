//! The status page, which any process can imitate for sam-status to read.

#![no_main]

use libsam::engine::status_page::Status;
use libsam::engine::time::MonotonicTime;

libfuzzer_sys::fuzz_target!(|page: &[u8]| {
    let status = Status::read(page);

    assert_eq!(Status::read(status.to_string().as_bytes()), status);

    // Restarts only ever expire, whatever time the page claims for them.
    let now = MonotonicTime::from_ns(status.until_ns.unwrap_or_default());
    for recent in [status.recent_restarts, status.recent_failures]
        .into_iter()
        .flatten()
    {
        assert!(recent.count_at(now) <= recent.count_at(MonotonicTime::from_ns(0)));
    }
});
