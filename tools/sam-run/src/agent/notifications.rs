//! The notifications of the program, see sd_notify(3).

use nix::unistd::Pid;

use super::Agent;
use super::main_process::{Rejection, Succession};
use crate::cli::options::{NotifyAccess, Restart};
use crate::named::Named;
use crate::notify::message::{MAX_BYTES, Message, Notification, is_barrier, is_too_long};
use crate::state::Event;
use crate::sys::datagram::{Received, Sender};

/// The number of messages that are read before signals and timers get their turn.
const MAX_BATCH: usize = 64;

const TOO_LONG: &str = "it is longer than the limit of 4096 bytes";
const _: () = assert!(MAX_BYTES == 4096);

const MALFORMED: &str = "it is malformed (it contains a NUL byte)";

const READY_NEEDS_MAIN: &str = "--ready is waiting for READY=1, which --notify-access main-only \
                                accepts only from the main process";

const WATCHDOG_NEEDS_MAIN: &str = "--watchdog is waiting for WATCHDOG=1, which --notify-access \
                                   main-only accepts only from the main process";

/// Returns the parsed message, or the reason for ignoring it.
fn parse(bytes: &[u8]) -> Result<Message, Rejection> {
    if is_too_long(bytes) {
        return Err(Rejection::Invalid(TOO_LONG));
    }
    Message::parse(bytes).ok_or(Rejection::Invalid(MALFORMED))
}

impl Agent {
    pub(super) fn read_notifications(&mut self) {
        for _ in 0..MAX_BATCH {
            let Some(received) = self.notify.receive() else {
                return;
            };

            let parsed = parse(&received.bytes);
            // This precedes the check of the sender, which may exit right after its STOPPING=1.
            let other_sender = match &parsed {
                Ok(message) => self.sender_for_hints(received.sender, message),
                Err(_) => None,
            };

            // systemd-notify(1) waits until a second message (BARRIER=1) has been received, so it
            // can still be looked up as the sender of the first.
            match self.check_sender(received.sender).and(parsed) {
                Ok(message) => self.handle_message(message, other_sender.as_ref()),
                Err(Rejection::NotMain) => self.log_if_awaited(&received),
                Err(Rejection::Invalid(reason)) => self.log_rejection(received.sender.pid, reason),
            }
        }
    }

    /// Logs a message that `main-only` excludes, if its sender may be the server for which
    /// `--ready` or `--watchdog` is waiting.
    fn log_if_awaited(&mut self, received: &Received) {
        // systemd-notify(1) sends the barrier in its own name, even if its message was accepted.
        if is_barrier(&received.bytes) {
            return;
        }

        if self.state.awaits_ready() {
            self.log_rejection(received.sender.pid, READY_NEEDS_MAIN);
        } else if self.state.awaits_first_watchdog() {
            self.log_rejection(received.sender.pid, WATCHDOG_NEEDS_MAIN);
        }
    }

    /// Logs why a message was ignored, once for each reason.
    fn log_rejection(&mut self, pid: i32, reason: &'static str) {
        if self.logged_rejections.contains(&reason) {
            return;
        }

        self.logged_rejections.push(reason);
        self.log.warn(format_args!(
            "ignored a notification of pid {pid}: {reason}"
        ));
    }

    /// Looks up the name of a sender other than the main process, if a hint may need it.
    fn sender_for_hints(&self, sender: Sender, message: &Message) -> Option<Named> {
        let accepts_others = self.setup.options.notify_access != NotifyAccess::MainOnly;
        let may_end_program = message.notifications.iter().any(|notification| {
            matches!(
                notification,
                Notification::Stopping | Notification::MainPid(_)
            )
        });

        let is_needed = accepts_others && may_end_program && !self.main.is_sender(sender);
        is_needed.then(|| Named::new(Pid::from_raw(sender.pid)))
    }

    fn check_sender(&self, sender: Sender) -> Result<(), Rejection> {
        let access = self.setup.options.notify_access;
        self.main
            .check_sender(sender, access, self.notify.is_secret())
    }

    /// Acts on a message. `other_sender` is the result of [`Self::sender_for_hints`].
    fn handle_message(&mut self, mut message: Message, other_sender: Option<&Named>) {
        if let Some(status) = message.status.take() {
            self.evidence.status = Some(status);
            self.publish_evidence();
        }

        for &notification in &message.notifications {
            match notification {
                Notification::MainPid(pid) => {
                    self.set_main_process(Pid::from_raw(pid), Succession::MainPid { other_sender })
                }
                Notification::Stopping => {
                    let is_already_stopping = self.state.has_announced_shutdown();
                    self.access_hints
                        .note_stopping(other_sender, is_already_stopping);
                    self.handle(Event::Notified(notification));
                }
                _ => self.handle(Event::Notified(notification)),
            }
        }
        self.relay(message);
    }

    /// Logs a hint if another process's STOPPING=1 has got the program killed.
    pub(super) fn explain_kill_after_stopping(&mut self) {
        if !self.state.is_killed_after_stopping() {
            return;
        }
        if let Some(hint) = self.access_hints.take_kill_hint(self.main.pid()) {
            self.log.warn(hint);
        }
    }

    /// Forwards the lines of `message` that concern the service manager.
    fn relay(&mut self, mut message: Message) {
        let Some(manager) = &mut self.service_manager else {
            return;
        };

        // A program that gets its stop signal during its start may still complete that start.
        if self.state.is_too_late_for_ready() {
            message.withhold_ready();
        }

        // To the service manager, a program that is going to be restarted is not stopping.
        let is_final =
            self.state.is_stop_requested() || self.setup.options.restart == Restart::Never;
        let mut text = message.relayed;
        if is_final && message.notifications.contains(&Notification::Stopping) {
            text.extend(b"STOPPING=1\n");
        }
        if !text.is_empty() {
            manager.send(text);
        }
    }
}
