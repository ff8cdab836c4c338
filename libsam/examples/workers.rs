// A server with three threads. If one of them hangs or panics, the log names it, and the program is
// restarted. "quit" ends one thread, and the program ends with the last.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use libsam::{Result, Supervisor, Worker};

pub fn main() -> Result<()> {
    let address = std::env::args().nth(1).unwrap_or("127.0.0.1:7000".into());
    let listener = TcpListener::bind(address)?;
    println!("listening on {}", listener.local_addr()?);

    let instance = Supervisor::new(Duration::from_secs(2)).register()?;
    let visitors = instance
        .restore()?
        .unwrap_or_default()
        .try_into()
        .map_or(0, u64::from_le_bytes);
    println!("instance {} begins at {visitors}", instance.id());

    let alive = instance.start()?;
    let (listener, visitors) = (&listener, &Mutex::new(visitors));
    thread::scope(|scope| {
        for number in 1..=3 {
            let worker = alive.worker(format!("server {number}"));
            // A worker that returns has finished. One that panics has failed.
            scope.spawn(move || serve(&worker, listener, visitors).expect("cannot serve"));
        }
        alive.wait_for_workers()
    })?;
    alive.end()
}

fn serve(worker: &Worker, listener: &TcpListener, visitors: &Mutex<u64>) -> Result<()> {
    for client in worker.incoming(listener) {
        let mut client = client?;
        client.set_read_timeout(Some(Duration::from_secs(1)))?;
        let Some(Ok(line)) = BufReader::new(&client).lines().next() else {
            continue;
        };
        match line.as_str() {
            "crash" => panic!("asked to crash"),
            "hang" => thread::sleep(Duration::MAX),
            "quit" => break,
            _ => {
                let mut visitors = visitors.lock().expect("no thread panics with the lock");
                *visitors += 1;
                worker.store(visitors.to_le_bytes())?;
                let _ = writeln!(client, "visitor {visitors}");
            }
        }
    }
    Ok(())
}
