// A server that counts its visitors. Each client sends one line, and "crash", "hang" and "quit"
// do what they say.

use std::io::{BufRead, BufReader, Write};
use std::time::Duration;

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
        client.set_read_timeout(Some(Duration::from_secs(1)))?;
        let Some(Ok(line)) = BufReader::new(&client).lines().next() else {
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
