//! `docs/log.md` lists every log event.

use libsam::engine::log::LogId;

use crate::common::shell::read;

/// Returns the name and the message id of each row in the table of `LogId`.
fn log_ids(source: &str) -> Vec<(&str, &str)> {
    let (_, table) = source.split_once("\nlog_ids! {").expect("the table");
    let (table, _) = table.split_once("\n}").expect("the end of the table");

    let mut ids = Vec::new();
    for line in table.lines().map(str::trim) {
        if line.is_empty() || line.starts_with("//") {
            continue;
        }
        // A row has the form `Variant = "name", "message id";`.
        match line.split('"').collect::<Vec<_>>()[..] {
            [_, name, _, message_id, _] => ids.push((name, message_id)),
            _ => panic!("expected a name and a message id: {line}"),
        }
    }
    ids
}

fn documentation_lists_every_event_with_its_message_id() {
    let source = read("libsam/src/log/id.rs");
    let ids = log_ids(&source);

    // Check one known row, to make sure that the table was parsed correctly.
    assert!(ids.contains(&(LogId::Started.name(), LogId::Started.message_id())));

    let text = read("docs/log.md");
    for (name, message_id) in ids {
        let row = format!("| `{name}` | {message_id} |");
        assert!(text.contains(&row), "docs/log.md has no row {row}");
    }
}

crate::common::runner::tests![documentation_lists_every_event_with_its_message_id];
