//! The lines of the library's log on standard error. These phrases are the only place where the tests depend on the wording;
//! docs/log.md lists the steps.

/// A phrase and the step of the lines that have it. The first phrase that fits counts.
const PHRASES: [(&str, &str); 37] = [
    (" was stuck: ", "diagnosis"),
    ("supervising instance", "started"),
    (": SIGABRT from process", "passed-on"),
    ("started before sam_register", "threads"),
    ("stopping: ", "stopping"),
    ("stopped: ", "stopped"),
    ("restarted as", "restarted"),
    ("is started in", "delayed"),
    ("could not be started", "delayed"),
    ("restart limit reached", "gave-up"),
    ("without supervision", "gave-up"),
    ("cannot be started", "gave-up"),
    (" recovered ", "recovered"),
    ("and is restarted", "lost"),
    ("service manager sent SIGABRT", "aborted"),
    ("did not end within", "killed"),
    ("still dying", "killed"),
    ("keeps the kernel busy", "dying"),
    ("service manager could not be told", "notify-failed"),
    ("still silent", "killed"),
    ("still runs", "killed"),
    ("silent for", "warned"),
    ("SIGKILL follows", "warned"),
    ("is traced by", "held"),
    ("no longer traced", "released"),
    ("cannot be sent", "refused"),
    ("left behind", "group-ended"),
    ("may have gone into the background", "left"),
    ("is supervised in its place", "adopted"),
    ("quorum lost", "quorum-lost"),
    ("quorum regained", "quorum-back"),
    ("connecting again", "corosync-lost"),
    ("connection to corosync regained", "corosync-back"),
    ("lost before this line", "lines-lost"),
    ("child processes of the program", "namespace"),
    (", the supervisor ends", "lost"),
    ("SAM_", "setting"),
];

/// Returns the step of a log line.
pub fn event_of(line: &str) -> &'static str {
    let phrase = PHRASES.iter().find(|(phrase, _)| line.contains(phrase));
    phrase
        .unwrap_or_else(|| panic!("a log line of no known step: {line:?}"))
        .1
}
