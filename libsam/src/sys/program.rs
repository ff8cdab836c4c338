//! The program's name and environment.

pub mod script;

use std::ffi::{CStr, CString, c_char};
use std::fs::File;
use std::io::Read;
use std::sync::OnceLock;

unsafe extern "C" {
    // The program may assign to both variables, and setenv(3) changes `environ`.
    static mut program_invocation_short_name: *const c_char;
    static mut environ: *const *const c_char;
    fn secure_getenv(name: *const c_char) -> *const c_char;
}

/// Names and values are truncated to this many bytes, because the user who starts the program
/// controls their length.
const MAX_BYTES: usize = 1024;

/// The name of the program when the library was loaded.
static NAME_AT_LOAD: OnceLock<SavedName> = OnceLock::new();

/// A copy of `program_invocation_short_name`. The original points into `argv[0]`, which servers
/// overwrite with a title for ps(1).
struct SavedName {
    /// Where the original pointed when the copy was made.
    address: usize,
    length: usize,
    /// Enough for a file name (NAME_MAX).
    bytes: [u8; 255],
}

/// Saves a copy of the program's name before the program can overwrite it. A name that is too long
/// for a file name is not saved.
pub(super) fn remember_name() {
    let name = short_name();
    let mut bytes = [0; 255];
    let Some(prefix) = bytes.get_mut(..name.len()) else {
        return;
    };

    prefix.copy_from_slice(name);
    NAME_AT_LOAD.get_or_init(|| SavedName {
        address: name.as_ptr().addr(),
        length: name.len(),
        bytes,
    });
}

/// Returns the file name under which the program was invoked or, for an interpreter, the name of
/// its script.
pub fn invocation_name() -> Vec<u8> {
    if let Some(script) = script() {
        return script.into_bytes();
    }

    // If the pointer is unchanged, use the saved copy, because the text may have been overwritten.
    // If the pointer has changed, the program has deliberately chosen another name.
    let name = short_name();
    match NAME_AT_LOAD.get() {
        Some(saved) if saved.address == name.as_ptr().addr() => {
            saved.bytes[..saved.length].to_vec()
        }
        _ => name.to_vec(),
    }
}

fn short_name() -> &'static [u8] {
    // SAFETY: the C library sets the pointer to a C string before it runs constructors
    // (program_invocation_name(3)). A program that changes the pointer must set it to a C string as
    // well, because error(3) and others print it. The callers copy the text at once.
    unsafe { truncated_bytes(program_invocation_short_name) }.unwrap_or_default()
}

/// Returns the name of the script that the process runs, if it is an interpreter.
fn script() -> Option<String> {
    let mut file = File::open("/proc/self/cmdline").ok()?;
    let mut command_line = [0; MAX_BYTES];
    let length = file.read(&mut command_line).ok()?;

    script::name_in(command_line[..length].split(|&byte| byte == 0))
}

/// Returns the value of an environment variable. Returns `None` if the variable is not set, or if
/// the program has more privileges than the user who started it, see secure_getenv(3).
pub fn variable(name: &str) -> Option<Vec<u8>> {
    let name = CString::new(name).ok()?;
    // SAFETY: `name` is a C string, and so is the value that the C library returns. It is valid
    // until another thread changes the environment. The application must not do that during a call
    // of this library, as with every caller of getenv(3).
    unsafe { truncated_bytes(secure_getenv(name.as_ptr())) }.map(Vec::from)
}

/// Returns the names of the environment variables that [`variable`] can read.
pub fn variables() -> impl Iterator<Item = String> {
    let entries = (0..).map_while(|index| {
        // SAFETY: `environ` is NULL or a NULL-terminated array of C strings (environ(7)), and the
        // iterator stops at the terminator. As with getenv(3), the application must not change the
        // environment in the meantime.
        unsafe {
            let entries = environ;
            if entries.is_null() {
                None
            } else {
                truncated_bytes(*entries.add(index))
            }
        }
    });

    entries
        .filter_map(|entry| std::str::from_utf8(entry).ok()?.split('=').next())
        // In a privileged program, secure_getenv(3) hides every variable.
        .filter(|name| variable(name).is_some())
        .map(str::to_owned)
}

/// Returns at most the first [`MAX_BYTES`] bytes of a C string, or `None` for NULL.
///
/// # Safety
/// `text` must be NULL, or a C string that is valid for `'a`.
unsafe fn truncated_bytes<'a>(text: *const c_char) -> Option<&'a [u8]> {
    if text.is_null() {
        return None;
    }

    // SAFETY: the caller promises that it is a valid C string.
    let text = unsafe { CStr::from_ptr(text) }.to_bytes();
    Some(&text[..text.len().min(MAX_BYTES)])
}
