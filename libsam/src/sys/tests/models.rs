//! Tests of the data store and the control page, in every order in which the stores of one process may become visible
//! to another: `make models`.

use std::sync::Arc;

use crate::shared::control_page::{InstanceSide, Phase, SupervisorSide};
use crate::shared::data_store::{DataStore, Slots};
use crate::sys::shared_page::SharedPage;
use crate::time::MonotonicTime;
use loom::sync::atomic::{AtomicU64, Ordering::Relaxed};
use loom::thread;

/// Returns the store of a forked process.
fn inherited(shared: &Slots) -> DataStore {
    let store = DataStore::default();
    let mut slots = store.lock().expect("no supervisor");
    (slots.header, slots.files) = (shared.header.clone(), shared.files.clone());
    drop(slots);
    store
}

fn both_sides() -> (InstanceSide, SupervisorSide) {
    let page = SharedPage::new().expect("a page");
    (
        SupervisorSide::on(page.clone()).into_instance_side(),
        SupervisorSide::on(page),
    )
}

/// Returns the data that the next instance finds.
fn restored(store: &DataStore) -> Vec<u8> {
    let mut room = [0xee; 2];
    store
        .restore(room[..].as_mut().into())
        .expect("room for all there is");
    room.into_iter().take_while(|&byte| byte != 0xee).collect()
}

/// Checks that another process sees a store as a whole or not at all. A store that is cut off leaves one of the states
/// that the other process can see, so this check covers it, too.
fn one_store_at_a_time(before: &'static [&'static [u8]], during: &'static [u8]) {
    // Loom tries different orders depending on which thread is the new one, so run both.
    for store_in_new_thread in [false, true] {
        loom::model(move || {
            let slots = Slots::shared().expect("memory");
            let [instance, next] = [(); 2].map(|()| inherited(&slots));
            for &data in before {
                instance.store(data.into()).expect("room");
            }
            let old = before.last().copied().unwrap_or_default();
            let store = move || instance.store(during.into()).expect("store succeeds");
            let look = move || {
                let found = restored(&next);
                assert!(
                    found == old || found == during,
                    "found {found:?}, expected {old:?} or {during:?}"
                );
                next
            };
            let next = if store_in_new_thread {
                let storing = thread::spawn(store);
                let next = look();
                storing.join().expect("a store");
                next
            } else {
                let looking = thread::spawn(look);
                store();
                looking.join().expect("a look")
            };
            assert_eq!(restored(&next), during, "data after the store");
        });
    }
}

#[test]
fn store_is_seen_whole_with_its_own_size_or_not_at_all() {
    one_store_at_a_time(&[], &[1, 1]);
    one_store_at_a_time(&[&[1, 1], &[2, 2]], &[3, 3]);
    one_store_at_a_time(&[&[1]], &[2, 2]);
    one_store_at_a_time(&[&[1, 1]], &[2]);
    one_store_at_a_time(&[&[1, 1]], &[]);
}

fn later(clock: &AtomicU64) -> MonotonicTime {
    at(clock.fetch_add(1, Relaxed) + 1)
}

fn at(ns: u64) -> MonotonicTime {
    MonotonicTime::from_ns(ns)
}

#[test]
fn start_is_seen_with_its_heartbeat_and_no_time_is_seen_early() {
    loom::model(|| {
        let (page, supervisor) = both_sides();
        let clock = Arc::new(AtomicU64::new(0));
        let instance = {
            let clock = Arc::clone(&clock);
            thread::spawn(move || {
                // The order of Session::start, heartbeat and stop.
                let start = later(&clock);
                page.heartbeat(start);
                page.enter(Phase::Started, start);
                page.heartbeat(later(&clock));
                page.enter(Phase::Stopped, later(&clock));
            })
        };
        // The order of the supervisor's event loop: first the page, then the clock.
        let view = supervisor.view();
        let now = at(clock.load(Relaxed));
        assert!(
            view.since <= now && view.heartbeat <= Some(now),
            "{view:?} at {now:?}"
        );
        if view.phase != Phase::Registered {
            assert!(view.heartbeat >= Some(at(1)), "{view:?}");
        }
        if view.phase == Phase::Stopped {
            assert!(
                view.heartbeat == Some(at(2)) && view.since == at(3),
                "{view:?}"
            );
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
            // The order of callback_thread::run_checks: no heartbeat follows "unhealthy".
            page.heartbeat(at(2));
            page.report_unhealthy(at(3));
        });
        let first = supervisor.view();
        let second = supervisor.view();
        assert!(
            second.heartbeat >= first.heartbeat && second.since >= first.since,
            "{first:?}, {second:?}"
        );
        assert!(
            first.unhealthy.is_none() || second.heartbeat == Some(at(2)),
            "{first:?}, {second:?}"
        );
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
        supervisor.prepare(10);
        supervisor.release(7);
        assert_eq!(spare.join().expect("a spare"), (7, 10));
        assert!(supervisor.wait_for_takeover(std::time::Duration::ZERO));
    });
}
