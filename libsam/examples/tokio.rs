//! A multi-threaded tokio server with shared state and graceful shutdown.
//!
//! It needs these features of tokio: io-util, macros, net, rt-multi-thread, signal, sync and time.
//!
//! Each client sends one line, and is told its visitor number. Some lines have a special meaning:
//!
//! | Line | Effect |
//! |---|---|
//! | `slow SECONDS` | the server answers "working" now, and the visitor number later |
//! | `quit` | the server shuts down gracefully, as it does on SIGTERM and Ctrl-C |
//! | `crash`, `hang`, `stall`, `deadlock`, `deadlock-std`, `poison` | see [`inject_fault`] |

use std::collections::HashSet;
use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::task::ready;
use std::time::Duration;
use std::{io, process, thread};

use libsam::{Instance, Result, Signal, Started, StoreHandle, Supervisor};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_LINE_BYTES: u64 = 1024;

struct State {
    /// Survives restarts, because every change is stored.
    visitors: tokio::sync::Mutex<u64>,
    /// The clients that this instance has seen.
    peers: std::sync::Mutex<HashSet<IpAddr>>,
    store: StoreHandle,
    quit: Notify,
}

impl State {
    /// Returns once a handler could use the state. After a deadlock, it never returns.
    async fn check(&self) -> io::Result<()> {
        drop(self.visitors.lock().await);

        match self.peers.lock() {
            Ok(_) => Ok(()),
            Err(_) => Err(io::Error::other("a handler has poisoned the state")),
        }
    }
}

// There is no #[tokio::main], because the runtime must be built after `register`.
pub fn main() -> Result<()> {
    let address = std::env::args().nth(1).unwrap_or("127.0.0.1:7000".into());
    let listener = libsam::bind(address)?;
    listener.set_nonblocking(true)?;
    println!("listening on {}", listener.local_addr()?);

    // With the default warning, SIGTERM, a stall would start a slow graceful shutdown.
    let alive = Supervisor::new(INTERVAL)
        .warn_signal(Signal::USR1)
        .register()?
        .start()?;

    // An error leaves main without `end`, so the program is restarted.
    tokio::runtime::Runtime::new()?.block_on(run(&alive, listener))?;
    alive.end()
}

async fn run(alive: &Instance<Started>, listener: std::net::TcpListener) -> Result<()> {
    let stored = alive.restore()?.unwrap_or_default();
    let visitors = stored.try_into().map_or(0, u64::from_le_bytes);
    let state = Arc::new(State {
        visitors: visitors.into(),
        peers: Default::default(),
        store: alive.store_handle(),
        quit: Notify::new(),
    });

    let listener = TcpListener::from_std(listener)?;
    let shutdown = shutdown_request(&state)?;
    println!("instance {} begins at {visitors}", alive.id());

    // The heartbeats continue while the server drains.
    tokio::select! {
        result = serve(listener, &state, shutdown) => result,
        result = send_heartbeats(alive, &state) => result,
    }
}

/// Installs the signal handlers, and returns a future that completes when it is time to shut down.
fn shutdown_request(state: &State) -> io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;

    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            () = state.quit.notified() => {}
        }
    })
}

/// Sends heartbeats for as long as the runtime is running and the state is usable.
async fn send_heartbeats(alive: &Instance<Started>, state: &State) -> Result<()> {
    loop {
        state.check().await?;
        alive.heartbeat()?;
        sleep(INTERVAL / 4).await;
    }
}

/// Serves clients until `shutdown` completes, and then waits for the requests in flight.
async fn serve(
    listener: TcpListener,
    state: &Arc<State>,
    shutdown: impl Future<Output = ()>,
) -> Result<()> {
    let mut shutdown = pin!(shutdown);
    let mut requests = JoinSet::new();
    loop {
        tokio::select! {
            () = &mut shutdown => break,
            Some(_) = requests.join_next() => {}
            accepted = accept(&listener, state) => match accepted {
                Ok((client, peer)) => {
                    requests.spawn(handle(Arc::clone(state), client, peer));
                }
                Err(error) => {
                    eprintln!("cannot accept a client: {error}");
                    sleep(Duration::from_millis(100)).await;
                }
            },
        }
    }

    drop(listener);
    let drained = async { while requests.join_next().await.is_some() {} };
    if timeout(DRAIN_TIMEOUT, drained).await.is_err() {
        eprintln!("abandoning the remaining requests");
    }
    Ok(())
}

/// Accepts a client, but checks the state before every attempt.
///
/// A client that a deadlocked instance accepts is lost with that instance. One that stays in the
/// backlog is served by the next.
async fn accept(listener: &TcpListener, state: &State) -> io::Result<(TcpStream, SocketAddr)> {
    let mut check = pin!(state.check());
    poll_fn(|cx| {
        ready!(check.as_mut().poll(cx))?;
        check.set(state.check());
        listener.poll_accept(cx)
    })
    .await
}

async fn handle(state: Arc<State>, mut client: TcpStream, peer: SocketAddr) -> io::Result<()> {
    if state.peers.lock().unwrap().insert(peer.ip()) {
        eprintln!("first request from {}", peer.ip());
    }

    let mut lines = BufReader::new((&mut client).take(MAX_LINE_BYTES)).lines();
    let Some(line) = timeout(READ_TIMEOUT, lines.next_line()).await?? else {
        return Ok(());
    };

    if line == "quit" {
        state.quit.notify_one();
        return Ok(());
    }
    if let Some(Ok(seconds)) = line.strip_prefix("slow ").map(str::parse) {
        client.write_all(b"working\n").await?;
        sleep(Duration::from_secs(seconds)).await;
    }
    inject_fault(&state, &line).await;

    let number = count_visitor(&state).await?;
    client
        .write_all(format!("visitor {number}\n").as_bytes())
        .await
}

async fn count_visitor(state: &State) -> Result<u64> {
    let mut visitors = state.visitors.lock().await;
    // Store under the lock, so that an older count cannot replace a newer one.
    state.store.store((*visitors + 1).to_le_bytes())?;
    *visitors += 1;
    Ok(*visitors)
}

/// Simulates the bug that `line` names, if any. The server recovers from all of them.
async fn inject_fault(state: &State, line: &str) {
    match line {
        // A panic would stop only this task.
        "crash" => process::abort(),
        "hang" => block_with_lock(state, Duration::MAX).await,
        "stall" => block_with_lock(state, INTERVAL * 7 / 4).await,
        "deadlock" => {
            let _first = state.visitors.lock().await;
            let _second = state.visitors.lock().await;
        }
        "deadlock-std" => {
            let _first = state.peers.lock();
            let _second = state.peers.lock();
        }
        "poison" => {
            let _peers = state.peers.lock();
            panic!("asked to poison the state");
        }
        _ => {}
    }
}

async fn block_with_lock(state: &State, time: Duration) {
    let _visitors = state.visitors.lock().await;
    eprintln!("blocking with the state locked");
    thread::sleep(time);
}
