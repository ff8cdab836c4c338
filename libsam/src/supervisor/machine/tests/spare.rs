//! When a spare is forked, and when it is dropped.

use super::fixtures::*;
use crate::policy::Recovery;
use crate::settings::Settings;
use crate::shared::control_page::View;
use crate::supervisor::machine::{Effect, Event, Machine};

/// Returns the default settings with this value of SAM_STANDBY.
fn with_standby(standby: Option<bool>) -> Settings {
    Settings {
        standby,
        ..Settings::default()
    }
}

#[test]
fn standby_forks_a_spare_soon_after_the_launch_and_retries_with_growing_pauses() {
    let settings = with_standby(Some(true));
    let page = View::NO_INSTANCE;

    // There is nothing to restart under the policy QUIT.
    let mut quitting = Machine::new(rules(Recovery::Quit, settings), None);
    assert_eq!(quitting.report_launch(1000), []);

    // The instance gets a head start of 2 ms.
    let mut machine = Machine::new(rules(Recovery::Restart, settings), None);
    assert_eq!(machine.report_launch(1000), []);
    let mut now = 1002;
    assert_eq!(machine.tick(now, &page), [Effect::MakeSpare]);

    // After each failure, the pause doubles, up to a second.
    for pause in [10, 20, 40, 80, 160, 320, 640, 1000, 1000] {
        assert_eq!(machine.step(now, Event::SpareLost, &page), []);
        now += pause;
        assert_eq!(machine.tick(now - 1, &page), []);
        assert_eq!(machine.tick(now, &page), [Effect::MakeSpare]);
    }

    // A successful fork resets the pause.
    machine.step(now, Event::SpareMade, &page);
    machine.step(now, Event::SpareLost, &page);
    assert_eq!(machine.tick(now + 10, &page), [Effect::MakeSpare]);
}

#[test]
fn warned_instance_gets_a_spare_if_a_fork_is_slow_but_fits_into_the_interval() {
    for (fork_ms, recovery, standby, gets_spare) in [
        // A fork is slow from 2 ms, and fits up to a quarter of the 100 ms interval.
        (1, Recovery::Restart, None, false),
        (2, Recovery::Restart, None, true),
        (25, Recovery::Restart, None, true),
        (26, Recovery::Restart, None, false),
        // The policy QUIT and SAM_STANDBY=0 each rule out a spare.
        (2, Recovery::Quit, None, false),
        (2, Recovery::Restart, Some(false), false),
    ] {
        let case = format!("fork of {fork_ms} ms, {recovery:?}, standby: {standby:?}");
        let mut machine = Machine::new(rules(recovery, with_standby(standby)), None);
        machine.note_fork(ms(fork_ms));
        machine.report_launch(1000);

        let while_healthy = machine.tick(1050, &started(1000));
        assert_eq!(while_healthy, [], "{case}");

        let at_warning = machine.tick(1100, &started(1000));
        assert_eq!(
            at_warning.contains(&Effect::MakeSpare),
            gets_spare,
            "{case}"
        );

        machine.step(1110, Event::SpareMade, &started(1000));
        let at_recovery = machine.tick(1150, &started(1149));
        assert_eq!(
            at_recovery.contains(&Effect::DropSpare),
            gets_spare,
            "{case}"
        );

        // The next wake-up is for the inspection 1 ms before the deadline, not for another spare.
        assert_eq!(machine.wake_at_ms(), Some(1149 + 100 - 1), "{case}");
    }
}

#[test]
fn spare_is_kept_after_two_slow_forks_in_a_row_until_a_termination_signal() {
    // A fork is slow from 2 ms.
    for (forks_ms, standby, gets_spare) in [
        ([2, 2], None, true),
        ([1, 50], None, false),
        ([50, 1], None, false),
        ([2, 2], Some(false), false),
    ] {
        let mut machine = machine_with(with_standby(standby));
        for fork_ms in forks_ms {
            machine.note_fork(ms(fork_ms));
        }
        machine.crash_and_restart(1010);
        let mut terminated = machine.clone();

        // The spare is forked 2 ms after the launch.
        let effects = machine.tick(1012, &started(1011));
        assert_eq!(effects == [Effect::MakeSpare], gets_spare, "{forks_ms:?}");
        assert_eq!(machine.tick(1050, &started(1049)), [], "the spare is kept");

        // If SIGTERM arrives before that, none is forked.
        terminated.step(1011, TERM, &started(1011));
        assert_eq!(terminated.tick(1012, &started(1011)), []);
    }
}

#[test]
fn fork_handler_that_starts_a_thread_prevents_only_the_default_spare() {
    for (standby, fork_starts_threads, gets_spare) in [
        (None, false, true),
        (None, true, false),
        (Some(true), true, true),
    ] {
        let mut machine = machine_with(with_standby(standby));
        // Two slow forks in a row call for a spare by default.
        machine.note_fork(ms(5));
        machine.note_fork(ms(5));
        let page = View {
            fork_starts_threads,
            ..started(1001)
        };

        let effects = machine.tick(1010, &page);

        assert_eq!(
            effects.contains(&Effect::MakeSpare),
            gets_spare,
            "{standby:?}"
        );
    }
}
