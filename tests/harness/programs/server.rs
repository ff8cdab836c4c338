//! A small TCP server for the tests of sam-run, which is linked statically. Answers each line with `ok`, its pid and
//! the line. Listens on the port that is its argument, or without one on the first socket of LISTEN_FDS. Sends READY=1 and the
//! heartbeats of sd_notify(3) if it is asked for them. The line `exit N` ends it with that status, and `start PORT` starts
//! another server that outlives it. A request of HTTP succeeds. With the arguments `ask PORT` it succeeds if the server there answers.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::FromRawFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

fn serve(stream: TcpStream) -> std::io::Result<()> {
    for line in BufReader::new(stream.try_clone()?).lines() {
        let line = line?;
        if let Some(code) = line.strip_prefix("exit ") {
            std::process::exit(code.parse().unwrap_or(99));
        }
        if let Some(port) = line.strip_prefix("start ") {
            let program = std::env::args_os().next().expect("a name");
            std::process::Command::new(program).arg(port).spawn()?;
        }
        if line.starts_with("GET ") {
            return (&stream).write_all(b"HTTP/1.0 200 OK\r\n\r\n");
        }
        let answer = format!("ok {} {line}\n", std::process::id());
        (&stream).write_all(answer.as_bytes())?;
    }
    Ok(())
}

fn ask(port: &str) -> std::io::Result<()> {
    let stream = TcpStream::connect(format!("127.0.0.1:{port}"))?;
    writeln!(&stream, "hello")?;
    BufReader::new(stream).read_until(b'\n', &mut Vec::new()).map(drop)
}

/// Sends READY=1, and then heartbeats, four per interval.
fn notify() -> Option<()> {
    let name = std::env::var("NOTIFY_SOCKET").ok()?;
    let address = match name.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name).ok()?,
        None => SocketAddr::from_pathname(name).ok()?,
    };
    let socket = UnixDatagram::unbound().ok()?;
    socket.send_to_addr(b"READY=1", &address).ok()?;

    let interval: u64 = std::env::var("WATCHDOG_USEC").ok()?.parse().ok()?;
    loop {
        socket.send_to_addr(b"WATCHDOG=1", &address).ok()?;
        std::thread::sleep(std::time::Duration::from_micros(interval / 4));
    }
}

fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    if let [_, word, port] = &arguments[..] {
        assert_eq!(word, "ask");
        return ask(port).expect("an answer");
    }
    let listener = match arguments.get(1) {
        Some(port) => TcpListener::bind(format!("127.0.0.1:{port}")).expect("listen"),
        None => {
            let number = |name| std::env::var(name).ok().and_then(|text| text.parse().ok());
            assert_eq!(number("LISTEN_PID"), Some(std::process::id()), "LISTEN_PID");
            assert!(number("LISTEN_FDS").is_some_and(|count| count >= 1), "LISTEN_FDS");
            // SAFETY: sd_listen_fds(3) gives this program the descriptor 3.
            unsafe { TcpListener::from_raw_fd(3) }
        }
    };
    std::thread::spawn(notify);
    for stream in listener.incoming().flatten() {
        std::thread::spawn(|| serve(stream));
    }
}
