//! The things that the soak test does to a program, and what must happen after each.

use std::{thread, time::Duration};

use nix::sys::signal::Signal::{
    self, SIGABRT, SIGALRM, SIGCONT, SIGHUP, SIGKILL, SIGSEGV, SIGSTOP, SIGTERM, SIGUSR1, SIGUSR2,
    SIGWINCH,
};

use super::{random::Random, supervised::Supervised, tally};
use crate::common::Status::{self, Exit, KilledBy};
use crate::common::constants::{CS_ERR_BAD_HANDLE, CS_ERR_LIBRARY, CS_OK};

/// How late a warning or a restart may be observed while many other programs run.
const TOLERANCE_MS: u64 = 15_000;

/// How much earlier than calculated a warning or a restart may be observed.
const EARLY_TOLERANCE_MS: u64 = 20;

/// The sizes of the data that is stored, in bytes.
const DATA_SIZES: [u32; 3] = [64, 4096, 256 * 1024];

const HEARTBEATS_PER_INTERVAL: u64 = 8;

#[derive(Clone, Copy)]
enum Step {
    StartWithCallback,
    StartWithHeartbeats,
    Stop,
    Store,
    Exit,
    Segfault,
    RaiseFatalSignal,
    KillInstance,
    DieDuringStore,
    BecomeUnhealthy,
    ForwardSignal,
    SuspendSupervisor,
    ShutDown,
    KillSupervisor,
    Finalize,
}

/// The possible steps while health checking is stopped, with their weights.
const STEPS_WHILE_STOPPED: [(Step, usize); 5] = [
    (Step::Exit, 1),
    (Step::Segfault, 1),
    (Step::Store, 1),
    (Step::StartWithCallback, 3),
    (Step::StartWithHeartbeats, 6),
];

/// The possible steps while health checking is started, with their weights.
const STEPS_WHILE_STARTED: [(Step, usize); 12] = [
    (Step::Exit, 2),
    (Step::RaiseFatalSignal, 2),
    (Step::KillInstance, 2),
    (Step::Stop, 2),
    (Step::Store, 2),
    (Step::DieDuringStore, 3),
    (Step::BecomeUnhealthy, 2),
    (Step::ForwardSignal, 2),
    (Step::SuspendSupervisor, 2),
    (Step::ShutDown, 1),
    (Step::KillSupervisor, 1),
    (Step::Finalize, 1),
];

/// What a silent instance does when it is warned.
#[derive(Clone, Copy)]
enum Reaction {
    Ignore,
    SendHeartbeat,
    Stop,
    Exit,
}

impl Reaction {
    const ALL: [Reaction; 4] = [Self::Ignore, Self::SendHeartbeat, Self::Stop, Self::Exit];

    fn command(self) -> &'static str {
        match self {
            Reaction::Ignore => "",
            Reaction::SendHeartbeat => "heartbeat",
            Reaction::Stop => "stop",
            Reaction::Exit => "exit 3",
        }
    }
}

impl Supervised {
    /// Does one random thing that is possible in the current state, and checks the result.
    pub fn take_random_step(&mut self, random: &mut Random) {
        let step = if self.instance.is_started {
            random.pick_weighted(&STEPS_WHILE_STARTED)
        } else {
            random.pick_weighted(&STEPS_WHILE_STOPPED)
        };

        match step {
            Step::StartWithCallback => self.start_with_callback(),
            Step::StartWithHeartbeats => self.start_with_heartbeats(),
            Step::Stop => self.stop(),
            Step::Store => self.store(random),
            Step::Exit => self.crash(Exit(random.below(256) as i32)),
            Step::Segfault => self.crash(KilledBy(SIGSEGV)),
            Step::RaiseFatalSignal => {
                let signal = random.pick(&[SIGKILL, SIGSEGV, SIGABRT, SIGALRM, SIGTERM]);
                self.crash(KilledBy(signal));
            }
            Step::KillInstance => self.kill_instance(),
            Step::DieDuringStore => self.die_during_store(random),
            Step::BecomeUnhealthy => {
                if self.instance.has_callback {
                    self.fail_health_check();
                } else {
                    self.fall_silent(random.pick(&Reaction::ALL));
                }
            }
            Step::ForwardSignal => {
                self.expect_forwarding(random.pick(&[SIGHUP, SIGUSR1, SIGWINCH]));
                tally::record("signals forwarded");
            }
            Step::SuspendSupervisor => self.suspend_supervisor(random),
            Step::ShutDown => self.shut_down(random),
            Step::KillSupervisor => self.kill_supervisor(),
            Step::Finalize => self.finalize(random),
        }
    }

    fn start_with_callback(&mut self) {
        self.execute("callback");
        self.execute("start");

        self.instance.is_started = true;
        self.instance.has_callback = true;
        tally::record("starts");
    }

    fn start_with_heartbeats(&mut self) {
        self.execute("start");
        self.begin_heartbeats();

        self.instance.is_started = true;
        self.instance.has_callback = false;
        tally::record("starts");
    }

    fn stop(&mut self) {
        self.end_health_checking("stop");
        if self.instance.has_callback {
            self.execute("callback none");
        }
        tally::record("stops");
    }

    fn store(&mut self, random: &mut Random) {
        self.execute(&format!("fill {}", random.pick(&DATA_SIZES)));
        tally::record("stores");
    }

    fn crash(&mut self, status: Status) {
        self.terminate_with(status);
        tally::record("crashes and exits");
    }

    fn kill_instance(&mut self) {
        self.signal_instance(SIGKILL);
        self.expect_restart_or_exit(KilledBy(SIGKILL));
        tally::record("kills");
    }

    /// Makes the instance store data in a loop, and die at a random moment.
    fn die_during_store(&mut self, random: &mut Random) {
        let size = random.pick(&DATA_SIZES);
        // `die_within` kills the instance within 400 µs, long before the loop could finish.
        let store_forever = format!("repeat 1000000 fill {size}");
        self.send(&format!("any {{ die_within 400; {store_forever} }}"));

        self.expect_restart_or_exit(KilledBy(SIGKILL));
        tally::record("deaths around a store");
    }

    /// Makes the callback report a failure. The callback thread warns the instance at once, and the
    /// supervisor kills it an interval later.
    fn fail_health_check(&mut self) {
        // The braces suppress the command's report, which the warning could overtake.
        self.send("{ unhealthy }");
        let warned_ms = self.expect_report("warned", SIGUSR2 as i32).at_ms;

        // The interval counts from the failed check, which precedes the delivery of the warning. So
        // the kill may follow the warning by as little as half an interval.
        self.expect_kill(warned_ms, self.interval_ms / 2);
        tally::record("failed health checks");
    }

    /// Makes the instance stop sending heartbeats, and react to the warning that follows.
    fn fall_silent(&mut self, reaction: Reaction) {
        let command = reaction.command();
        self.execute(&format!("on USR2 {{ say warned; {command} }}"));
        let silent_ms = self.execute("silence").at_ms;
        let warned_ms = self.expect_report("warned", SIGUSR2 as i32).at_ms;

        // The warning is due one interval after the last heartbeat, and SIGKILL after two.
        let earliest_ms = self.shortest_silence_ms(1);
        assert_in_time(
            "warning",
            warned_ms - silent_ms,
            earliest_ms,
            self.interval_ms,
        );

        match reaction {
            Reaction::Ignore => self.expect_kill(silent_ms, self.shortest_silence_ms(2)),
            Reaction::SendHeartbeat => {
                self.expect_report("heartbeat", CS_OK);
                self.begin_heartbeats();
                self.execute("on USR2 say warned");
            }
            Reaction::Stop => {
                self.expect_report("stop", CS_OK);
                self.instance.is_started = false;
                self.execute("on USR2 say warned");
            }
            Reaction::Exit => {
                self.expect_restart_or_exit(Exit(3));
            }
        }
        tally::record("hangs");
    }

    /// Stops the supervisor for up to two intervals, during which the instance may be killed.
    fn suspend_supervisor(&mut self, random: &mut Random) {
        let instance_dies = random.pick(&[true, false]);
        let duration = Duration::from_millis(random.below(2 * self.interval_ms));

        self.signal_supervisor(SIGSTOP);
        if instance_dies {
            self.signal_instance(SIGKILL);
        }
        thread::sleep(duration);
        self.signal_supervisor(SIGCONT);

        if instance_dies {
            self.expect_restart_or_exit(KilledBy(SIGKILL));
        }
        tally::record("stops of the supervisor");
    }

    /// Sends SIGTERM to the supervisor, after which no exit of the instance leads to a restart.
    fn shut_down(&mut self, random: &mut Random) {
        self.expect_forwarding(SIGTERM);
        self.will_restart = false;

        // 77 stands for any exit code other than 0.
        let status = random.pick(&[Exit(0), Exit(77), KilledBy(SIGTERM), KilledBy(SIGKILL)]);
        self.terminate_with(status);
        tally::record("exits after SIGTERM to the supervisor");
    }

    /// Kills the supervisor. The instance must receive SIGTERM, and its calls must fail.
    fn kill_supervisor(&mut self) {
        self.execute("silence");
        self.signal_supervisor(SIGKILL);
        self.will_restart = false;

        self.expect_report("got", SIGTERM as i32);
        self.execute_expecting("heartbeat", CS_ERR_LIBRARY);

        // The expected status is that of the killed supervisor, not that of the instance.
        self.send("exit 0");
        self.expect_restart_or_exit(KilledBy(SIGKILL));
        tally::record("supervisors killed");
    }

    /// Calls `sam_finalize`, after which no exit of the instance leads to a restart.
    fn finalize(&mut self, random: &mut Random) {
        self.end_health_checking("finalize");
        // 78 stands for any exit code other than 0.
        self.terminate_with(random.pick(&[Exit(0), Exit(78), KilledBy(SIGSEGV)]));
        tally::record("finalized");
    }

    // Parts of several steps

    fn begin_heartbeats(&mut self) {
        let period_ms = self.interval_ms / HEARTBEATS_PER_INTERVAL;
        self.execute(&format!("beat {period_ms}"));
    }

    /// Executes `stop` or `finalize`, and checks that heartbeats are refused from then on.
    fn end_health_checking(&mut self, command: &str) {
        self.execute("silence");
        self.execute(command);
        self.execute_expecting("heartbeat", CS_ERR_BAD_HANDLE);
        self.instance.is_started = false;
    }

    /// Makes the instance terminate itself with this status, and checks what follows.
    fn terminate_with(&mut self, status: Status) {
        let command = match status {
            Exit(code) => format!("exit {code}"),
            KilledBy(SIGKILL) => "raise KILL".to_owned(),
            KilledBy(signal) => format!("{{ reset {0}; raise {0} }}", signal as i32),
            _ => unreachable!("an instance cannot be told to terminate with {status:?}"),
        };
        self.send(&command);
        self.expect_restart_or_exit(status);
    }

    /// Sends a signal to the supervisor, and checks that the instance receives it.
    fn expect_forwarding(&mut self, signal: Signal) {
        self.signal_supervisor(signal);
        self.expect_report("got", signal as i32);
    }

    /// Returns the shortest time from the command `silence` until this many intervals have passed
    /// since the last heartbeat, which may have been one heartbeat period earlier.
    fn shortest_silence_ms(&self, intervals: u64) -> u64 {
        let periods = intervals * HEARTBEATS_PER_INTERVAL - 1;
        self.interval_ms * periods / HEARTBEATS_PER_INTERVAL - EARLY_TOLERANCE_MS
    }

    /// Checks that the supervisor kills the instance. If a restart follows, it must be between
    /// `earliest_ms` and two intervals after `since_ms`.
    fn expect_kill(&mut self, since_ms: u64, earliest_ms: u64) {
        if let Some(restarted_ms) = self.expect_restart_or_exit(KilledBy(SIGKILL)) {
            let latest_ms = 2 * self.interval_ms;
            assert_in_time("restart", restarted_ms - since_ms, earliest_ms, latest_ms);
        }
    }
}

/// Fails if an event happened before `earliest_ms`, or more than the tolerance after `latest_ms`.
fn assert_in_time(event: &str, elapsed_ms: u64, earliest_ms: u64, latest_ms: u64) {
    let expected = earliest_ms..=latest_ms + TOLERANCE_MS;
    assert!(
        expected.contains(&elapsed_ms),
        "{event} after {elapsed_ms} ms, expected {expected:?}"
    );
}
