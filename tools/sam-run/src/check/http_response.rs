//! As much of an HTTP/1.1 response as `--check-http` needs.

use std::io::{self, BufRead, Read};

/// The most bytes that are read before the status line of the final response.
const MAX_HEAD_BYTES: u64 = 64 * 1024;

/// The only status from 100 to 199 that no further response follows.
const SWITCHING_PROTOCOLS: u16 = 101;

/// The status codes of responses that never have a body (RFC 9112, section 6.3).
const WITHOUT_BODY: [u16; 3] = [SWITCHING_PROTOCOLS, 204, 304];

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

/// Reads the headers and the body that follow a status line with `status`.
///
/// Stops at the end of the body if the headers say where that is, because a server may keep the
/// connection open in spite of `Connection: close`. Otherwise reads to the end of the input.
///
/// # Errors
/// Reading has failed, or the input ends before the last header or chunk.
pub fn skip_rest(response: &mut impl BufRead, status: u16) -> io::Result<()> {
    let body = read_headers(response)?;
    if WITHOUT_BODY.contains(&status) {
        return Ok(());
    }

    match body {
        Body::Length(length) => skip(response, length),
        Body::Chunked => skip_chunks(response),
        Body::UntilClosed => skip(response, u64::MAX),
    }
}

/// How the end of a body is marked.
enum Body {
    Length(u64),
    Chunked,
    UntilClosed,
}

/// Reads headers up to the empty line after them.
fn read_headers(response: &mut impl BufRead) -> io::Result<Body> {
    let mut length = None;
    let mut is_chunked = false;
    loop {
        let line = read_line(response)?.to_ascii_lowercase();
        if line.is_empty() {
            break;
        }
        match line.split_once(':') {
            Some(("content-length", value)) => length = value.trim().parse().ok(),
            Some(("transfer-encoding", value)) => is_chunked = value.ends_with("chunked"),
            _ => {}
        }
    }

    if is_chunked {
        return Ok(Body::Chunked);
    }
    Ok(length.map_or(Body::UntilClosed, Body::Length))
}

/// Reads a chunked body and its trailers (RFC 9112, section 7.1).
fn skip_chunks(response: &mut impl BufRead) -> io::Result<()> {
    loop {
        let line = read_line(response)?;
        let size = line.split(';').next().unwrap_or_default().trim_end();
        match u64::from_str_radix(size, 16) {
            Ok(0) => return read_headers(response).map(drop),
            Ok(size) => skip(response, size)?,
            // The end of the body can no longer be found.
            Err(_) => return skip(response, u64::MAX),
        }

        // A line break follows the data of each chunk.
        read_line(response)?;
    }
}

/// Reads a line, and returns it without surrounding whitespace.
fn read_line(response: &mut impl BufRead) -> io::Result<String> {
    let mut line = Vec::new();
    if response.read_until(b'\n', &mut line)? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(String::from_utf8_lossy(line.trim_ascii()).into_owned())
}

/// Reads `length` bytes, or up to the end of the input.
fn skip(response: &mut impl BufRead, length: u64) -> io::Result<()> {
    io::copy(&mut response.take(length), &mut io::sink()).map(drop)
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

    /// Returns what is left of `response` after it has been read.
    fn unread(response: &str) -> String {
        let mut bytes = response.as_bytes();
        let status = read_status(&mut bytes).unwrap();
        skip_rest(&mut bytes, status).unwrap();
        String::from_utf8_lossy(bytes).into_owned()
    }

    #[test]
    fn response_is_read_up_to_the_end_that_its_headers_announce() {
        for response in [
            "HTTP/1.1 200 OK\r\nCONTENT-LENGTH:  2\r\n\r\nok",
            "HTTP/1.1 200 OK\nContent-Length: 0\n\n",
            "HTTP/1.1 204 No Content\r\n\r\n",
            "HTTP/1.1 304 Not Modified\r\nContent-Length: 9\r\n\r\n",
            "HTTP/1.1 503 Busy\r\nTransfer-Encoding: gzip, Chunked\r\nContent-Length: 1\r\n\r\n\
             A;x=y\r\n0\r\n\r\n56789\r\n0\r\nTrailer: x\r\n\r\n",
        ] {
            assert_eq!(unread(&format!("{response}next")), "next", "{response:?}");
        }
    }

    #[test]
    fn response_without_a_usable_length_is_read_until_the_server_closes() {
        for response in [
            "HTTP/1.0 200 OK\r\n\r\n",
            "HTTP/1.1 200 OK\r\nContent-Length: many\r\n\r\n",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nno chunk\r\n",
        ] {
            assert_eq!(unread(&format!("{response}more")), "", "{response:?}");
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
