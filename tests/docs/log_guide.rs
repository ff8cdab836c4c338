//! docs/log.md agrees with the library.

use libsam::engine::log::LogId;

use crate::common::shell::read;

fn documentation_lists_every_event_with_its_message_id() {
    let text = read("docs/log.md");

    for id in LogId::ALL {
        let row = format!("| `{}` | {} |", id.name(), id.message_id());
        assert!(text.contains(&row), "docs/log.md has no row {row}");
    }
}

crate::common::runner::tests![documentation_lists_every_event_with_its_message_id];
