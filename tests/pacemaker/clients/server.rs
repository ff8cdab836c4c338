//! The Rust version of the server that `clients.rs` describes. The test program runs it in place of
//! the tests if its first argument is [`ARGUMENT`].

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::net::UnixListener;
use std::time::Duration;
use std::{env, process, thread};

use libsam::{Signal, Supervisor};
use nix::sys::signal::{SIGKILL, SIGTERM, SigSet, raise};
use nix::sys::signalfd::{SfdFlags, SignalFd};

pub const ARGUMENT: &str = "--be-the-server";

fn takes_fault(moment: &str, fault: &str) -> bool {
    fs::remove_file(format!("/run/server/{moment}.{fault}")).is_ok()
}

fn pass_through(moment: &str) {
    if takes_fault(moment, "die") {
        raise(SIGKILL).unwrap();
    }
    if takes_fault(moment, "block") {
        fs::read("/run/storage/file").unwrap();
    }
    if takes_fault(moment, "hang") {
        loop {
            thread::park();
        }
    }
}

/// Runs the server. With the further argument `quorum`, it serves only while its node has quorum.
pub fn main() -> libsam::Result<()> {
    let stop_signals = SigSet::from(SIGTERM);
    stop_signals.thread_block().unwrap();
    let stop_requests = SignalFd::with_flags(&stop_signals, SfdFlags::SFD_NONBLOCK).unwrap();
    let listener = UnixListener::bind("/run/server/socket")?;
    let mut trace = File::options()
        .create(true)
        .append(true)
        .open("/run/server/trace")?;

    let instance = Supervisor::new(Duration::from_secs(2))
        .quorum(env::args().any(|argument| argument == "quorum"))
        .warn_signal(Signal::USR1)
        .start_timeout(Duration::from_secs(4))
        .register()?;
    pass_through("start");
    let alive = instance.start()?;

    let reply = format!("{}\n", process::id());
    while stop_requests.read_signal().unwrap().is_none() {
        trace.write_all(reply.as_bytes())?;
        if alive.wait_readable(&listener, Duration::from_millis(100))? {
            // The client may have given up.
            let _ = listener.accept()?.0.write_all(reply.as_bytes());
        }
        pass_through("service");
        alive.heartbeat()?;
    }

    pass_through("shutdown");
    alive.end()
}
