//! Programs that share a value with the closure of their health check.

use std::io::{self, BufWriter, Stdout, Write};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;

use libsam::Result;

use super::supervisor;

type SharedWriter = Arc<Mutex<BufWriter<Stdout>>>;

/// Writes a line to a writer that the health check shares, ends supervision, and returns the writer.
pub fn write_beside_a_check() -> Result<SharedWriter> {
    let instance = supervisor().register()?;
    let writer = Arc::new(Mutex::new(BufWriter::new(io::stdout())));
    let shared = Arc::clone(&writer);
    let alive = instance.start_with(move || shared.lock().is_ok())?;

    writeln!(writer.lock().unwrap(), "order 42")?;
    alive.stop()?.end()?;
    Ok(writer)
}

pub fn write_and_flush() -> Result<()> {
    let writer = write_beside_a_check()?;
    writer.lock().unwrap().flush()?;
    Ok(())
}

/// Closes a channel on which the health check has sent a ping, and joins the receiving thread.
pub fn close_a_channel() -> Result<()> {
    let instance = supervisor().register()?;
    let (sender, pings) = mpsc::channel();
    let sender = Arc::new(sender);
    let weak = Arc::downgrade(&sender);
    let alive =
        instance.start_with(move || weak.upgrade().is_none_or(|sender| sender.send(()).is_ok()))?;

    pings.recv().unwrap();
    let receiver = thread::spawn(move || pings.iter().count());
    alive.end()?;

    drop(sender);
    receiver.join().unwrap();
    println!("closed");
    Ok(())
}
