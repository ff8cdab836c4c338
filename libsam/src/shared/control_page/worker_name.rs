use std::fmt::{self, Write};

/// The name of a worker thread as stored on the control page: up to 32 arbitrary bytes, padded with
/// zeros.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct WorkerName(pub(super) [u64; 4]);

impl WorkerName {
    /// Packs `name` into words, truncating it if necessary.
    pub fn new(name: &str) -> WorkerName {
        let mut words = [[0; 8]; 4];
        for (target, byte) in words.as_flattened_mut().iter_mut().zip(name.bytes()) {
            *target = byte;
        }
        WorkerName(words.map(u64::from_ne_bytes))
    }
}

/// Replaces `"`, `\` and anything but printable ASCII with `?`, so that a hostile name cannot break
/// out of its quotes in a log line.
impl fmt::Display for WorkerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.0.iter().flat_map(|word| word.to_ne_bytes());
        for byte in bytes.take_while(|&byte| byte != 0) {
            let is_plain = matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\');
            f.write_char(if is_plain { byte.into() } else { '?' })?;
        }
        Ok(())
    }
}
