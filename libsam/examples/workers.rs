// A server with three threads. If one of them hangs, panics or fails, the program is restarted.
// "quit" stops one thread, and SIGTERM stops all of them.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use libsam::{Result, Signal, Supervisor, Worker};

struct Server {
    listener: TcpListener,
    visitors: Mutex<u64>,
    shutdown: Arc<AtomicBool>,
}

pub fn main() -> Result<()> {
    let address = std::env::args().nth(1).unwrap_or("127.0.0.1:7000".into());
    let listener = libsam::bind(address)?;
    println!("listening on {}", listener.local_addr()?);

    let shutdown = Arc::default();
    signal_hook::flag::register(signal_hook::consts::SIGTERM, Arc::clone(&shutdown))?;

    // This program handles SIGTERM, so it needs another warning signal.
    let instance = Supervisor::new(Duration::from_secs(2))
        .warn_signal(Signal::USR1)
        .register()?;

    let stored = instance.restore()?.unwrap_or_default();
    let visitors = stored.try_into().map_or(0, u64::from_le_bytes);
    println!("instance {} begins at {visitors}", instance.id());
    let server = &Server {
        listener,
        visitors: Mutex::new(visitors),
        shutdown,
    };

    let alive = instance.start()?;
    thread::scope(|scope| {
        for number in 1..=3 {
            let worker = alive.worker(format!("server {number}"));
            scope.spawn(move || {
                if let Err(error) = serve(server, &worker) {
                    eprintln!("server {number} has failed: {error:?}");
                    worker.fail();
                }
            });
        }
        alive.wait_for_workers()
    })?;
    alive.end()
}

fn serve(server: &Server, worker: &Worker) -> Result<()> {
    for client in worker.incoming(&server.listener).until(&server.shutdown) {
        let mut client = client?;
        let Some(line) = read_line(worker, &client)? else {
            continue;
        };

        match line.as_str() {
            "crash" => panic!("asked to crash"),
            "hang" => thread::sleep(Duration::MAX),
            "quit" => break,
            _ => {
                let mut visitors = server.visitors.lock().expect("the mutex is poisoned");
                *visitors += 1;
                worker.store(visitors.to_le_bytes())?;
                let _ = writeln!(client, "visitor {visitors}");
            }
        }
    }
    Ok(())
}

/// Returns the client's line, up to 1024 bytes, or `None` if it does not arrive within a second.
fn read_line(worker: &Worker, mut client: &TcpStream) -> Result<Option<String>> {
    // Limit the whole request, because a read timeout would begin again with each byte.
    let deadline = Instant::now() + Duration::from_secs(1);
    let mut buffer = [0; 1024];
    let mut length = 0;

    while worker.wait_readable(client, deadline.saturating_duration_since(Instant::now()))? {
        let Ok(received) = client.read(&mut buffer[length..]) else {
            break;
        };
        length += received;

        let text = String::from_utf8_lossy(&buffer[..length]);
        if received == 0 || text.contains('\n') {
            return Ok(text.lines().next().map(str::to_owned));
        }
    }
    Ok(None)
}
