//! The syntax of the host in a URL, or in an address to listen on.

use std::net::{Ipv4Addr, Ipv6Addr};

/// The longest host name, and the longest part between two dots (RFC 1035, section 2.3.4).
const MAX_NAME_BYTES: usize = 253;
const MAX_LABEL_BYTES: usize = 63;

/// Returns `true` if `host` has the form of a host name. Unlike RFC 1123, this allows underscores,
/// which are common in the names of containers.
pub fn is_name(host: &str) -> bool {
    let name = host.strip_suffix('.').unwrap_or(host);

    // No top-level domain is a number, so this would be a mistyped address or port.
    let last_label = name.rsplit('.').next().unwrap_or_default();
    let ends_in_number = last_label.bytes().all(|byte| byte.is_ascii_digit());

    name.len() <= MAX_NAME_BYTES && name.split('.').all(is_label) && !ends_in_number
}

fn is_label(label: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);

    (1..=MAX_LABEL_BYTES).contains(&label.len())
        && !label.starts_with('-')
        && label.bytes().all(is_allowed)
}

/// Parses an IPv4 address in any dotted form that getaddrinfo(3) accepts, such as `127.1`. The last
/// number fills all remaining bytes, see inet_aton(3).
///
/// A number without a dot is refused, because the user means it as a port.
pub fn ipv4_address(host: &str) -> Option<Ipv4Addr> {
    let (leading, last) = host.rsplit_once('.')?;

    let mut octets = c_number(last)?.to_be_bytes();
    for (index, part) in leading.split('.').enumerate() {
        if index == 3 || octets[index] != 0 {
            return None;
        }
        octets[index] = c_number(part)?.try_into().ok()?;
    }
    Some(octets.into())
}

/// Returns the error message for `text` if it is an IPv6 address without brackets, with or without
/// a port.
pub fn missing_brackets(text: &str) -> Option<String> {
    let is_address = |text: &str| text.parse::<Ipv6Addr>().is_ok();

    let spelling = match text.rsplit_once(':')? {
        (address, port) if is_address(address) && port.parse::<u16>().is_ok() => {
            format!("[{address}]:{port}")
        }
        // `::8080` is a valid address, but only `::1` is likely to be meant as one.
        (":", port) if matches!(port.parse::<u16>(), Ok(2..)) => format!("[::]:{port}"),
        _ if is_address(text) => format!("[{text}]:PORT"),
        _ => return None,
    };
    Some(format!("an IPv6 address needs brackets, as in {spelling}"))
}

/// Parses a decimal, octal or hexadecimal number as C writes it.
fn c_number(text: &str) -> Option<u32> {
    let (digits, radix) = match text.as_bytes() {
        [b'0', b'x' | b'X', ..] => (&text[2..], 16),
        [b'0', ..] => (text, 8),
        _ => (text, 10),
    };
    if digits.starts_with('+') {
        return None;
    }
    u32::from_str_radix(digits, radix).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_consists_of_letters_digits_hyphens_and_underscores() {
        for host in [
            "web",
            "shop_web_1",
            "a-b.example.",
            "3com.example",
            "0a1b2c",
        ] {
            assert!(is_name(host), "{host}");
        }
    }

    #[test]
    fn text_that_no_host_can_have_is_neither_name_nor_address() {
        let long_label = "x".repeat(MAX_LABEL_BYTES + 1);
        let long_name = "x.".repeat(MAX_NAME_BYTES / 2) + "xx";
        let unexpanded = ["$HOST", "${HOST}", "%H", "{{host}}", "<host>", "*", "'web'"];
        let mistyped = ["", ".", "a..b", ".a", "-a", "a;80", "a,b", "localhost.8080"];
        let numeric = [
            "80",
            "127.0.0.256",
            "127.0.0.1.80",
            "0.0.0.0.0",
            "1.2.3.4.",
            "1.08",
            "1.+2",
        ];

        for host in [
            &unexpanded[..],
            &mistyped,
            &numeric,
            &[&long_label, &long_name],
        ]
        .concat()
        {
            assert!(!is_name(host), "{host}");
            assert_eq!(ipv4_address(host), None, "{host}");
        }
    }

    #[test]
    fn ipv6_address_is_shown_with_its_brackets() {
        for (text, spelling) in [
            ("::1:8080", "[::1]:8080"),
            (":::80", "[::]:80"),
            ("::80", "[::]:80"),
            ("::1", "[::1]:PORT"),
            ("2001:db8::1", "[2001:db8::1]:PORT"),
        ] {
            assert!(missing_brackets(text).unwrap().ends_with(spelling));
        }
        for text in ["", "80", ":80", "web:80", "[::1]:x", "a:b:c"] {
            assert_eq!(missing_brackets(text), None, "{text}");
        }
    }

    #[test]
    fn address_may_be_abbreviated_octal_or_hexadecimal() {
        for (host, octets) in [
            ("127.0.0.1", [127, 0, 0, 1]),
            ("127.1", [127, 0, 0, 1]),
            ("127.1.256", [127, 1, 1, 0]),
            ("0x7f.0.0.010", [127, 0, 0, 8]),
        ] {
            assert_eq!(ipv4_address(host), Some(octets.into()), "{host}");
        }
    }
}
