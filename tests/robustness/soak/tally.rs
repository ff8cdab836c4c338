//! Counts how often each kind of event has happened, to show what a soak test has covered.

use std::{collections::BTreeMap, sync::Mutex};

use crate::common::lock;

static COUNTS: Mutex<BTreeMap<&str, u64>> = Mutex::new(BTreeMap::new());

pub fn record(event: &'static str) {
    *lock(&COUNTS).entry(event).or_default() += 1;
}

pub fn print() {
    for (event, count) in lock(&COUNTS).iter() {
        println!("{count:>10} {event}");
    }
}
