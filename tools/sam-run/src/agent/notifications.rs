//! The notifications of the program, see sd_notify(3).

use nix::unistd::Pid;

use super::Agent;
use crate::cli::options::Restart;
use crate::notify::message::{MAX_BYTES, Message, Notification, is_too_long};
use crate::state::Event;
use crate::sys::datagram::Received;

/// The number of messages that are read before signals and timers get their turn.
const MAX_BATCH: usize = 64;

const TOO_LONG: &str = "it is longer than the limit of 4096 bytes";
const _: () = assert!(MAX_BYTES == 4096);

impl Agent {
    pub(super) fn read_notifications(&mut self) {
        for _ in 0..MAX_BATCH {
            let Some(received) = self.notify.receive() else {
                return;
            };

            // systemd-notify(1) waits until a second message (BARRIER=1) has been received, so it
            // can still be looked up as the sender of the first.
            match self.accept(&received) {
                Ok(message) => self.handle_message(message),
                Err(reason) => self.log_rejection(received.sender.pid, reason),
            }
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

    /// Returns the parsed message, or the reason for ignoring it.
    fn accept(&self, received: &Received) -> Result<Message, &'static str> {
        let access = self.setup.options.notify_access;
        self.main
            .check_sender(received.sender, access, self.notify.is_secret())?;

        if is_too_long(&received.bytes) {
            return Err(TOO_LONG);
        }
        Message::parse(&received.bytes).ok_or("it is malformed (it contains a NUL byte)")
    }

    fn handle_message(&mut self, mut message: Message) {
        if let Some(status) = message.status.take() {
            self.evidence.status = Some(status);
            self.publish_evidence();
        }

        for &notification in &message.notifications {
            match notification {
                Notification::MainPid(pid) => self.set_main_process(Pid::from_raw(pid), ""),
                _ => self.handle(Event::Notified(notification)),
            }
        }
        self.relay(message);
    }

    /// Forwards the lines of `message` that concern the service manager.
    fn relay(&mut self, mut message: Message) {
        let Some(manager) = &mut self.service_manager else {
            return;
        };

        // A program that gets its stop signal during its start may still complete that start.
        if self.state.is_restarting() {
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
