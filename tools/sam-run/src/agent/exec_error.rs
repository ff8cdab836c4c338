//! Explains why execve(2) has failed, where the error alone would mislead.
//!
//! The kernel reports a missing interpreter with the same ENOENT as a missing program, and one that
//! is not executable with the same EACCES.

use std::ffi::{CStr, OsStr, OsString};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::{env, io};

use libsam::engine::text::quote;
use nix::unistd::{AccessFlags, access};

use crate::cli::shell_syntax;
use crate::cli::usage_hints::missing_dashes_tip;

/// How much of a file is searched for its interpreter. Linkers put that at the beginning.
const HEAD_BYTES: u64 = 4096;

/// An interpreter may be a script itself, up to this depth, see execve(2).
const MAX_DEPTH: usize = 5;

/// The type of the ELF program header that locates the path of the dynamic loader, see elf(5).
const PT_INTERP: usize = 3;

/// Returns the cause of `error`, if the error's own text would be misleading.
pub fn explain(program: &OsStr, error: &io::Error) -> Option<String> {
    if !matches!(error.raw_os_error(), Some(libc::ENOENT | libc::EACCES)) {
        return None;
    }

    let mut file = locate(program)?;
    if let Some(target) = dangling_target(&file) {
        return Some(format!(
            "{} is a broken symbolic link to {}",
            quote(file),
            quote(target)
        ));
    }

    for _ in 0..MAX_DEPTH {
        let head = read_executable(&file)?;
        if let Some(loader) = dynamic_loader(&head) {
            return explain_loader(&file, loader);
        }

        let interpreter = script_interpreter(&head)?;
        if let Some(problem) = interpreter_problem(interpreter) {
            return Some(format!(
                "the #! line of {} names the interpreter {}, which {problem}",
                quote(file),
                quote(interpreter)
            ));
        }
        file = interpreter.to_owned();
    }
    None
}

/// Returns a tip if there is no program with the name that `command` begins with, and something
/// else is probably meant.
///
/// The error does not tell whether the program is missing. It is EACCES if a directory in PATH
/// cannot be searched, and ENAMETOOLONG for the assignment of a long value.
pub fn missing_program_tip(command: &[OsString]) -> Option<String> {
    let program = command.first()?;
    if candidates(program).iter().any(|file| file.is_file()) {
        return None;
    }

    // A name with a slash has been tried already, so this finds only one without.
    if is_executable(Path::new(program)) {
        return Some(format!(
            "the working directory is not in PATH: write {}",
            quote(Path::new(".").join(program))
        ));
    }
    missing_dashes_tip(command).or_else(|| shell_syntax::tip(command))
}

/// Returns the paths at which execvp(3) looks for `program`.
fn candidates(program: &OsStr) -> Vec<PathBuf> {
    if program.as_bytes().contains(&b'/') {
        return vec![program.into()];
    }

    let search_path = env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    env::split_paths(&search_path)
        .map(|directory| directory.join(program))
        .collect()
}

/// Returns the file that execvp(3) has tried for `program`.
fn locate(program: &OsStr) -> Option<PathBuf> {
    candidates(program)
        .into_iter()
        .find(|file| is_executable(file) || dangling_target(file).is_some())
}

fn is_executable(file: &Path) -> bool {
    file.is_file() && access(file, AccessFlags::X_OK).is_ok()
}

fn is_missing(file: &Path) -> bool {
    matches!(file.try_exists(), Ok(false))
}

/// Returns the target of a symbolic link that leads nowhere.
fn dangling_target(file: &Path) -> Option<PathBuf> {
    let target = fs::read_link(file).ok()?;
    is_missing(file).then_some(target)
}

/// Returns the beginning of a file, or `None` if the file itself cannot be executed.
fn read_executable(file: &Path) -> Option<Vec<u8>> {
    if !is_executable(file) {
        return None;
    }

    let mut head = Vec::new();
    let mut reader = File::open(file).ok()?.take(HEAD_BYTES);
    reader.read_to_end(&mut head).ok()?;
    Some(head)
}

fn explain_loader(file: &Path, loader: &Path) -> Option<String> {
    is_missing(loader).then(|| {
        format!(
            "{} needs the dynamic loader {}, which does not exist. It was probably \
             built for another C library or architecture",
            quote(file),
            quote(loader)
        )
    })
}

/// Returns what keeps `interpreter` from being executed, as the end of a sentence.
fn interpreter_problem(interpreter: &Path) -> Option<String> {
    if is_executable(interpreter) {
        return None;
    }

    let problem = if interpreter.as_os_str().as_bytes().ends_with(b"\r") {
        "ends in a carriage return. Convert the script's CRLF line ends to LF".to_owned()
    } else if let Some(target) = dangling_target(interpreter) {
        format!("is a broken symbolic link to {}", quote(target))
    } else if is_missing(interpreter) {
        "does not exist. Install it, or recreate a virtual environment that has moved".to_owned()
    } else {
        "is not executable".to_owned()
    };
    Some(problem)
}

/// Returns the interpreter of a script. For the kernel, a carriage return is part of the path.
fn script_interpreter(head: &[u8]) -> Option<&Path> {
    let mut lines = head.strip_prefix(b"#!")?.split(|&byte| byte == b'\n');
    let mut words = lines.next()?.split(|byte| b" \t\0".contains(byte));
    let path = words.find(|word| !word.is_empty())?;
    Some(OsStr::from_bytes(path).as_ref())
}

/// Returns the dynamic loader of an ELF file that has this machine's byte order.
fn dynamic_loader(head: &[u8]) -> Option<&Path> {
    let number = |offset: usize, size: usize| {
        let bytes = head.get(offset..)?.get(..size)?;
        match size {
            2 => Some(u16::from_ne_bytes(bytes.try_into().ok()?).into()),
            4 => usize::try_from(u32::from_ne_bytes(bytes.try_into().ok()?)).ok(),
            _ => usize::try_from(u64::from_ne_bytes(bytes.try_into().ok()?)).ok(),
        }
    };

    // The offsets of the fields depend on the size of an address.
    let address_size = match head.strip_prefix(b"\x7fELF")?.first()? {
        1 => 4,
        2 => 8,
        _ => return None,
    };
    let table = number(24 + address_size, address_size)?; // e_phoff
    let entry_size = number(30 + 3 * address_size, 2)?; // e_phentsize
    let entry_count = number(32 + 3 * address_size, 2)?; // e_phnum

    let entry = (0..entry_count)
        .map(|index| table.saturating_add(index * entry_size))
        .find(|&entry| number(entry, 4) == Some(PT_INTERP))?;
    let start = number(entry + address_size, address_size)?; // p_offset

    let path = CStr::from_bytes_until_nul(head.get(start..)?).ok()?;
    Some(OsStr::from_bytes(path.to_bytes()).as_ref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interpreter_is_the_first_word_of_the_first_line() {
        for (head, expected) in [
            ("#!/bin/sh\necho", Some("/bin/sh")),
            ("#! \t/usr/bin/env python3\r\n", Some("/usr/bin/env")),
            ("#!/bin/sh\r\n", Some("/bin/sh\r")),
            ("#!\n/bin/sh", None),
            ("/bin/sh\n", None),
        ] {
            let interpreter = script_interpreter(head.as_bytes());
            assert_eq!(interpreter, expected.map(Path::new), "{head:?}");
        }
    }

    #[test]
    fn damaged_elf_file_has_no_loader() {
        for class in [b"\x7fELF\x01", b"\x7fELF\x02"] {
            for length in [0, 30, 4000] {
                let head = [class.as_slice(), &vec![0xff; length]].concat();
                assert_eq!(dynamic_loader(&head), None);
            }
        }
    }
}
