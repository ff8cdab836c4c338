//! Supervises a small counting daemon for a few seconds, and makes it crash, hang and recover.
//! Prints a timeline, and exits with 0 only if every step happened.
//!
//! `make demo` calls this program with the path of the daemon.

use std::error::Error;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};
use std::{env, thread};

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The time limit for anything that should take milliseconds.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The longest wait for the next line of the supervisor's log.
const LOG_TIMEOUT: Duration = Duration::from_secs(1);

/// The daemon's reply to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Reply {
    count: u64,
    instance: u32,
    pid: i32,
}

/// A line of output, and the time at which it arrived.
struct Line {
    time: Instant,
    text: String,
}

/// A request on which the daemon has hung.
struct Hang {
    connection: TcpStream,
    warned_at: Instant,
}

/// The running daemon.
struct Demo {
    /// The process that was started, which has become the supervisor.
    daemon: Child,
    /// The daemon's standard output.
    output: Receiver<Line>,
    /// The supervisor's log, unless the user has sent it elsewhere.
    log: Option<Receiver<Line>>,
    port: u16,
    started: Instant,
}

fn main() -> Result<()> {
    let daemon = env::args().nth(1).ok_or("usage: demo DAEMON")?;
    println!(
        "{:>9}  {:>7}  {:>8}  what happened",
        "time", "pid", "instance"
    );

    let mut demo = Demo::start(&daemon)?;
    demo.count_to_three()?;
    let second = demo.crash()?;
    demo.hang_and_recover(second)?;
    let third = demo.hang_until_killed(second)?;
    demo.shut_down(third)?;

    println!("\nEvery step happened.");
    Ok(())
}

/// The steps of the demo. They identify an instance by one of its replies.
impl Demo {
    /// Starts the daemon, and waits until it prints its port.
    fn start(program: &str) -> Result<Demo> {
        let started = Instant::now();
        let mut command = Command::new(program);
        // Capture the log, which would clutter the timeline. Only the diagnosis is shown from it.
        if env::var_os("SAM_LOG").is_none() {
            command.env("SAM_LOG", "stderr").stderr(Stdio::piped());
        }
        let mut daemon = command.stdout(Stdio::piped()).process_group(0).spawn()?;
        let output = read_lines(daemon.stdout.take().ok_or("no output")?);
        let log = daemon.stderr.take().map(read_lines);

        // Create the `Demo` first, so that the daemon is killed if it prints no port.
        let mut demo = Demo {
            daemon,
            output,
            log,
            port: 0,
            started,
        };
        demo.port = demo.expect_line("port ")?.text.parse()?;
        Ok(demo)
    }

    fn count_to_three(&self) -> Result<()> {
        let first = self.count()?;
        let event = format!(
            "serves port {} of 127.0.0.1; its supervisor is pid {}",
            self.port,
            self.supervisor()
        );
        self.print(first, &event);

        self.count()?;
        let reply = self.count()?;
        self.print(reply, &format!("counted to {}", reply.count));
        expect(reply, Reply { count: 3, ..first })
    }

    /// Crashes the first instance, and returns the reply of the second.
    fn crash(&self) -> Result<Reply> {
        let mut connection = self.send("crash")?;
        // The death of the instance closes the connection, with or without a reset.
        let _ = connection.read(&mut [0]);
        let crashed_at = Instant::now();

        let reply = self.count()?;
        let downtime = crashed_at.elapsed();
        let event = format!("crashed (SIGSEGV); the next instance answers after {downtime:.1?}");
        self.print(reply, &event);

        self.expect_counter_intact(reply, 2, 4)?;
        Ok(reply)
    }

    /// Makes `instance` hang until it is warned, and checks that it survives.
    fn hang_and_recover(&self, instance: Reply) -> Result<()> {
        let hang = self.hang_until_warned(instance, "doze")?;
        expect(read_reply(hang.connection)?, instance)?;
        // Until the supervisor has noticed the recovery, it prepares no diagnosis of the next hang.
        self.wait_for_log(" recovered ");

        let reply = self.count()?;
        let event = format!(
            "woke up and sent a heartbeat: not killed, same process, counter intact: {}",
            reply.count
        );
        self.print(reply, &event);
        expect(
            reply,
            Reply {
                count: 5,
                ..instance
            },
        )
    }

    /// Makes `instance` hang for good, and returns the reply of its successor.
    fn hang_until_killed(&self, instance: Reply) -> Result<Reply> {
        let hang = self.hang_until_warned(instance, "hang")?;

        let reply = self.count()?;
        let event = format!(
            "killed, because it stayed silent; the next instance answers {:.1?} after the warning",
            hang.warned_at.elapsed()
        );
        self.print(reply, &event);

        self.expect_counter_intact(reply, 3, 6)?;
        Ok(reply)
    }

    /// Sends SIGTERM to the supervisor, and checks that it exits with 0 as `instance` does.
    fn shut_down(&mut self, instance: Reply) -> Result<()> {
        kill(self.supervisor(), Signal::SIGTERM)?;
        let signalled_at = Instant::now();
        let status = self.wait_for_exit()?;

        let event = format!(
            "SIGTERM to the supervisor was forwarded: ended with {status} after {:.1?}",
            signalled_at.elapsed()
        );
        self.print(instance, &event);

        if !status.success() {
            return Err("the supervisor did not exit with the status of its instance".into());
        }
        Ok(())
    }
}

/// Talking to the daemon, and printing the timeline.
impl Demo {
    fn supervisor(&self) -> Pid {
        Pid::from_raw(self.daemon.id() as i32)
    }

    /// Prints a line of the timeline about the instance that sent `reply`.
    fn print(&self, reply: Reply, event: &str) {
        let time = self.started.elapsed().as_secs_f64();
        println!(
            "{time:>7.3} s  {:>7}  {:>8}  {event}",
            reply.pid, reply.instance
        );
    }

    /// Checks that `reply` comes from the new `instance`, which has counted on to `count`.
    fn expect_counter_intact(&self, reply: Reply, instance: u32, count: u64) -> Result<()> {
        let expected = Reply {
            count,
            instance,
            pid: reply.pid,
        };
        expect(reply, expected)?;

        self.print(reply, &format!("counter intact: {count}"));
        Ok(())
    }

    /// Sends a request that makes `instance` hang, and waits for its warning.
    fn hang_until_warned(&self, instance: Reply, request: &str) -> Result<Hang> {
        let hung_at = Instant::now();
        let connection = self.send(request)?;
        let warned_at = self.expect_line("warned")?.time;

        let silence = warned_at - hung_at;
        let event = format!("hung; warned by SIGUSR1 after {silence:.1?} of silence");
        self.print(instance, &event);
        self.print_diagnosis(instance);

        Ok(Hang {
            connection,
            warned_at,
        })
    }

    /// Prints the supervisor's diagnosis of the latest hang. There is none without /proc.
    fn print_diagnosis(&self, instance: Reply) {
        if let Some(diagnosis) = self.wait_for_log(" was stuck: ") {
            self.print(instance, &format!("diagnosis: {diagnosis}"));
        }
    }

    /// Waits for a log line with these words, and returns the text after them. Returns `None` if
    /// the log is not captured, or the line does not come.
    fn wait_for_log(&self, words: &str) -> Option<String> {
        let log = self.log.as_ref()?;
        loop {
            let line = log.recv_timeout(LOG_TIMEOUT).ok()?;
            if let Some((_, rest)) = line.text.split_once(words) {
                return Some(rest.to_owned());
            }
        }
    }

    /// Waits for the daemon's next line, which must begin with `prefix`. Returns it without that
    /// prefix.
    fn expect_line(&self, prefix: &str) -> Result<Line> {
        let Line { time, text } = match self.output.recv_timeout(TIMEOUT) {
            Ok(line) => line,
            Err(RecvTimeoutError::Timeout) => {
                return Err(
                    format!("the daemon did not print {prefix:?} within {TIMEOUT:?}").into(),
                );
            }
            Err(RecvTimeoutError::Disconnected) => return Err("the daemon has exited".into()),
        };

        let Some(rest) = text.strip_prefix(prefix) else {
            return Err(format!("the daemon printed {text:?}, expected {prefix:?}").into());
        };
        Ok(Line {
            time,
            text: rest.to_owned(),
        })
    }

    /// Sends a request on a new connection.
    fn send(&self, request: &str) -> Result<TcpStream> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port))?;
        stream.set_read_timeout(Some(TIMEOUT))?;

        // Use a single write, because the daemon reads only once. Unread data would reset the
        // connection when the daemon closes it.
        stream.write_all(format!("{request}\n").as_bytes())?;
        Ok(stream)
    }

    /// Makes the daemon increment its counter.
    fn count(&self) -> Result<Reply> {
        read_reply(self.send("count")?)
    }

    fn wait_for_exit(&mut self) -> Result<ExitStatus> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(status) = self.daemon.try_wait()? {
                return Ok(status);
            }
            if Instant::now() > deadline {
                return Err(
                    format!("the daemon did not exit within {TIMEOUT:?} of SIGTERM").into(),
                );
            }
            thread::sleep(Duration::from_millis(1));
        }
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        // If a step has failed, kill the supervisor together with its instance.
        let is_running = matches!(self.daemon.try_wait(), Ok(None));
        if is_running {
            let _ = killpg(self.supervisor(), Signal::SIGKILL);
            let _ = self.daemon.wait();
        }
    }
}

/// Reads lines in a background thread, and records the time at which each arrives.
fn read_lines(stream: impl Read + Send + 'static) -> Receiver<Line> {
    let (sender, receiver) = channel();
    thread::spawn(move || {
        for text in BufReader::new(stream).lines().map_while(io::Result::ok) {
            let time = Instant::now();
            if sender.send(Line { time, text }).is_err() {
                break;
            }
        }
    });
    receiver
}

fn read_reply(connection: TcpStream) -> Result<Reply> {
    let text = io::read_to_string(connection)?;

    let fields: Vec<&str> = text.split_whitespace().collect();
    let [count, instance, pid, ..] = fields[..] else {
        return Err(format!("incomplete reply {text:?}").into());
    };
    Ok(Reply {
        count: count.parse()?,
        instance: instance.parse()?,
        pid: pid.parse()?,
    })
}

/// Returns an error unless the reply is the expected one.
fn expect(actual: Reply, expected: Reply) -> Result<()> {
    if actual == expected {
        Ok(())
    } else {
        Err(format!("saw {actual:?}, expected {expected:?}").into())
    }
}
