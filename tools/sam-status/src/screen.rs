//! Adapts the output to the terminal, if there is one.

use std::env;
use std::io::IsTerminal;
use std::os::fd::AsFd;

use terminal_size::{Height, Width, terminal_size_of};

use crate::table::Style;

// Escape sequences from console_codes(4).
const CURSOR_HOME: &str = "\x1b[H";
const CLEAR_REST_OF_LINE: &str = "\x1b[K";
const CLEAR_REST_OF_SCREEN: &str = "\x1b[J";

/// The properties of an output stream.
#[derive(Debug)]
pub struct Screen {
    /// `None` unless the output is a terminal of a known size.
    size: Option<Size>,
    color: bool,
}

#[derive(Debug, Clone, Copy)]
struct Size {
    columns: u16,
    rows: u16,
}

impl Screen {
    pub fn new(output: &(impl AsFd + IsTerminal)) -> Screen {
        if !output.is_terminal() {
            return Screen {
                size: None,
                color: false,
            };
        }

        let size = match terminal_size_of(output) {
            // A serial console reports a size of zero.
            Some((Width(columns @ 1..), Height(rows @ 1..))) => Some(Size { columns, rows }),
            _ => None,
        };
        Screen {
            size,
            color: user_wants_color(),
        }
    }

    /// Returns whether the output is a terminal of a known size.
    pub fn is_terminal(&self) -> bool {
        self.size.is_some()
    }

    /// Returns the style for a table. With `wide`, it has all columns even if they do not fit.
    pub fn table_style(&self, wide: bool) -> Style {
        let width = match self.size {
            Some(size) if !wide => Some(size.columns),
            _ => None,
        };
        Style {
            width,
            color: self.color,
        }
    }

    /// Returns the text that redraws the screen for `--watch`.
    ///
    /// The table is truncated so that its heading does not scroll away.
    pub fn frame(&self, title: &str, notes: &[String], table: &str) -> String {
        let mut lines = vec![title.to_owned()];
        lines.extend_from_slice(notes);
        lines.extend(table.lines().map(str::to_owned));

        // The last row stays free for the cursor, and later for the shell's prompt.
        let rows = self.size.map_or(u16::MAX, |size| size.rows);
        let height = usize::from(rows.saturating_sub(1));
        if lines.len() > height {
            // Make room for the line that counts the hidden ones.
            let hidden = lines.split_off(height.saturating_sub(1));
            lines.push(format!("({} more)", hidden.len()));
        }

        // Overwrite the previous frame. Clearing the screen first would make it flicker.
        let mut frame = CURSOR_HOME.to_owned();
        for line in lines {
            frame += &format!("{line}{CLEAR_REST_OF_LINE}\n");
        }
        frame + CLEAR_REST_OF_SCREEN
    }
}

/// See <https://no-color.org>.
fn user_wants_color() -> bool {
    let no_color = env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    let is_dumb = env::var_os("TERM").is_some_and(|term| term == "dumb");
    !no_color && !is_dumb
}

#[cfg(test)]
mod tests {
    use super::*;

    fn screen(rows: u16) -> Screen {
        Screen {
            size: Some(Size { columns: 80, rows }),
            color: false,
        }
    }

    /// Returns the lines that a frame shows.
    fn shown(frame: &str) -> Vec<String> {
        let text = frame
            .strip_prefix("\x1b[H")
            .unwrap()
            .strip_suffix("\x1b[K\n\x1b[J")
            .unwrap();
        text.split("\x1b[K\n").map(str::to_owned).collect()
    }

    #[test]
    fn frame_keeps_the_heading_and_cuts_the_table_off_at_the_height() {
        let notes = ["note".to_owned()];
        let table = "HEAD\na\nb\nc\n";

        // The six lines need seven rows, because the last row stays free.
        assert_eq!(
            shown(&screen(7).frame("sum", &notes, table)),
            ["sum", "note", "HEAD", "a", "b", "c"]
        );

        // With fewer rows, the last line counts the hidden ones.
        assert_eq!(
            shown(&screen(6).frame("sum", &notes, table)),
            ["sum", "note", "HEAD", "a", "(2 more)"]
        );
        assert_eq!(shown(&screen(2).frame("sum", &notes, table)), ["(6 more)"]);
    }

    #[test]
    fn wide_table_has_no_limit() {
        // The screen has 80 columns.
        for (wide, width) in [(false, Some(80)), (true, None)] {
            assert_eq!(screen(9).table_style(wide).width, width);
        }
    }

    #[test]
    fn table_has_no_limit_if_the_output_is_not_a_terminal() {
        let pipe = Screen {
            size: None,
            color: false,
        };

        assert_eq!(pipe.table_style(false).width, None);
    }
}
