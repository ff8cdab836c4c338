//! Programs that survive their warning signal.

use std::os::unix::process::CommandExt;
use std::process::{self, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, thread};

use libsam::{Instance, Recovery, Result, Signal, Started};
use signal_hook::consts::{SIGINT, SIGTERM, SIGUSR1, SIGUSR2};

use super::{INTERVAL, supervisor};

/// Handles `signals`, and returns a flag that is set when one of them arrives.
fn flag_for(signals: &[i32]) -> Result<Arc<AtomicBool>> {
    let flag = Arc::default();
    for &signal in signals {
        signal_hook::flag::register(signal, Arc::clone(&flag))?;
    }
    Ok(flag)
}

/// Waits for `flag` without sending heartbeats.
fn stall_until(flag: &AtomicBool) {
    while !flag.load(Ordering::SeqCst) {
        thread::sleep(Duration::from_millis(5));
    }
}

/// Runs a server with graceful shutdown. `scenario` says why and how its first instance shuts down.
pub fn server(scenario: &str) -> Result<()> {
    let listener = libsam::bind("127.0.0.1:0")?;
    let recovery = match scenario {
        "stall, quit" => Recovery::Quit,
        _ => Recovery::Restart,
    };
    let instance = supervisor().recovery(recovery).register()?;
    println!("{}", instance.id());

    // The second instance only checks that it still has the listener, except in the scenario
    // "always", where every instance stalls.
    if instance.id() > 1 && scenario != "always" {
        listener.local_addr().expect("the listener was released");
        return instance.end();
    }

    let shutdown = flag_for(&[SIGTERM, SIGINT])?;
    let drained = flag_for(&[SIGUSR2])?;
    let alive = match scenario {
        "check" => instance.start_with(|| false)?,
        _ => instance.start()?,
    };

    // Provoke the warning, SIGTERM, and wait for it. In the "idle" scenarios, the test sends it.
    match scenario {
        "idle" | "idle, save" | "idle, fail" => println!("{}", process::id()),
        "worker" => alive.worker("failing").fail(),
        _ => stall_until(&shutdown),
    }
    alive.sleep_unless(Duration::MAX, &shutdown)?;

    shut_down(alive, scenario, &drained)
}

/// Finishes the shutdown in the way that `scenario` names. `drained` is set by SIGUSR2.
fn shut_down(alive: Instance<Started>, scenario: &str, drained: &AtomicBool) -> Result<()> {
    match scenario {
        "idle, save" => {
            thread::sleep(3 * INTERVAL);
            println!("saved");
            alive.end()
        }
        "idle, fail" => {
            alive.worker("failing").fail();
            alive.sleep(Duration::MAX)
        }
        "stall, stop" => alive.stop()?.end(),
        "stall, without restart" => alive.end_without_restart(),
        "stall, drain" => {
            println!("{}", process::id());
            alive.sleep_unless(Duration::MAX, drained)?;
            alive.end()
        }
        "stall, work" => {
            alive.end()?;
            // This outlasts the deadline at which a warned instance is normally killed.
            thread::sleep(3 * INTERVAL);
            println!("done");
            Ok(())
        }
        "stall, exec" => {
            alive.end()?;
            Err(Command::new("/bin/echo").arg("done").exec().into())
        }
        _ => alive.end(),
    }
}

/// Stalls until it is warned with a signal that does not ask it to stop, and then finishes.
pub fn job_warned_by_sigusr1() -> Result<()> {
    let instance = supervisor().warn_signal(Signal::USR1).register()?;
    println!("{}", instance.id());
    let warned = flag_for(&[SIGUSR1])?;

    let alive = instance.start()?;
    stall_until(&warned);
    alive.end()
}

/// Executes this program again with SIGTERM ignored, which safe Rust cannot arrange by itself.
pub fn ignore_sigterm_and_run(program: &str) -> Result<()> {
    let error = Command::new("/bin/sh")
        .args(["-c", "trap '' TERM; exec \"$0\""])
        .arg(env::current_exe()?)
        .env("TEST_PROGRAM", program)
        .exec();
    Err(error.into())
}

pub fn job_that_is_warned() -> Result<()> {
    let alive = supervisor().register()?.start()?;
    println!("{}", alive.id());

    // The instance has warned itself by the time that this call returns.
    alive.worker("failing").fail();
    alive.end()
}
