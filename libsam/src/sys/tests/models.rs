//! Tests of the data store and the control page under every order in which one process's writes can
//! become visible to another. Run them with `make models`.

use std::sync::Arc;

use loom::sync::atomic::{AtomicU64, Ordering::Relaxed};
use loom::thread;

use crate::error::Error;
use crate::shared::control_page::{InstanceSide, Phase, SupervisorSide};
use crate::shared::data_store::{DataStore, Slots};
use crate::sys::shared_page::SharedPage;
use crate::time::MonotonicTime;

/// Returns the data store of a process that has inherited `shared` through a fork.
fn inherited(shared: &Slots) -> DataStore {
    let store = DataStore::default();
    let mut slots = store.lock().expect("no supervisor");
    slots.header = shared.header.clone();
    slots.files = shared.files.clone();
    drop(slots);
    store
}

fn both_sides() -> (InstanceSide, SupervisorSide) {
    let page = SharedPage::new().expect("a page");
    let instance = SupervisorSide::new(page.clone()).into_instance_side();
    (instance, SupervisorSide::new(page))
}

/// Returns the data that the next instance finds.
fn restored(store: &DataStore) -> Vec<u8> {
    try_restore(store).expect("the data fits")
}

/// Restores into a buffer, and returns the bytes that have been written there.
fn try_restore(store: &DataStore) -> Result<Vec<u8>, Error> {
    const FILLER: u8 = 0xee;

    let mut buffer = [FILLER; 2];
    store.restore(buffer[..].as_mut().into())?;
    let written = buffer.into_iter().take_while(|&byte| byte != FILLER);
    Ok(written.collect())
}

/// Stores each of `earlier`, and then checks that another process sees the store of `new` either
/// completely or not at all.
///
/// This also covers a store that is cut short by a crash, which leaves one of the states that a
/// concurrent reader can see.
fn assert_store_is_atomic(earlier: &'static [&'static [u8]], new: &'static [u8]) {
    // Loom explores different orders depending on which thread is the spawned one, so try both.
    for spawn_writer in [false, true] {
        loom::model(move || {
            let slots = Slots::shared().expect("shared memory");
            let writer = inherited(&slots);
            let reader = inherited(&slots);
            for &data in earlier {
                writer.store(data.into()).expect("the data fits");
            }
            let old = earlier.last().copied().unwrap_or_default();

            let write = move || writer.store(new.into()).expect("the data fits");
            let read = move || {
                let found = restored(&reader);
                assert!(
                    found == old || found == new,
                    "found {found:?}, expected {old:?} or {new:?}"
                );
                reader
            };

            let reader = if spawn_writer {
                let writing = thread::spawn(write);
                let reader = read();
                writing.join().expect("the writer succeeds");
                reader
            } else {
                let reading = thread::spawn(read);
                write();
                reading.join().expect("the reader succeeds")
            };

            assert_eq!(restored(&reader), new, "data after the store");
        });
    }
}

#[test]
fn store_is_seen_whole_with_its_own_size_or_not_at_all() {
    // The first store, and one that reuses a slot.
    assert_store_is_atomic(&[], &[1, 1]);
    assert_store_is_atomic(&[&[1, 1], &[2, 2]], &[3, 3]);

    // Data that grows, shrinks, and is cleared.
    assert_store_is_atomic(&[&[1]], &[2, 2]);
    assert_store_is_atomic(&[&[1, 1]], &[2]);
    assert_store_is_atomic(&[&[1, 1]], &[]);
}

/// Checks that a restore which two stores overtake returns one whole record, and leaves the rest of
/// the buffer alone. It may fail only if the data has become shorter.
fn assert_restore_is_whole(records: [&'static [u8]; 3]) {
    // Each preemption of the reader can cause a retry, and an unlimited search takes a minute.
    let mut model = loom::model::Builder::new();
    model.preemption_bound = Some(2);

    for spawn_writer in [false, true] {
        model.check(move || {
            let slots = Slots::shared().expect("shared memory");
            let writer = inherited(&slots);
            let reader = inherited(&slots);
            writer.store(records[0].into()).expect("the data fits");

            let write = move || {
                for &data in &records[1..] {
                    writer.store(data.into()).expect("the data fits");
                }
            };
            let read = move || match try_restore(&reader) {
                Ok(found) => assert!(records.contains(&&found[..]), "found {found:?}"),
                Err(error) => {
                    assert_eq!(error, Error::InvalidArgument);
                    assert!(!records.is_sorted_by_key(|record| record.len()));
                }
            };

            let other = if spawn_writer {
                let writing = thread::spawn(write);
                read();
                writing
            } else {
                let reading = thread::spawn(read);
                write();
                reading
            };
            other.join().expect("the other process succeeds");
        });
    }
}

#[test]
fn restore_that_is_overtaken_returns_one_whole_record() {
    assert_restore_is_whole([&[1, 1], &[2, 2], &[3, 3]]);
    assert_restore_is_whole([&[1, 1], &[2], &[3]]);
    assert_restore_is_whole([&[1], &[2], &[3, 3]]);
}

/// Advances the simulated clock, and returns the new time.
fn tick(clock: &AtomicU64) -> MonotonicTime {
    at(clock.fetch_add(1, Relaxed) + 1)
}

fn at(ns: u64) -> MonotonicTime {
    MonotonicTime::from_ns(ns)
}

#[test]
fn phase_is_seen_with_its_heartbeat_and_no_timestamp_is_in_the_future() {
    loom::model(|| {
        let (page, supervisor) = both_sides();
        let clock = Arc::new(AtomicU64::new(0));

        let instance = {
            let clock = Arc::clone(&clock);
            thread::spawn(move || {
                // The same order as in Session::start, heartbeat and stop.
                let start = tick(&clock);
                page.heartbeat(start);
                page.enter(Phase::Started, start);
                page.heartbeat(tick(&clock));
                page.enter(Phase::Stopped, tick(&clock));
            })
        };

        // The same order as in the supervisor's event loop: first the page, then the clock.
        let view = supervisor.view();
        let now = at(clock.load(Relaxed));

        assert!(view.since <= now, "{view:?} at {now:?}");
        assert!(view.heartbeat <= Some(now), "{view:?} at {now:?}");

        // The clock showed 1 at the start, 2 at the second heartbeat, and 3 at the stop. A phase
        // must be seen together with the heartbeats that were sent before it.
        if view.phase != Phase::Registered {
            assert!(view.heartbeat >= Some(at(1)), "{view:?}");
        }
        if view.phase == Phase::Stopped {
            assert_eq!(view.heartbeat, Some(at(2)), "{view:?}");
            assert_eq!(view.since, at(3), "{view:?}");
        }
        instance.join().expect("an instance");
    });
}

#[test]
fn unhealthy_report_is_seen_after_last_heartbeat() {
    loom::model(|| {
        let (page, supervisor) = both_sides();
        let instance = thread::spawn(move || {
            page.heartbeat(at(1));
            page.enter(Phase::Started, at(1));
            // As in the callback thread, no heartbeat follows a failed check.
            page.heartbeat(at(2));
            page.report_unhealthy(at(3));
        });

        let first = supervisor.view();
        let second = supervisor.view();

        // Timestamps never go backwards.
        assert!(second.heartbeat >= first.heartbeat, "{first:?}, {second:?}");
        assert!(second.since >= first.since, "{first:?}, {second:?}");

        // Once the report has been seen, the next view has the last heartbeat before it.
        if first.unhealthy.is_some() {
            assert_eq!(second.heartbeat, Some(at(2)), "{first:?}, {second:?}");
        }
        instance.join().expect("an instance");
    });
}

#[test]
fn released_spare_takes_over_with_given_id_and_warning_signal() {
    loom::model(|| {
        let (page, supervisor) = both_sides();
        let spare = thread::spawn(move || {
            let id = page.wait_for_release();
            page.confirm_takeover(4711);
            (id, page.warn_signal())
        });

        supervisor.prepare(libc::SIGUSR1);
        supervisor.release(7);

        let (id, warn_signal) = spare.join().expect("a spare");
        assert_eq!(id, 7);
        assert_eq!(warn_signal, libc::SIGUSR1);
        assert!(supervisor.wait_for_takeover(std::time::Duration::ZERO));
    });
}
