//! Supervises a program that does not know libsam, see sam-run(1).
//!
//! The process that is started becomes the supervisor in `register`. The instance is the guard, its child is the
//! agent, and the program is a child of the agent.

// The start-up code of Rust's library changes what the program would inherit: it ignores SIGPIPE, and opens standard
// descriptors that are closed.
#![no_main]

mod agent;
mod check;
mod first_start;
mod guard;
mod log;
mod notify;
mod process;
mod program;
mod socket_file;
mod sockets;
mod terminal;

use std::convert::Infallible;
use std::env;
use std::ffi::{c_char, c_int};

use clap::Parser;
use libsam::engine;
use libsam::engine::heap::Heap;
use libsam::engine::policy::{Policy, Recovery};
use libsam::engine::settings::Rules;
use libsam::engine::settings::Settings;
use libsam::engine::wrapper::Wrapper;
use libsam::engine::{session, wrapper};
use nix::unistd::{AccessFlags, access, getpid};
use sam_run::options::{Options, Restart, with_tip};
use sam_run::{state, values};

use first_start::FirstStart;
use notify::NotifySocket;
use program::{FAILED, Inherited, Setup};
use sockets::Sockets;
use terminal::Terminal;

#[global_allocator]
static HEAP: Heap = Heap::new();

#[unsafe(no_mangle)]
pub extern "C" fn main(_count: c_int, _arguments: *const *const c_char) -> c_int {
    let options = match Options::try_parse().map_err(with_tip) {
        Ok(options) => options,
        Err(error) => {
            let _ = error.print();
            return if error.use_stderr() { FAILED } else { 0 };
        }
    };
    let Err(error) = options.check().and_then(|()| run(options));
    eprintln!("sam-run: {error}");
    FAILED
}

fn run(options: Options) -> Result<Infallible, String> {
    if cfg!(target_feature = "crt-static") && (options.quorum || options.cmap) {
        return Err("--quorum and --cmap need the sam-run that is not static: this one cannot load corosync's client \
                    libraries"
            .to_owned());
    }
    process::occupy_standard_descriptors()
        .map_err(|error| format!("cannot replace a closed standard descriptor: {error}"))?;
    let has_shell = access(values::SHELL, AccessFlags::X_OK).is_ok();
    let check_words = options
        .check
        .as_deref()
        .map(|check| values::check_words(check, has_shell))
        .transpose()?;
    let inherited =
        Inherited::current().map_err(|error| format!("cannot read signals: {error}"))?;
    let settings = options.settings(engine::environment::variable)?;
    let sockets: &Sockets = Box::leak(Box::new(Sockets::open(
        &options.listen,
        options.socket_mode,
    )?));
    let notify: &NotifySocket = match NotifySocket::open() {
        Ok(notify) => Box::leak(Box::new(notify)),
        Err(error) => {
            sockets.remove_files();
            return Err(format!("cannot open a socket for notifications: {error}"));
        }
    };
    if options.name.is_some() || env::var_os("SAM_NAME").is_none() {
        // SAFETY: this process has one thread.
        unsafe { env::set_var("SAM_NAME", options.name()) };
    }
    let recovery = if options.restart == Restart::Never {
        Recovery::Quit
    } else {
        Recovery::Restart
    };
    // The agent sends the warning signal to the program.
    let wrapper = Some(&*Box::leak(Box::new(Wrapper {
        warn_signal: state::warn_signal(&settings),
        stop_signal: options.stop_signal.unwrap_or(engine::signal::Signal::TERM),
        end_signals: options.end_signal.clone(),
        has_default_delay: options.restart_delay.is_none()
            && env::var_os("SAM_RESTART_DELAY").is_none(),
        alias: options.alias(),
    })));
    let of_supervisor = Settings {
        warn_signal: Some(wrapper::warning_signal()),
        wrapper,
        ..settings
    };
    let (first_start, terminal) = (
        FirstStart::record(sockets.end(), options.non_blocking),
        Terminal::open(),
    );
    let (supervisor, supervisor_pidfd) = (getpid(), engine::process::pidfd(getpid()).ok());
    let rules = Rules {
        policy: Policy {
            recovery,
            quorum: options.quorum,
            cmap: options.cmap,
        },
        interval: options.interval(),
        settings: of_supervisor,
    };
    let remove_files = || {
        sockets.remove_files();
        notify.remove_files();
    };
    let (session, instance) = session::register_wrapper(rules, &remove_files).map_err(|error| {
        remove_files();
        format!("{error:?}")
    })?;
    engine::log::log_panics();
    let setup = Setup {
        session,
        settings,
        options,
        check_words: check_words.unwrap_or_default(),
        first_start,
        inherited,
        sockets,
        notify,
        terminal,
        supervisor,
        supervisor_pidfd,
    };
    guard::run(Box::leak(Box::new(setup)), instance)
}
