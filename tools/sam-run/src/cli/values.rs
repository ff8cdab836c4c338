//! Parsers for the option values that the engine has no parser for: addresses, paths, modes, keywords
//! and commands.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::builder::{EnumValueParser, PossibleValue, TypedValueParser};
use clap::{Arg, Command, ValueEnum};
use libsam::engine::settings::values::{Parsed, signal_or_none};
use libsam::engine::signal::Signal;

use super::host::missing_brackets;

/// The longest name of a socket that systemd allows in LISTEN_FDNAMES.
const MAX_NAME_BYTES: usize = 255;

/// The characters that only a shell can interpret.
const SHELL_SYNTAX: &[u8] = b"|&;<>()$`\n";

/// Formats a time in the syntax of the options, such as `10s` or `1500ms`.
pub fn format_time(time: Duration) -> String {
    match time.as_millis() {
        ms if ms % 1000 == 0 => format!("{}s", ms / 1000),
        ms => format!("{ms}ms"),
    }
}

/// Parses the value of `--warn-signal` into the number of a signal, or 0 for none.
pub fn warn_signal(text: &str) -> Parsed<i32> {
    Ok(signal_or_none(text)?.map_or(0, Signal::number))
}

/// An address on which the program listens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    Tcp(SocketAddr),
    /// A TCP port on all addresses: an IPv6 socket that takes IPv4 clients too, or an IPv4 socket
    /// where there is no IPv6. systemd reads a bare port in the same way.
    Port(u16),
    /// The path of a Unix stream socket.
    Unix(PathBuf),
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Tcp(address) => address.fmt(f),
            Address::Port(port) => write!(f, "port {port}"),
            Address::Unix(path) => path.display().fmt(f),
        }
    }
}

/// Parses `PORT`, `ADDR:PORT` or an absolute path, each with an optional scheme.
pub fn address(text: &OsStr) -> Result<Address, String> {
    const EXPECTED: &str =
        "expected PORT, ADDR:PORT with a numeric address such as 0.0.0.0:80, or unix:PATH";

    // An environment file may add blanks or a carriage return, which no client has in its path.
    let bytes = text.as_bytes().trim_ascii();
    let path = match bytes.strip_prefix(b"unix:") {
        // unix:///run/x is Docker's spelling. Only the last of the three slashes starts the path.
        Some(path) if path.starts_with(b"///") => &path[2..],
        Some(path) if !path.starts_with(b"/") => {
            return Err("expected an absolute path after unix:".to_owned());
        }
        Some(path) => path,
        None => bytes,
    };
    if path.starts_with(b"/") {
        return Ok(Address::Unix(OsStr::from_bytes(path).into()));
    }

    let text = text.to_str().unwrap_or_default().trim();
    let text = text
        .strip_prefix("tcp://")
        .or(text.strip_prefix("tcp:"))
        .unwrap_or(text);
    tcp_address(text).ok_or_else(|| missing_brackets(text).unwrap_or(EXPECTED.to_owned()))
}

fn tcp_address(text: &str) -> Option<Address> {
    if let Ok(address) = text.parse() {
        return Some(Address::Tcp(address));
    }

    let (host, port) = text.split_once(':').unwrap_or(("", text));
    let port = decimal(port)?;
    match host.to_ascii_lowercase().as_str() {
        "" | "*" => Some(Address::Port(port)),
        "localhost" => Some(Address::Tcp((Ipv4Addr::LOCALHOST, port).into())),
        _ => None,
    }
}

/// Parses digits without a sign.
fn decimal<T: FromStr>(text: &str) -> Option<T> {
    if text.starts_with('+') {
        None
    } else {
        text.parse().ok()
    }
}

/// Parses one of the codes of `--no-restart-on`.
pub fn exit_code(text: &str) -> Result<u8, String> {
    decimal(text.trim())
        .ok_or_else(|| "expected exit codes from 0 to 255, separated by commas".to_owned())
}

/// The value of `--listen`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listen {
    /// The name in LISTEN_FDNAMES.
    pub name: Option<String>,
    pub address: Address,
}

/// Parses an address, preceded by `NAME=` if the socket has a name (sd_listen_fds_with_names(3)).
pub fn listen(text: OsString) -> Result<Listen, String> {
    let bytes = text.as_bytes().trim_ascii();
    // An equals sign after a colon or a slash is part of a path.
    let separator = bytes.iter().position(|byte| b"=:/".contains(byte));
    let Some(end) = separator.filter(|&index| bytes[index] == b'=') else {
        return Ok(Listen {
            name: None,
            address: address(&text)?,
        });
    };

    let name = &bytes[..end];
    let has_valid_length = (1..=MAX_NAME_BYTES).contains(&name.len());
    if !has_valid_length || !name.iter().all(u8::is_ascii_graphic) {
        return Err(
            "expected a name of 1 to 255 ASCII characters without spaces and colons".to_owned(),
        );
    }
    Ok(Listen {
        name: Some(String::from_utf8_lossy(name).into_owned()),
        address: address(OsStr::from_bytes(&bytes[end + 1..]))?,
    })
}

/// Parses the path of a file, without the blanks or the carriage return that an environment file
/// may add.
pub fn path(text: OsString) -> Result<PathBuf, String> {
    match text.as_bytes().trim_ascii() {
        [] => Err("expected the path of a file".to_owned()),
        path => Ok(OsStr::from_bytes(path).into()),
    }
}

/// Parses the mode of a file in octal digits, such as `0660`.
pub fn mode(text: &str) -> Result<u32, String> {
    let text = text.trim();
    match u32::from_str_radix(text, 8) {
        Ok(mode) if mode <= 0o777 && !text.starts_with('+') => Ok(mode),
        _ => Err("expected octal digits, such as 0660".to_owned()),
    }
}

/// Parses one of the words of `T`. Unlike clap's own parser, it ignores surrounding whitespace.
#[derive(Clone)]
pub struct Keyword<T: ValueEnum + Send + Sync + 'static>(pub EnumValueParser<T>);

impl<T: ValueEnum + Send + Sync + 'static> TypedValueParser for Keyword<T> {
    type Value = T;

    fn parse_ref(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        text: &OsStr,
    ) -> Result<T, clap::Error> {
        let word = OsStr::from_bytes(text.as_bytes().trim_ascii());
        self.0.parse_ref(command, arg, word)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        self.0.possible_values()
    }
}

/// The shell that runs checks.
pub const SHELL: &str = "/bin/sh";

/// Returns the command of a check.
///
/// # Errors
/// The command is blank, as when a shell variable is not set. Such a check would always pass.
pub fn check(text: OsString) -> Result<OsString, String> {
    let is_blank = text.as_bytes().iter().all(u8::is_ascii_whitespace);
    if is_blank {
        return Err("expected a command".to_owned());
    }
    Ok(text)
}

/// Returns the program and the arguments that run a check. Without a shell, the command is split
/// into words as a shell would split it.
///
/// # Errors
/// There is no shell, and the command needs one.
pub fn check_words(command: &OsStr, has_shell: bool) -> Result<Vec<OsString>, String> {
    if has_shell {
        return Ok(vec![SHELL.into(), "-c".into(), command.to_owned()]);
    }

    let command = command.as_bytes();
    let needs_shell = command.iter().any(|byte| SHELL_SYNTAX.contains(byte));
    let words = shlex::bytes::split(command).unwrap_or_default();
    if needs_shell || words.is_empty() {
        return Err(format!(
            "--check needs {SHELL} for anything but a program and its arguments"
        ));
    }
    Ok(words.into_iter().map(OsString::from_vec).collect())
}

#[cfg(test)]
mod tests {
    use libsam::engine::settings::values::time;

    use super::*;

    // The values of the second argument of `check_words`.
    const HAS_SHELL: bool = true;
    const NO_SHELL: bool = false;

    #[test]
    fn time_is_formatted_as_it_is_parsed() {
        for text in ["1ms", "1500ms", "10s"] {
            assert_eq!(format_time(time(text).unwrap()), text);
        }
    }

    #[test]
    fn address_is_numeric_or_a_path() {
        let address = |text: &str| address(text.as_ref());
        assert_eq!(
            address("127.0.0.1:80"),
            Ok(Address::Tcp("127.0.0.1:80".parse().unwrap()))
        );
        assert_eq!(
            address("[::]:80"),
            Ok(Address::Tcp("[::]:80".parse().unwrap()))
        );
        assert_eq!(address("unix:/run/x"), Ok(Address::Unix("/run/x".into())));
    }

    #[test]
    fn malformed_address_is_refused() {
        for text in [
            "",
            "+80",
            "example.org:80",
            "udp://127.0.0.1:80",
            "unix:",
            "unix:x",
            "::1:80:",
            "127.0.0.1:65536",
        ] {
            assert!(address(text.as_ref()).is_err(), "{text:?}");
        }
    }

    #[test]
    fn address_may_be_spelled_as_for_other_servers() {
        let loopback = Address::Tcp("127.0.0.1:80".parse().unwrap());
        for (texts, expected) in [
            (&["80", ":80", "*:80", "tcp://:80"][..], Address::Port(80)),
            (
                &["localhost:80", "tcp://127.0.0.1:80", "tcp:localhost:80"],
                loopback,
            ),
            (&["/run/x", "unix:///run/x"], Address::Unix("/run/x".into())),
        ] {
            for text in texts {
                assert_eq!(address(text.as_ref()), Ok(expected.clone()), "{text}");
            }
        }
    }

    #[test]
    fn whitespace_around_a_socket_path_is_removed() {
        for text in [
            "/run/a b\r",
            " unix:/run/a b ",
            "\tweb=/run/a b\r\n",
            "web= /run/a b",
        ] {
            let address = listen(text.into()).unwrap().address;

            assert_eq!(address, Address::Unix("/run/a b".into()), "{text:?}");
        }
    }

    #[test]
    fn socket_may_have_a_name() {
        let named = |name: Option<&str>, text: &str| {
            Ok(Listen {
                name: name.map(str::to_owned),
                address: address(text.as_ref()).unwrap(),
            })
        };
        let listen = |text: &str| listen(text.into());

        assert_eq!(listen("http=0.0.0.0:80"), named(Some("http"), "0.0.0.0:80"));
        assert_eq!(listen("a=unix:/run/a=b"), named(Some("a"), "unix:/run/a=b"));
        // An equals sign inside the path does not introduce a name.
        assert_eq!(listen("unix:/run/a=b"), named(None, "unix:/run/a=b"));
    }

    #[test]
    fn socket_with_an_invalid_name_or_without_an_address_is_refused() {
        for text in ["=0.0.0.0:80", "a b=0.0.0.0:80", "http=", "http"] {
            assert!(listen(text.into()).is_err(), "{text:?}");
        }
    }

    fn os_string(bytes: &[u8]) -> OsString {
        OsString::from_vec(bytes.to_vec())
    }

    #[test]
    fn socket_path_need_not_be_utf_8() {
        let named = listen(os_string(b"a=unix:/caf\xe9")).unwrap();
        assert_eq!(named.name.as_deref(), Some("a"));
        assert_eq!(named.address, Address::Unix(os_string(b"/caf\xe9").into()));

        let unnamed = listen(os_string(b"unix:/\xe9=x")).unwrap();
        assert_eq!(unnamed.address, Address::Unix(os_string(b"/\xe9=x").into()));
    }

    #[test]
    fn socket_name_and_host_must_be_utf_8() {
        assert!(listen(os_string(b"\xe9=unix:/x")).is_err());
        assert!(listen(os_string(b"\xe9:80")).is_err());
    }

    #[test]
    fn check_need_not_be_utf_8() {
        let words = check_words(&os_string(b"test -d '\xe9 x'"), NO_SHELL).unwrap();

        assert_eq!(words[2], os_string(b"\xe9 x"));
    }

    #[test]
    fn path_loses_surrounding_whitespace_and_must_not_be_blank() {
        assert_eq!(path(" a b.pid\r".into()), Ok("a b.pid".into()));
        assert!(path(" ".into()).is_err());
    }

    #[test]
    fn mode_is_octal() {
        assert_eq!(mode("0660"), Ok(0o660));
        assert_eq!(mode("600"), Ok(0o600));
        assert_eq!(mode("0"), Ok(0));

        for text in ["", "888", "1777", "-1", "+7", "rw"] {
            assert!(mode(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn blank_check_is_refused() {
        for text in ["", " ", "\t\n"] {
            assert!(check(text.into()).is_err(), "{text:?}");
        }
        assert_eq!(check("true".into()), Ok("true".into()));
    }

    #[test]
    fn check_without_a_shell_is_split_as_a_shell_would_split_it() {
        let words = check_words("probe --name 'a b' \"c\"".as_ref(), NO_SHELL).unwrap();

        assert_eq!(words, ["probe", "--name", "a b", "c"]);
    }

    #[test]
    fn check_that_needs_a_missing_shell_is_refused() {
        for command in ["", "a | b", "a; b", "a && b", "a $HOME", "a >b", "a 'b"] {
            assert!(
                check_words(command.as_ref(), NO_SHELL).is_err(),
                "{command}"
            );
        }
    }

    #[test]
    fn check_is_passed_to_the_shell_if_there_is_one() {
        let words = check_words("a | b".as_ref(), HAS_SHELL).unwrap();

        assert_eq!(words, ["/bin/sh", "-c", "a | b"]);
    }
}
