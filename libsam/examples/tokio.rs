//! The server of server.rs with tokio. It registers before it builds the runtime, so it has no `#[tokio::main]`.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use libsam::{Instance, Result, Started, Supervisor};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const INTERVAL: Duration = Duration::from_secs(2);

struct Server {
    alive: Instance<Started>,
    visitors: Mutex<u64>,
    quit: tokio::sync::Notify,
}

pub fn main() -> Result<()> {
    let address = std::env::args().nth(1).unwrap_or("127.0.0.1:7000".into());
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    println!("listening on {}", listener.local_addr()?);

    let instance = Supervisor::new(INTERVAL).register()?;
    let visitors = instance
        .restore()?
        .unwrap_or_default()
        .try_into()
        .map_or(0, u64::from_le_bytes);
    println!("instance {} begins at {visitors}", instance.id());

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let server = Arc::new(Server {
        alive: instance.start()?,
        visitors: visitors.into(),
        quit: Default::default(),
    });
    runtime.spawn(accept(Arc::clone(&server), listener));
    runtime.block_on(server.quit.notified());
    drop(runtime);
    Arc::into_inner(server)
        .expect("the tasks have ended with the runtime")
        .alive
        .end()
}

/// Accepts clients and sends the heartbeats. They stop if this task fails, or if another one blocks the runtime.
async fn accept(server: Arc<Server>, listener: std::net::TcpListener) -> Result<()> {
    let listener = TcpListener::from_std(listener)?;
    loop {
        server.alive.heartbeat()?;
        if let Ok(client) = tokio::time::timeout(INTERVAL / 4, listener.accept()).await {
            tokio::spawn(serve(Arc::clone(&server), client?.0));
        }
    }
}

async fn serve(server: Arc<Server>, mut client: TcpStream) -> Result<()> {
    let Some(line) = BufReader::new(&mut client).lines().next_line().await? else {
        return Ok(());
    };
    match line.as_str() {
        "crash" => std::process::abort(), // a panic would end only this task
        "hang" => std::thread::sleep(Duration::MAX),
        "quit" => server.quit.notify_one(),
        _ => {
            let answer = {
                let mut visitors = server
                    .visitors
                    .lock()
                    .expect("no task panics with the lock");
                *visitors += 1;
                server.alive.store(visitors.to_le_bytes())?;
                format!("visitor {visitors}\n")
            };
            client.write_all(answer.as_bytes()).await?;
        }
    }
    Ok(())
}
