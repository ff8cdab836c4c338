use std::fmt::{self, Write};

/// The name of a worker thread as the words of a control page hold it: any 32 bytes, filled up with zeros.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct WorkerName(pub(super) [u64; 4]);

impl WorkerName {
    pub fn new(name: &str) -> WorkerName {
        let mut bytes = name.bytes();
        WorkerName(
            [(); 4].map(|()| u64::from_ne_bytes([(); 8].map(|()| bytes.next().unwrap_or(0)))),
        )
    }
}

/// Writes only printable ASCII without `"` and `\`, so that a hostile name cannot leave its quotes in a log line.
impl fmt::Display for WorkerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for byte in self
            .0
            .iter()
            .flat_map(|word| word.to_ne_bytes())
            .take_while(|&byte| byte != 0)
        {
            let is_plain = matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\');
            f.write_char(if is_plain { byte.into() } else { '?' })?;
        }
        Ok(())
    }
}
