//! The name and the environment of the program.

pub mod script;

use std::ffi::{CStr, CString, c_char};
use std::fs::File;
use std::io::Read;
use std::sync::OnceLock;

unsafe extern "C" {
    static program_invocation_short_name: *const c_char;
    static environ: *const *const c_char;
    fn secure_getenv(name: *const c_char) -> *const c_char;
}

/// The length, in bytes, at which names and values are cut off. The user who starts the program chooses their length.
const MAX_BYTES: usize = 1024;

/// The name of the program when the library was loaded.
static NAME_AT_LOAD: OnceLock<SavedName> = OnceLock::new();

/// A copy of `program_invocation_short_name`, which points into the middle of `argv[0]`. Servers overwrite that with
/// a title for ps(1).
struct SavedName {
    address: usize,
    length: usize,
    /// Enough for a file name (NAME_MAX).
    bytes: [u8; 255],
}

pub(super) fn remember_name() {
    let name = short_name();
    let mut bytes = [0; 255];
    let Some(room) = bytes.get_mut(..name.len()) else {
        return;
    };

    room.copy_from_slice(name);
    NAME_AT_LOAD.get_or_init(|| SavedName {
        address: name.as_ptr().addr(),
        length: name.len(),
        bytes,
    });
}

/// Returns the name by which the program was called, without directories, or that of its script.
pub fn invocation_name() -> Vec<u8> {
    if let Some(script) = script() {
        return script.into_bytes();
    }

    // A program that has changed the pointer has chosen another name.
    let name = short_name();
    match NAME_AT_LOAD.get() {
        Some(saved) if saved.address == name.as_ptr().addr() => {
            saved.bytes[..saved.length].to_vec()
        }
        _ => name.to_vec(),
    }
}

fn short_name() -> &'static [u8] {
    // SAFETY: the C library sets the pointer to a C string before it runs constructors (program_invocation_name(3)). A
    // program that changes the pointer must set it to a C string as well, because error(3) and others print it. The
    // callers copy the text at once.
    unsafe { beginning(program_invocation_short_name) }.unwrap_or_default()
}

/// Returns the name of the script that the process runs, if it is an interpreter.
fn script() -> Option<String> {
    let mut line = [0; MAX_BYTES];
    let length = File::open("/proc/self/cmdline")
        .and_then(|mut file| file.read(&mut line))
        .ok()?;
    script::name_in(line[..length].split(|&byte| byte == 0))
}

/// Returns the value of an environment variable. Returns `None` if the variable is not set, or if the program has more
/// privileges than the user who started it, see secure_getenv(3).
pub fn variable(name: &str) -> Option<Vec<u8>> {
    let name = CString::new(name).ok()?;
    // SAFETY: `name` is a C string, and so is the value that the C library returns. It is valid until another thread
    // changes the environment. The application must not do that during a call of this library, as with every caller of
    // getenv(3).
    unsafe { beginning(secure_getenv(name.as_ptr())) }.map(Vec::from)
}

/// Returns the names of the environment variables that [`variable`] can read.
pub fn variables() -> impl Iterator<Item = String> {
    let entries = (0..).map_while(|place| {
        // SAFETY: `environ` is NULL or an array of C strings that ends with NULL (environ(7)), where the iterator stops. As
        // with getenv(3), the application must not change the environment meanwhile.
        unsafe {
            if environ.is_null() {
                None
            } else {
                beginning(*environ.add(place))
            }
        }
    });
    let names = entries.filter_map(|entry| std::str::from_utf8(entry).ok()?.split('=').next());
    names
        .filter(|name| variable(name).is_some())
        .map(str::to_owned)
}

/// # Safety
/// `text` is NULL, or a C string that is valid for `'a`.
unsafe fn beginning<'a>(text: *const c_char) -> Option<&'a [u8]> {
    if text.is_null() {
        return None;
    }

    // SAFETY: the caller promises that it is a valid C string.
    let text = unsafe { CStr::from_ptr(text) }.to_bytes();
    Some(&text[..text.len().min(MAX_BYTES)])
}
