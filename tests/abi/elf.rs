//! The installed shared library as an ELF file. Running a program is not enough to check it,
//! because a library without symbol versions would run too.

use std::fs;
use std::path::{Path, PathBuf};

use crate::common::prefix;
use crate::common::shell::{cmd, output, source_dir};

fn library() -> PathBuf {
    prefix().join("lib/libsam.so.4.4.0")
}

/// The script checks the symbols, their versions, the soname, the needed libraries and the flags.
fn library_passes_the_check_of_each_build() {
    let script = "scripts/build/check-library";

    let complaints = output(cmd!("env", "-C", source_dir(), script, library()));

    assert_eq!(complaints, "");
}

fn dlopen_note_lists_libraries_opened_at_run_time() {
    let sections = output(cmd!("readelf", "-SW", library()));
    let section = sections
        .lines()
        .find(|line| line.contains(" .note.dlopen "))
        .expect("a .note.dlopen section");

    // The flag A (SHF_ALLOC) keeps the section when the library is stripped.
    let is_allocated = section
        .split_whitespace()
        .any(|word| word == "A" || word == "Ao");
    assert!(is_allocated, "{section}");

    let bytes = fs::read(library()).unwrap();
    let contents = String::from_utf8_lossy(&bytes);
    for soname in ["libquorum.so.5", "libcmap.so.4"] {
        let note = format!(r#""priority":"recommended","soname":["{soname}"]"#);
        assert!(contents.contains(&note), "no {note}");
    }
}

fn links_lead_to_the_real_file() {
    let directory = prefix().join("lib");

    let development_link = fs::read_link(directory.join("libsam.so")).unwrap();
    let soname_link = fs::read_link(directory.join("libsam.so.4")).unwrap();

    assert_eq!(development_link, Path::new("libsam.so.4"));
    assert_eq!(soname_link, Path::new("libsam.so.4.4.0"));
}

crate::common::runner::tests![
    library_passes_the_check_of_each_build,
    dlopen_note_lists_libraries_opened_at_run_time,
    links_lead_to_the_real_file,
];
