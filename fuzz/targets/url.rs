//! The URL of `--check-http`. No name is looked up, and nothing is sent.

#![no_main]

use sam_run::cli::url::Url;

libfuzzer_sys::fuzz_target!(|text: &str| {
    let Ok(url) = Url::parse(text) else { return };

    // The log shows a URL that means the same.
    assert_eq!(Url::parse(&url.to_string()).as_ref(), Ok(&url));

    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".:-_".contains(&byte);
    assert!(!url.host.is_empty() && url.host.bytes().all(is_allowed));
    assert_ne!(url.port, 0);

    // The URL cannot add a word to the request line, or a line to the request.
    let request = url.request();
    let plain_request = Url::parse("localhost").unwrap().request();
    for separator in [' ', '\r', '\n'] {
        assert_eq!(
            request.matches(separator).count(),
            plain_request.matches(separator).count()
        );
    }
});
