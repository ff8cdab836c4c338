//! Two threads take two mutexes in opposite orders.

use std::sync::{Barrier, Mutex};
use std::thread;

static ACCOUNTS: Mutex<()> = Mutex::new(());
static LEDGER: Mutex<()> = Mutex::new(());
static BOTH_HOLD_ONE: Barrier = Barrier::new(2);

fn transfer() {
    let _accounts = ACCOUNTS.lock();
    BOTH_HOLD_ONE.wait();
    let _ledger = LEDGER.lock();
}

fn audit() {
    let _ledger = LEDGER.lock();
    BOTH_HOLD_ONE.wait();
    println!("hanging");
    let _accounts = ACCOUNTS.lock();
}

fn main() {
    thread::scope(|scope| {
        scope.spawn(transfer);
        scope.spawn(audit);
    });
}
