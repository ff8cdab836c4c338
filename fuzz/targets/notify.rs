//! A message that a program sends to NOTIFY_SOCKET.

#![no_main]

use sam_run::notify::message::{MAX_BYTES, Message, Notification};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Some(message) = Message::parse(bytes) else {
        return;
    };

    for notification in &message.notifications {
        if let Notification::MainPid(pid) = notification {
            assert!(*pid > 1);
        }
    }

    // Each relayed line ends in a newline, which the last line of the message may have lacked.
    assert!(message.relayed.len() <= MAX_BYTES + 1);
    let lines = message.relayed.strip_suffix(b"\n").unwrap_or_default();
    let relayed = Message::parse(lines).expect("a valid message");
    assert_eq!(relayed.relayed, message.relayed);
    assert_eq!(relayed.status, message.status);

    // The program cannot speak for the supervisor, which is the main process of the service.
    for notification in relayed.notifications {
        assert!(matches!(
            notification,
            Notification::Ready | Notification::Extend(_)
        ));
    }
});
