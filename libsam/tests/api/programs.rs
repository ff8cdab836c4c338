//! The supervised programs of the tests.

mod graceful;
mod sharing;

use std::io::{self, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{fs, thread};

use libsam::{Instance, Recovery, Result, Signal, Started, Supervisor};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

#[path = "../../examples/server.rs"]
mod server;
#[path = "../../examples/tokio.rs"]
mod tokio_server;
#[path = "../../examples/workers.rs"]
mod workers;

// This would not compile if the crate set a global allocator of its own.
#[global_allocator]
static ALLOCATOR: std::alloc::System = std::alloc::System;

const INTERVAL: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(86_400);

fn supervisor() -> Supervisor {
    Supervisor::new(INTERVAL)
}

/// Starts an instance that is not restarted.
fn start_unrestarted() -> Result<Instance<Started>> {
    supervisor().recovery(Recovery::Quit).register()?.start()
}

fn hang() -> Result<()> {
    loop {
        thread::park();
    }
}

/// Runs the program `name`.
pub fn run(name: &str) -> Result<()> {
    if let Some(scenario) = name.strip_prefix("graceful: ") {
        return graceful::server(scenario);
    }

    match name {
        "server" => server::main(),
        "tokio" => tokio_server::main(),
        "workers" => workers::main(),
        "plain" => start_unrestarted()?.end(),
        "thread" => {
            spawn_logger()?;
            start_unrestarted()?.end()
        }
        "chroot" => Ok(hide_proc()?),
        "thread without proc" => {
            hide_proc()?;
            spawn_logger()?;
            start_unrestarted()?.end()
        }
        "alone again without proc" => alone_again_without_proc(),
        "alone without proc" => {
            hide_proc()?;
            in_first_instance(supervisor(), |_| panic!("my panic"))
        }
        "runtime" => register_in_async_runtime(),
        "twice" => {
            let _first = start_unrestarted()?;
            start_unrestarted()?.end()
        }
        "zero interval" => Supervisor::new(Duration::ZERO).register()?.end(),
        "endless interval" => Supervisor::new(Duration::MAX).register()?.end(),
        "bad default" => supervisor().restart_limit(0, INTERVAL).register()?.end(),
        "check without interval" => Supervisor::without_interval()
            .register()?
            .start_with(|| true)?
            .end(),
        "failed without cmap" => start_unrestarted()?.mark_failed().map(drop),
        "second attempt" => second_attempt(),
        "ends" => every_kind_of_exit(),
        "defaults" => defaults(),
        "waits" => waits(),
        "checks" => checks(),
        "all hang" => all_hang(),
        "main hangs" => start_unrestarted()?.worker("busy").sleep(Duration::MAX),
        "only worker hangs beside a check" => worker_hangs_beside_check(),
        "worker after the end" => worker_after_end(),
        "shutdown flag" => shutdown_flag(),
        "check beside heartbeats" => check_beside_heartbeats(),
        "shared writer" => sharing::write_beside_a_check().map(drop),
        "shared writer, flushed" => sharing::write_and_flush(),
        "weak sender" => sharing::close_a_channel(),
        "worker fails" => in_first_instance(supervisor(), fail_and_continue),
        "worker fails long before the deadline" => {
            in_first_instance(Supervisor::new(DAY), fail_and_continue)
        }
        "worker fails without interval" => {
            in_first_instance(Supervisor::without_interval(), fail_and_continue)
        }
        "many workers" => many_workers(),
        "store handle" => store_handle(),
        "job warned by SIGUSR1" => graceful::job_warned_by_sigusr1(),
        "job that ignores SIGTERM" => graceful::ignore_sigterm_and_run("job that is warned"),
        "job that is warned" => graceful::job_that_is_warned(),
        _ => panic!("no program {name:?}"),
    }
}

fn register_in_async_runtime() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async { start_unrestarted()?.end() })
}

fn spawn_and_join_thread() {
    thread::scope(|scope| drop(scope.spawn(|| ())));
}

/// Fails to register for lack of descriptors, and then tries again.
fn second_attempt() -> Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();

    // Leave room for only standard input, output and error.
    setrlimit(Resource::RLIMIT_NOFILE, 3, hard).unwrap();
    println!("{:?}", start_unrestarted().unwrap_err());
    setrlimit(Resource::RLIMIT_NOFILE, soft, hard).unwrap();

    // A thread that has exited must not prevent the second attempt.
    spawn_and_join_thread();
    start_unrestarted()?.end()
}

/// Hangs with two silent workers. The first has been silent the longest, and has a name that is
/// unsafe in a log line.
fn all_hang() -> Result<()> {
    let alive = start_unrestarted()?;
    let _workers = [alive.worker("first\n\"one\""), alive.worker("second")];

    // This makes the instance's own silence the shortest.
    alive.heartbeat()?;
    hang()
}

/// Exits in a different way in each instance, after printing the data that the previous one stored.
fn every_kind_of_exit() -> Result<()> {
    // This text is still buffered at the fork, and must not be printed by every instance.
    print!("once ");
    let alive = supervisor().register()?.start()?;

    println!("{:?}", alive.restore()?);
    alive.store([alive.id() as u8])?;
    match alive.id() {
        1 => Err(io::Error::other("my error").into()),
        2 => panic!("my panic"),
        // Clear the store, and return `Ok` without calling `end`.
        3 => alive.store([]),
        _ => alive.end(),
    }
}

/// Sets defaults that the environment may override, and hangs in every instance.
fn defaults() -> Result<()> {
    let alive = supervisor()
        .name("shop")
        .restart_limit(1, 600 * INTERVAL)
        .core_grace(Duration::from_millis(30))
        .warn_signal(Signal::USR1)
        .register()?
        .start()?;

    println!("{}", alive.id());
    hang()
}

/// Spends more than an interval in each kind of wait.
fn waits() -> Result<()> {
    let alive = start_unrestarted()?;
    let (mut peer, socket) = UnixStream::pair()?;
    let begin = Instant::now();

    // One worker finishes at once. The other sleeps, and then makes the socket readable.
    let finished = alive.worker("finished");
    let sleeper = alive.worker("sleeper");
    thread::spawn(move || finished.heartbeat());
    thread::spawn(move || sleeper.sleep(4 * INTERVAL).map(|()| peer.write(b"x")));

    // The first wait times out, because the sleeper has not written yet.
    assert!(!alive.wait_readable(&socket, INTERVAL * 3 / 2)?);
    alive.wait_for_workers()?;
    assert!(begin.elapsed() >= 4 * INTERVAL);
    assert!(alive.wait_readable(&socket, Duration::ZERO)?);

    // A stopped instance may be silent for longer than an interval.
    let stopped = alive.stop()?;
    thread::sleep(INTERVAL * 3 / 2);
    stopped.start()?.end()
}

/// Runs a health check that fails, one that panics, one that is stopped, and one that passes.
fn checks() -> Result<()> {
    let instance = supervisor().register()?;
    let (called, calls) = mpsc::channel();
    println!("{}", instance.id());

    let _alive = match instance.id() {
        1 => instance.start_with(|| false)?,
        2 => instance.start_with(|| panic!("my panic"))?,
        // After `stop`, the check no longer sends heartbeats, so the hang below is noticed.
        3 => instance.start_with(|| true)?.stop()?.start()?,
        _ => {
            let alive = instance.start_with(move || called.send(()).is_ok())?;
            // Wait for the third call. By then, only the check has kept the instance alive.
            calls.iter().nth(2);
            return alive.end();
        }
    };
    hang()
}

fn worker_hangs_beside_check() -> Result<()> {
    let alive = supervisor()
        .recovery(Recovery::Quit)
        .register()?
        .start_with(|| true)?;
    let _worker = alive.worker("only");
    hang()
}

/// Uses a worker after `end`, and returns the resulting error from `main`.
fn worker_after_end() -> Result<()> {
    let alive = start_unrestarted()?;
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    let worker = alive.worker("late");
    alive.end()?;

    // The iterator yields the error once, and then stops.
    let clients: Vec<_> = worker.incoming(&listener).collect();
    assert!(matches!(clients[..], [Err(libsam::Error::Ended)]));
    worker.store("late")
}

/// Starts a thread called "logger" that never exits.
fn spawn_logger() -> Result<()> {
    // A thread sets its own name, so wait until it runs.
    let (started, has_started) = mpsc::channel();
    thread::Builder::new()
        .name("logger".into())
        .spawn(move || {
            started.send(()).unwrap();
            hang()
        })?;
    has_started.recv().unwrap();
    Ok(())
}

/// Changes the root to a directory that has no /proc.
fn hide_proc() -> io::Result<()> {
    let executable = std::env::current_exe()?;
    std::os::unix::fs::chroot(executable.parent().unwrap())?;
    assert!(!fs::exists("/proc/self")?);
    Ok(())
}

/// The exit code of a program that cannot run on this host.
pub const SKIPPED: i32 = 77;

/// Registers without /proc after a thread has exited. Only unshare(2) can then show that the
/// process has a single thread again, so the test is skipped if that call is forbidden.
fn alone_again_without_proc() -> Result<()> {
    hide_proc()?;
    spawn_and_join_thread();

    match start_unrestarted() {
        Err(libsam::Error::System { source, .. }) if source.raw_os_error() == Some(libc::EPERM) => {
            std::process::exit(SKIPPED)
        }
        alive => alive?.end(),
    }
}

/// Runs `body` in the first instance, and finishes in the second.
fn in_first_instance(
    supervisor: Supervisor,
    body: fn(Instance<Started>) -> Result<()>,
) -> Result<()> {
    let alive = supervisor.register()?.start()?;
    println!("{}", alive.id());
    if alive.id() == 1 {
        body(alive)
    } else {
        alive.end()
    }
}

/// Reports a failed worker, and then acts as if nothing had happened.
fn fail_and_continue(alive: Instance<Started>) -> Result<()> {
    let worker = alive.worker("failing");
    worker.fail();
    worker.heartbeat()?;
    drop(worker);
    alive.sleep(Duration::MAX)
}

fn shutdown_flag() -> Result<()> {
    // With such a long interval, no wait may depend on the next heartbeat to see the flag.
    let listener = libsam::bind("127.0.0.1:0")?;
    let alive = Supervisor::new(DAY)
        .recovery(Recovery::Quit)
        .register()?
        .start()?;
    let worker = alive.worker("sleeper");
    assert_eq!([alive.interval(), worker.interval()], [Some(DAY); 2]);

    let shutdown = AtomicBool::new(false);

    // While the flag is clear, a sleep runs to completion.
    assert!(alive.sleep_unless(Duration::from_millis(1), &shutdown)?);

    // Setting the flag interrupts each kind of wait.
    thread::scope(|scope| {
        scope.spawn(|| assert!(!alive.sleep_unless(DAY, &shutdown).unwrap()));
        scope.spawn(|| assert!(!worker.sleep_unless(DAY, &shutdown).unwrap()));
        scope.spawn(|| assert_eq!(alive.incoming(&listener).until(&shutdown).count(), 0));

        thread::sleep(Duration::from_millis(200));
        shutdown.store(true, Ordering::SeqCst);
    });

    // A waiting client does not keep the loop running, and is not lost.
    let _client = TcpStream::connect(listener.local_addr()?)?;
    assert_eq!(alive.incoming(&listener).until(&shutdown).count(), 0);
    assert!(matches!(alive.incoming(&listener).next(), Some(Ok(_))));
    alive.end()
}

/// Keeps sending heartbeats while the health check hangs (instance 1) or fails (instance 2).
fn check_beside_heartbeats() -> Result<()> {
    let instance = supervisor().warn_signal(None).register()?;
    println!("{}", instance.id());

    let alive = match instance.id() {
        1 => instance.start_with(|| hang().is_ok())?,
        2 => instance.start_with(|| false)?,
        _ => return instance.end(),
    };
    loop {
        alive.heartbeat()?;
        alive.sleep(INTERVAL)?;
    }
}

/// Sends 30 rounds of heartbeats from 10,000 workers.
fn many_workers() -> Result<()> {
    let alive = Supervisor::without_interval()
        .recovery(Recovery::Quit)
        .register()?
        .start()?;
    let workers: Vec<_> = (0..10_000).map(|n| alive.worker(n.to_string())).collect();

    for _ in 0..30 {
        // A worker skips heartbeats that are less than 1 ms apart.
        thread::sleep(Duration::from_millis(2));
        for worker in &workers {
            worker.heartbeat()?;
        }
    }

    drop(workers);
    alive.wait_for_workers()?;
    alive.end()
}

/// Stores from a thread in the first instance, and prints the data in the second.
fn store_handle() -> Result<()> {
    let alive = supervisor().register()?.start()?;
    let handle = alive.store_handle();
    if alive.id() == 1 {
        let clone = &handle.clone();
        return thread::scope(|scope| scope.spawn(|| clone.store("from a thread")).join().unwrap());
    }

    let stored = handle.restore()?.unwrap_or_default();
    println!("{}", String::from_utf8_lossy(&stored));
    alive.end()?;
    assert!(matches!(handle.store("late"), Err(libsam::Error::Ended)));
    Ok(())
}
