//! The supervised programs of the tests.

use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use libsam::{Instance, Recovery, Result, Signal, Started, Supervisor};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

#[path = "../../examples/server.rs"]
mod server;
#[path = "../../examples/tokio.rs"]
mod tokio_server;
#[path = "../../examples/workers.rs"]
mod workers;

// This would not compile if the crate brought an allocator.
#[global_allocator]
static ALLOCATOR: std::alloc::System = std::alloc::System;

const INTERVAL: Duration = Duration::from_secs(1);

fn supervisor() -> Supervisor {
    Supervisor::new(INTERVAL)
}

/// Starts an instance that is not restarted.
fn once() -> Result<Instance<Started>> {
    supervisor().recovery(Recovery::Quit).register()?.start()
}

fn hang() -> Result<()> {
    loop {
        thread::park();
    }
}

pub fn run(name: &str) -> Result<()> {
    match name {
        "server" => server::main(),
        "tokio" => tokio_server::main(),
        "workers" => workers::main(),
        "plain" => once()?.end(),
        "thread" => {
            thread::spawn(hang);
            once()?.end()
        }
        "runtime" => tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?
            .block_on(async { once()?.end() }),
        "twice" => once().and_then(|_| once())?.end(),
        "zero interval" => Supervisor::new(Duration::ZERO).register()?.end(),
        "endless interval" => Supervisor::new(Duration::MAX).register()?.end(),
        "bad default" => supervisor().restart_limit(0, INTERVAL).register()?.end(),
        "check without interval" => Supervisor::without_interval()
            .register()?
            .start_with(|| true)?
            .end(),
        "failed without cmap" => once()?.mark_failed().map(drop),
        "second attempt" => {
            let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
            setrlimit(Resource::RLIMIT_NOFILE, 3, hard).unwrap();
            println!("{:?}", once().unwrap_err());
            setrlimit(Resource::RLIMIT_NOFILE, soft, hard).unwrap();
            thread::scope(|scope| drop(scope.spawn(|| ())));
            once()?.end()
        }
        "ends" => {
            print!("once ");
            let alive = supervisor().register()?.start()?;
            println!("{:?}", alive.restore()?);
            alive.store([alive.id() as u8])?;
            match alive.id() {
                1 => Err(io::Error::other("my error").into()),
                2 => panic!("my panic"),
                3 => alive.store([]),
                _ => alive.end(),
            }
        }
        "defaults" => {
            let limited = supervisor().name("shop").restart_limit(1, 600 * INTERVAL);
            println!(
                "{}",
                limited.warn_signal(Signal::USR1).register()?.start()?.id()
            );
            hang()
        }
        "waits" => {
            let (alive, (mut peer, socket), begin) = (once()?, UnixStream::pair()?, Instant::now());
            let (finished, sleeper) = (alive.worker("finished"), alive.worker("sleeper"));
            thread::spawn(move || finished.heartbeat());
            thread::spawn(move || sleeper.sleep(4 * INTERVAL).map(|()| peer.write(b"x")));
            assert!(!alive.wait_readable(&socket, INTERVAL * 3 / 2)?);
            alive.wait_for_workers()?;
            assert!(
                begin.elapsed() >= 4 * INTERVAL && alive.wait_readable(&socket, Duration::ZERO)?
            );
            let stopped = alive.stop()?;
            thread::sleep(INTERVAL * 3 / 2);
            stopped.start()?.end()
        }
        "checks" => {
            let instance = supervisor().register()?;
            let (called, calls) = mpsc::channel();
            println!("{}", instance.id());
            let _alive = match instance.id() {
                1 => instance.start_with(|| false)?,
                2 => instance.start_with(|| panic!("my panic"))?,
                3 => instance.start_with(|| true)?.stop()?.start()?,
                _ => {
                    let alive = instance.start_with(move || called.send(()).is_ok())?;
                    calls.iter().nth(2);
                    return alive.end();
                }
            };
            hang()
        }
        "all hang" => {
            let alive = once()?;
            let _workers = [alive.worker("first\n\"one\""), alive.worker("second")];
            alive.heartbeat().and_then(|()| hang())
        }
        "main hangs" => once()?.worker("busy").sleep(Duration::MAX),
        "only worker hangs beside a check" => {
            let alive = supervisor()
                .recovery(Recovery::Quit)
                .register()?
                .start_with(|| true)?;
            let _worker = alive.worker("only");
            hang()
        }
        "worker after the end" => {
            let (alive, listener) = (once()?, std::net::TcpListener::bind("127.0.0.1:0")?);
            let worker = alive.worker("late");
            alive.end()?;
            assert!(matches!(
                worker.incoming(&listener).collect::<Vec<_>>()[..],
                [Err(libsam::Error::Ended)]
            ));
            worker.store("late")
        }
        _ => panic!("no program {name:?}"),
    }
}
