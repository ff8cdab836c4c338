//! What a server answers to `--check-http`.

#![no_main]

use std::io::{BufReader, Read};

use sam_run::check::http_response::{read_status, skip_rest};

/// Returns the status of `response`, and the number of bytes after its end.
fn read(response: &[u8], packet_size: usize) -> Option<(u16, Option<usize>)> {
    let mut reader = BufReader::with_capacity(packet_size, response);
    let status = read_status(&mut reader).ok()?;
    let end = skip_rest(&mut reader, status).ok();
    Some((status, end.map(|()| reader.bytes().count())))
}

libfuzzer_sys::fuzz_target!(|response: &[u8]| {
    let result = read(response, 8192);

    // It does not matter how the response is divided into packets.
    assert_eq!(read(response, 3), result);

    if let Some((status, _)) = result {
        assert!(status == 101 || (200..1000).contains(&status));
    }
});
