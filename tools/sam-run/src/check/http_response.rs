//! As much of an HTTP/1.1 response as `--check-http` needs.

use std::io::{self, BufRead};

/// The most bytes that are read before the status line of the final response.
const MAX_HEAD_BYTES: u64 = 64 * 1024;

/// The only status from 100 to 199 that no further response follows.
const SWITCHING_PROTOCOLS: u16 = 101;

/// Reads a response up to its status line, and returns the status code. Skips interim responses,
/// such as `103 Early Hints`.
///
/// # Errors
/// The response is cut off or is not HTTP.
pub fn read_status(response: impl BufRead) -> io::Result<u16> {
    let mut lines = response.take(MAX_HEAD_BYTES).split(b'\n');
    loop {
        let Some(line) = lines.next() else {
            return Err(io::Error::other(
                "the connection was closed without a response",
            ));
        };
        let status = parse_status_line(&line?)
            .ok_or_else(|| io::Error::other("the response is not HTTP"))?;
        let is_interim = (100..200).contains(&status) && status != SWITCHING_PROTOCOLS;
        if !is_interim {
            return Ok(status);
        }

        // Skip the headers of the interim response.
        for header in lines.by_ref() {
            if header?.trim_ascii().is_empty() {
                break;
            }
        }
    }
}

/// Returns the status code in a line such as `HTTP/1.1 200 OK`.
fn parse_status_line(line: &[u8]) -> Option<u16> {
    let line = String::from_utf8_lossy(line);
    let mut words = line.strip_prefix("HTTP/")?.split_ascii_whitespace();

    // The first word is the version, and the second is the status code, which has three digits.
    let status = words.nth(1)?.parse().ok()?;
    (100..1000).contains(&status).then_some(status)
}

/// Returns `true` if a check passes with this status. Kubernetes accepts the same range.
pub fn is_success(status: u16) -> bool {
    (200..400).contains(&status)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(response: &str) -> Option<u16> {
        read_status(response.as_bytes()).ok()
    }

    #[test]
    fn status_is_that_of_the_final_response() {
        assert_eq!(status("HTTP/1.0 204\r\n"), Some(204));
        assert_eq!(
            status("HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\nHTTP/1.1 503 Busy\r\n"),
            Some(503)
        );
    }

    #[test]
    fn malformed_or_incomplete_response_has_no_status() {
        for response in [
            "",
            "SSH-2.0-x 200\r\n",
            "HTTP/1.1 20\r\n",
            "HTTP/1.1 100 Continue\r\n\r\n",
        ] {
            assert_eq!(status(response), None, "{response:?}");
        }
    }

    #[test]
    fn status_from_200_to_399_is_a_success() {
        assert!(!is_success(199));
        assert!(is_success(200));
        assert!(is_success(399));
        assert!(!is_success(400));
    }

    #[test]
    fn endless_response_is_not_read_to_its_end() {
        assert!(read_status(io::BufReader::new(io::repeat(b'x'))).is_err());
    }
}
