// A server that counts its visitors. Each client sends one line, and "crash", "hang" and "quit"
// do what they say.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use libsam::{Instance, Started};

pub fn main() -> libsam::Result<()> {
    // The socket stays open across restarts, so no client is refused.
    let address = std::env::args().nth(1).unwrap_or("127.0.0.1:7000".into());
    let listener = libsam::bind(address)?;
    println!("listening on {}", listener.local_addr()?);

    // This process becomes the supervisor. Each instance continues from here.
    let instance = libsam::Supervisor::new(Duration::from_secs(2)).register()?;
    let stored = instance.restore()?.unwrap_or_default();
    let mut visitors = stored.try_into().map_or(0, u64::from_le_bytes);
    println!("instance {} begins at {visitors}", instance.id());

    // The iterator sends heartbeats while it waits for a client.
    let alive = instance.start()?;
    for client in alive.incoming(&listener) {
        let mut client = client?;
        let Some(line) = read_line(&alive, &client)? else {
            continue;
        };

        match line.as_str() {
            "crash" => panic!("asked to crash"),
            "hang" => std::thread::sleep(Duration::MAX),
            "quit" => break,
            _ => visitors += 1,
        }

        // Store the change before confirming it.
        alive.store(visitors.to_le_bytes())?;
        let _ = writeln!(client, "visitor {visitors}");
    }

    // Without this call, the program would be restarted.
    alive.end()
}

/// Returns the client's line, up to 1024 bytes, or `None` if it does not arrive within a second.
fn read_line(alive: &Instance<Started>, mut client: &TcpStream) -> libsam::Result<Option<String>> {
    // Limit the whole request, because a read timeout would begin again with each byte.
    let deadline = Instant::now() + Duration::from_secs(1);
    let mut buffer = [0; 1024];
    let mut length = 0;

    while alive.wait_readable(client, deadline.saturating_duration_since(Instant::now()))? {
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
