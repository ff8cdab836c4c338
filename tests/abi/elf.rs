//! The installed library file. A program that runs does not prove that it is right: a library without symbol versions runs,
//! too.

use std::{fs, path::PathBuf};

use crate::common::machine::{Ability, require};
use crate::common::prefix;
use crate::common::shell::{cmd, output, source_dir};

fn library() -> PathBuf {
    prefix().join("lib/libsam.so.4.4.0")
}

/// Names, versions, soname, needed libraries and flags.
fn library_passes_the_check_of_each_build() {
    assert_eq!(
        output(cmd!(
            "env",
            "-C",
            source_dir(),
            "scripts/build/check-library",
            library()
        )),
        ""
    );
}

/// Most of it are std's own panic hook and its reader of debug information, which no process ever touches.
fn library_is_small() {
    require(&[Ability::Optimised]);

    const LIMIT: u64 = if cfg!(target_arch = "x86_64") {
        700 * 1024
    } else {
        900 * 1024
    };
    let segments = output(cmd!("readelf", "-lW", library()));
    let sizes = segments.lines().filter_map(|line| {
        let size = line
            .trim()
            .strip_prefix("LOAD ")?
            .split_whitespace()
            .nth(3)?;
        u64::from_str_radix(size.trim_start_matches("0x"), 16).ok()
    });
    let mapped: u64 = sizes.sum();
    assert!(
        (1..=LIMIT).contains(&mapped),
        "{mapped} bytes are mapped:\n{segments}"
    );
}

fn dlopen_note_lists_libraries_opened_at_run_time() {
    let sections = output(cmd!("readelf", "-SW", library()));
    let section = sections
        .lines()
        .find(|line| line.contains(" .note.dlopen "))
        .expect("the section of the note");
    // The flag A keeps the section when the library is stripped.
    assert!(
        section
            .split_whitespace()
            .any(|word| ["A", "Ao"].contains(&word)),
        "{section}"
    );
    let file = fs::read(library()).unwrap();
    for library in ["libquorum.so.5", "libcmap.so.4"] {
        let note = format!(r#""priority":"recommended","soname":["{library}"]"#);
        assert!(
            file.windows(note.len())
                .any(|bytes| bytes == note.as_bytes()),
            "no {note}"
        );
    }
}

fn links_lead_to_the_real_file() {
    let link = |name: &str| fs::read_link(library().with_file_name(name)).unwrap();
    assert_eq!(link("libsam.so"), PathBuf::from("libsam.so.4"));
    assert_eq!(link("libsam.so.4"), PathBuf::from("libsam.so.4.4.0"));
}

crate::common::runner::tests![
    library_passes_the_check_of_each_build,
    library_is_small,
    dlopen_note_lists_libraries_opened_at_run_time,
    links_lead_to_the_real_file,
];
