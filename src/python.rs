//! The private functions of the Python package, which only the wheel's library exports. They may
//! change with every version.

mod deadlines;
mod offsets;

use core::ffi::{c_int, c_uint, c_void};
use std::cell::Cell;
use std::sync::OnceLock;
use std::time::Duration;
use std::{ptr, slice};

use libsam::engine::error::{Errno, Error};
use libsam::engine::ffi::{HealthCheck, OutBuf};
use libsam::engine::{session, signal, time};

use self::offsets::{Offset, Reader};
use crate::capi::corotypes::cs_error_t;
use crate::capi::guard::guarded;
use crate::capi::{register, send_heartbeat};

/// A function of the interpreter, or a ctypes callback. It may unwind, because an interpreter that
/// is shutting down calls pthread_exit(3) in a thread that asks for the GIL.
type PythonFunction = unsafe extern "C-unwind" fn();

/// `PyObject_CallNoArgs`, which returns a new reference, or null after an exception.
type CallObject = unsafe extern "C-unwind" fn(*mut c_void) -> *mut c_void;

/// More calls than signal handlers can interrupt during the wait for a stop request. A function that
/// raises this often is failing by itself.
const MAX_ATTEMPTS: usize = 100_000;

/// The function that prints the overdue deadlines.
static REPORT_OVERDUE: OnceLock<PythonFunction> = OnceLock::new();

/// Keeps the other threads of this process from taking the signals of the future supervisor.
#[unsafe(no_mangle)]
pub extern "C" fn sam_python_block_signals_in_other_threads() {
    signal::block_signals_in_other_threads();
}

/// Calls `sam_register` between Python's fork hooks, as `os.fork` calls fork(2). Every instance but
/// the first restores the offsets of the `descriptors` before `after_in_child`.
///
/// No bytecode may run between the fork and `after_in_child`. It could yield the GIL to a thread
/// that exists only in the supervisor, and would never get it back.
///
/// # Safety
/// `instance_id` points to a writable integer, and `descriptors` to `descriptor_count` descriptors
/// of the program's file objects. The hooks are `PyOS_BeforeFork`, `PyOS_AfterFork_Parent` and
/// `PyOS_AfterFork_Child`, and the caller holds the GIL.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn sam_python_register(
    instance_id: *mut c_uint,
    descriptors: *const c_int,
    descriptor_count: usize,
    before: PythonFunction,
    after_in_parent: PythonFunction,
    after_in_child: PythonFunction,
) -> cs_error_t {
    // SAFETY: the caller promises that many descriptors.
    let descriptors = unsafe { slice::from_raw_parts(descriptors, descriptor_count) };
    // SAFETY: the caller promises that they belong to file objects.
    let borrow = |&descriptor| unsafe { Reader::new(descriptor) };
    let readers: Vec<Reader> = descriptors.iter().map(borrow).collect();

    // SAFETY: the caller holds the GIL.
    unsafe { before() };
    let offsets: Vec<Offset> = readers
        .into_iter()
        .filter_map(Reader::into_offset)
        .collect();

    // SAFETY: the caller promises that `instance_id` is valid.
    let code = unsafe { register(instance_id) };

    if code == cs_error_t::CS_OK {
        // SAFETY: the caller promises that `instance_id` is valid.
        if unsafe { *instance_id } != 1 {
            offsets.into_iter().for_each(Offset::restore);
        }

        // SAFETY: this is a new process, in which Python has not run since `before`.
        unsafe { after_in_child() };
    } else {
        let errno = Errno::last_raw();
        // SAFETY: this is the process and the thread that has called `before`.
        unsafe { after_in_parent() };
        Errno::set_raw(errno);
    }
    code
}

/// Like `sam_start`, but returns `CS_ERR_INTERRUPT` if a stop request ends the wait for quorum.
#[unsafe(no_mangle)]
pub extern "C-unwind" fn sam_python_start() -> cs_error_t {
    let result = Cell::new(Ok(()));
    let code = guarded(|| {
        result.set(session::get()?.start());
        result.get()
    });

    match result.get() {
        Err(Error::StopRequested) => cs_error_t::CS_ERR_INTERRUPT,
        _ => code,
    }
}

/// Tells the supervisor that a heartbeat is withheld for an overdue deadline. It would otherwise
/// excuse that silence during a shutdown.
fn report_missed_deadline() {
    if let Some(page) = session::current().and_then(|session| session.page()) {
        page.report_missed_deadline(time::now());
    }
}

/// Like `sam_hc_send`, but returns `CS_ERR_TIMEOUT` and sends nothing while a deadline is overdue.
#[unsafe(no_mangle)]
pub extern "C-unwind" fn sam_python_heartbeat() -> cs_error_t {
    if deadlines::is_any_overdue() {
        report_missed_deadline();
        return cs_error_t::CS_ERR_TIMEOUT;
    }
    send_heartbeat()
}

/// Like `sam_data_restore`, but replaces `size` with the size of the data that it has copied. A
/// separate call of `sam_data_getsize` could report that of another store.
///
/// # Safety
/// `data` points to `size` writable bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn sam_python_restore(
    data: *mut u8,
    size: &Cell<usize>,
) -> cs_error_t {
    guarded(|| {
        // SAFETY: the caller promises that many writable bytes.
        let buffer = unsafe { OutBuf::new(data, size.get()) };
        size.set(session::get()?.data()?.restore(buffer)?);
        Ok(())
    })
}

/// Returns `true` if no restart follows however this instance exits, because the program was asked
/// to stop or the supervisor has died.
#[unsafe(no_mangle)]
pub extern "C" fn sam_python_is_restart_ruled_out() -> bool {
    let page = session::current().and_then(|session| session.page());
    page.is_none_or(|page| page.is_restart_ruled_out() || page.supervisor_is_gone())
}

/// Calls `function` until it returns without an exception, and returns its result. Returns null with
/// the exception set if it keeps raising.
///
/// A loop in Python cannot do this. If two signals are pending, the handler of the second one runs
/// as the loop jumps back, which is outside its `try`.
///
/// # Safety
/// `function` is a Python object, `call` is `PyObject_CallNoArgs`, and `clear_exception` is
/// `PyErr_Clear`. The caller holds the GIL.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn sam_python_call_until_done(
    function: *mut c_void,
    call: CallObject,
    clear_exception: PythonFunction,
) -> *mut c_void {
    for _ in 0..MAX_ATTEMPTS {
        // SAFETY: the caller holds the GIL.
        unsafe { clear_exception() };
        // SAFETY: the caller holds the GIL and a reference to `function`, and no exception is set.
        let result = unsafe { call(function) };
        if !result.is_null() {
            return result;
        }
    }
    ptr::null_mut()
}

/// Lets the library's thread send the heartbeats. While a deadline is overdue, the thread calls
/// `report_overdue` instead, so it needs the GIL only once the instance counts as hung.
///
/// # Safety
/// `report_overdue` is the same in every call. It can be called from any thread for as long as a
/// deadline is open.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn sam_python_suspend(report_overdue: PythonFunction) -> cs_error_t {
    guarded(|| {
        REPORT_OVERDUE.get_or_init(|| report_overdue);
        // SAFETY: `check_deadlines` can be called from any thread.
        let condition = unsafe { HealthCheck::new(check_deadlines) };
        session::get()?.send_heartbeats_while(Some(condition))
    })
}

/// Undoes [`sam_python_suspend`].
#[unsafe(no_mangle)]
pub extern "C-unwind" fn sam_python_resume() -> cs_error_t {
    guarded(|| session::get()?.send_heartbeats_while(None))
}

/// Returns 0 unless a deadline is overdue.
extern "C-unwind" fn check_deadlines() -> c_int {
    if !deadlines::is_any_overdue() {
        return 0;
    }

    report_missed_deadline();
    if let Some(report_overdue) = REPORT_OVERDUE.get() {
        // SAFETY: the caller of `sam_python_suspend` allows this call while a deadline is open.
        unsafe { report_overdue() };
    }
    1
}

/// Opens a deadline, and returns the time at which it is due, in nanoseconds of `CLOCK_MONOTONIC`.
/// No other open deadline has the same time.
#[unsafe(no_mangle)]
pub extern "C" fn sam_python_open_deadline(duration_ms: c_uint) -> u64 {
    deadlines::open(Duration::from_millis(duration_ms.into()))
}

/// Closes the deadline that is due at `due_ns`, and returns `true` if it was overdue.
#[unsafe(no_mangle)]
pub extern "C" fn sam_python_close_deadline(due_ns: u64) -> bool {
    deadlines::close(due_ns)
}

/// Closes all deadlines.
#[unsafe(no_mangle)]
pub extern "C" fn sam_python_clear_deadlines() {
    deadlines::clear();
}
