//! As much of HTTP/1.1 as `--check-http` needs: one GET request, and the status of the response.

use std::fmt;
use std::io::{self, BufRead};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The most bytes that are read before the status line of the final response.
const MAX_HEAD_BYTES: u64 = 64 * 1024;

/// The URL of a check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Url {
    /// The host and the port as they were given.
    authority: String,
    /// A name or an address, without brackets.
    pub host: String,
    pub port: u16,
    /// The path and the query.
    target: String,
}

impl Url {
    /// Parses `http://HOST[:PORT][/PATH]`. The scheme may be left out, and so may the host if there
    /// is a port.
    pub fn parse(text: &str) -> Result<Url, String> {
        let text = text.trim();
        let rest = match text
            .split_once("://")
            .filter(|(scheme, _)| !scheme.contains('/'))
        {
            None => text,
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => rest,
            Some((scheme, _)) if scheme.eq_ignore_ascii_case("https") => {
                return Err("https is not supported: use --check with a client, such as --check 'curl -fs URL'".into());
            }
            Some(_) => return Err("expected a URL that begins with http://".into()),
        };
        if !rest.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("spaces and characters outside ASCII must be percent-encoded".into());
        }

        let rest = rest
            .split_once('#')
            .map_or(rest, |(before_fragment, _)| before_fragment);
        let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        if authority.contains('@') {
            return Err(
                "a user name is not supported: use --check with a client such as curl".into(),
            );
        }

        let authority = if authority.starts_with(':') {
            format!("localhost{authority}")
        } else {
            authority.to_owned()
        };
        let (host, port) = split_authority(&authority)
            .ok_or("expected a URL such as http://127.0.0.1:8080/health")?;
        Ok(Url {
            host: host.to_owned(),
            port,
            target: format!("/{}", target.strip_prefix('/').unwrap_or(target)),
            authority,
        })
    }

    /// Returns the addresses of the host if no name service is needed to find them.
    pub fn known_addresses(&self) -> Option<Vec<SocketAddr>> {
        let addresses: Vec<IpAddr> = if self.host.eq_ignore_ascii_case("localhost") {
            vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]
        } else {
            vec![self.host.parse().ok()?]
        };
        Some(
            addresses
                .into_iter()
                .map(|address| SocketAddr::new(address, self.port))
                .collect(),
        )
    }

    pub fn request(&self) -> String {
        format!(
            "GET {} HTTP/1.1\r\nHost: {}\r\nUser-Agent: sam-run/{}\r\nAccept: */*\r\nConnection: close\r\n\r\n",
            self.target,
            self.authority,
            env!("CARGO_PKG_VERSION")
        )
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "http://{}{}", self.authority, self.target)
    }
}

fn split_authority(authority: &str) -> Option<(&str, u16)> {
    let (host, rest) = match authority.strip_prefix('[') {
        Some(bracketed) => bracketed
            .split_once(']')
            .filter(|(host, _)| host.parse::<Ipv6Addr>().is_ok())?,
        None => authority.split_at(authority.find(':').unwrap_or(authority.len())),
    };
    let port = if rest.is_empty() {
        80
    } else {
        rest.strip_prefix(':')?.parse().ok()?
    };

    // A bare number is a port, and getaddrinfo(3) would take it for an address.
    let is_number = host.bytes().all(|byte| byte.is_ascii_digit());
    (!is_number && port != 0).then_some((host, port))
}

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
        if !(100..200).contains(&status) || status == 101 {
            return Ok(status);
        }

        for header in lines.by_ref() {
            if header?.trim_ascii().is_empty() {
                break;
            }
        }
    }
}

fn parse_status_line(line: &[u8]) -> Option<u16> {
    let line = String::from_utf8_lossy(line);
    let code = line
        .strip_prefix("HTTP/")?
        .split_ascii_whitespace()
        .nth(1)?;
    code.parse()
        .ok()
        .filter(|status| (100..1000).contains(status))
}

/// Returns `true` if a check passes with this status. Kubernetes draws the same lines.
pub fn is_success(status: u16) -> bool {
    (200..400).contains(&status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_is_read_as_curl_reads_it() {
        for (text, host, port, shown) in [
            (
                "http://127.0.0.1:8080/health",
                "127.0.0.1",
                8080,
                "http://127.0.0.1:8080/health",
            ),
            ("HTTP://web", "web", 80, "http://web/"),
            (
                "localhost:81?full=1#top",
                "localhost",
                81,
                "http://localhost:81/?full=1",
            ),
            (
                ":8080/go?to=http://x",
                "localhost",
                8080,
                "http://localhost:8080/go?to=http://x",
            ),
            ("http://[::1]:8080/", "::1", 8080, "http://[::1]:8080/"),
        ] {
            let url = Url::parse(text).unwrap();
            assert_eq!(
                (url.host.as_str(), url.port, url.to_string().as_str()),
                (host, port, shown)
            );
        }
    }

    #[test]
    fn url_that_cannot_be_checked_is_refused() {
        assert!(Url::parse("https://x/").unwrap_err().contains("--check "));
        for text in [
            "",
            "8080",
            "/health",
            "ftp://x",
            "http://",
            "x:0",
            "x:65536",
            "x:",
            "[x]",
            "a:b@x",
            "x/a b",
            "x/\r\nA: b",
        ] {
            assert!(Url::parse(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn status_is_that_of_the_final_response() {
        let status = |response: &str| read_status(response.as_bytes()).ok();
        assert_eq!(status("HTTP/1.0 204\r\n"), Some(204));
        assert_eq!(
            status("HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\nHTTP/1.1 503 Busy\r\n"),
            Some(503)
        );
        for response in [
            "",
            "SSH-2.0-x 200\r\n",
            "HTTP/1.1 20\r\n",
            "HTTP/1.1 100 Continue\r\n\r\n",
        ] {
            assert_eq!(status(response), None, "{response:?}");
        }
        assert_eq!(
            [199, 200, 399, 400].map(is_success),
            [false, true, true, false]
        );
    }

    #[test]
    fn endless_response_is_not_read_to_its_end() {
        assert!(read_status(io::BufReader::new(io::repeat(b'x'))).is_err());
    }
}
