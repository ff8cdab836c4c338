//! The kinds of log lines. Their names and message ids are a stable interface, which docs/log.md
//! describes.

/// Defines `LogId` from a table. Each row has the variant, the value of the journal field SAM_STEP,
/// and the MESSAGE_ID.
macro_rules! log_ids {
    ($($(#[$doc:meta])* $id:ident = $name:literal, $message_id:literal;)*) => {
        /// The kind of a log line, such as `started` or `restarted`.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum LogId {
            $($(#[$doc])* $id,)*
        }

        impl LogId {
            pub const ALL: &[LogId] = &[$(LogId::$id),*];

            /// Returns the value of the journal field SAM_STEP.
            pub fn name(self) -> &'static str {
                [$($name),*][self as usize]
            }

            /// Returns the value of the journal field MESSAGE_ID (systemd.journal-fields(7)).
            pub fn message_id(self) -> &'static str {
                [$($message_id),*][self as usize]
            }
        }
    };
}

log_ids! {
    Started = "started", "44e6ea234ee74afb586a448def0708d4";
    /// A program with a real-time priority may keep the supervisor off the CPU.
    Priority = "priority", "e0f985ef1b294d85bf4dd189b976529c";
    /// Threads that the program started before `sam_register` do not exist in the instances.
    Threads = "threads", "7ae31f60cc8997062ffb57c84cb4faea";
    Stopping = "stopping", "6e35da8806a90cfd74f9cdf2a0d44fff";
    /// The instance has been silent for two intervals of its time to shut down.
    SilentShutdown = "silent-shutdown", "5c1f0b7e9a3d4e62b8d47a06c2e9f513";
    Stopped = "stopped", "7b0ced2957b0451eb32c178de8d15d3b";
    Lost = "lost", "8b303b14678bd780e0870cd1dff269c1";
    /// sam-restart has asked for a restart.
    RestartRequested = "restart-requested", "b06842a17002454094b863d868d88f49";
    Restarted = "restarted", "05fc79b3162e06d0ce668693e2e67039";
    Delayed = "delayed", "13b8f5322ec68c450943e25d96c34acf";
    GaveUp = "gave-up", "63994d780dedc36f6c9f488a73fca242";
    Warned = "warned", "c8c4ccfdda5c1a07b6d9b83941dcc93f";
    /// What the threads of a silent instance were doing just before its warning.
    Diagnosis = "diagnosis", "8facb84f4cd6f5696c01802a7540bd42";
    Recovered = "recovered", "ee2275cc85ccd3ce2e37b58538f30b13";
    Killed = "killed", "12e1edcbebd54166ba6cf97021111bfe";
    /// The instance has crashed or exited, and the kernel is still writing its core file or freeing
    /// its memory.
    Dying = "dying", "d0d06879dd3640d3ba94842282179b3b";
    Aborted = "aborted", "8b8daf11d100b77e6034befb7c7740ce";
    Held = "held", "7240391e8e772171f9ab5d8183f9a48d";
    Released = "released", "e555fa302928457f99a05739dccb3e1f";
    /// A signal that usually aborts the instance was forwarded to it.
    PassedOn = "passed-on", "e6e339607bf24ca889bd5d5eb3a0375b";
    Refused = "refused", "fa9e1466480c3f4b48629295dd203996";
    GroupEnded = "group-ended", "9e4a87f734bc80dc9d537366fdf026e7";
    /// The instance exited with 0, and a process that it forked may take its place.
    Left = "left", "a3e7e0e861b3320a88c80004a3e3ef28";
    /// A process that the instance forked is the instance now.
    Adopted = "adopted", "792aa93363efe0040d6a259d50c9dbda";
    QuorumLost = "quorum-lost", "87946181b5e724f374fdf4db2ab22ded";
    QuorumBack = "quorum-back", "9c01cfc1c57e03c6259c952c25484a98";
    CorosyncLost = "corosync-lost", "8d26aaf06e8d967c22f61fdf104748e4";
    CorosyncBack = "corosync-back", "b082316c1b66d1562d2896d67fb3cf43";
    /// corosync has lost the program's keys, so its watchdog service ignores the program for a while.
    WatchdogGrace = "watchdog-grace", "82d77e625a0d4cbbad85b5722d2f2633";
    /// A message could not be sent to the service manager, which may consider the program dead.
    NotifyFailed = "notify-failed", "ad12efbc037f47b2a9e7541319fe69fa";
    /// An environment variable has a value that is not allowed, or an unknown name.
    Setting = "setting", "78e2c094286e8c2e119de9fb7c9902bc";
    /// A call of the program failed because corosync could not be used.
    Corosync = "corosync", "7a443c3bdcd905e80d0f3097d9be623a";
    /// A call of the program failed because its child processes would be in a new namespace.
    Namespace = "namespace", "f040e07bb3f142a0a889ed9e007dfae8";
    /// A line of sam-run about the program that it runs.
    Program = "program", "c3ec4e9f7f40732ca7835f2c643aff35";
    LinesLost = "lines-lost", "a3d5f4f4bf8cb34ae70252c452ed6b53";
    Internal = "internal", "e470e28b79b97cfc989f81ef22593034";
}

impl LogId {
    /// Returns `true` if the line reports that a problem is over, such as a loss of quorum.
    pub fn is_recovery(self) -> bool {
        matches!(
            self,
            LogId::Recovered | LogId::QuorumBack | LogId::CorosyncBack
        )
    }
}
