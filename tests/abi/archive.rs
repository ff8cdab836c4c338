//! libsam.a, and programs that contain the library.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use crate::common::machine::{Ability, require};
use crate::common::prefix;
use crate::common::shell::{assert_contains, cmd, exits, output, source_dir};
use crate::common::tools::{Scratch, command, example, static_flags};

/// Compiles a program. The linker must not warn of anything either.
fn compile(scratch: &Scratch, source: &Path, options: &[impl AsRef<OsStr>]) -> PathBuf {
    let program = scratch.path("program");
    let cc =
        cmd!("cc", "-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror", source, "-o", program; options);
    assert_eq!(output(cc), "");
    program
}

fn static_program_is_supervised_as_others_are() {
    // Without optimisation, the archive refers to functions that the linker warns about.
    require(&[Ability::StaticLinking, Ability::Optimised]);
    let scratch = Scratch::new("archive");
    let options = [vec!["-static".into()], static_flags()].concat();
    let program = compile(&scratch, &example("daemon.c"), &options);
    let segments = output(cmd!("readelf", "-ldW", program));
    assert!(
        !segments.contains("INTERP") && !segments.contains("NEEDED"),
        "{segments}"
    );
    assert_eq!(
        output(cmd!(program, "3")),
        "instance 1 works\ninstance 2 works\ninstance 2 is done\n"
    );

    let gated = cmd!(
        "env",
        "SAM_LOG=stderr",
        compile(&scratch, &example("quorum.c"), &options)
    );
    assert_contains(
        &exits(1, gated),
        &["link with libsam.so in place of libsam.a"],
    );
}

fn archive_defines_the_functions_of_the_interface_and_no_other_name() {
    let names = |file, option| -> Vec<String> {
        let options = [option, "--extern-only", "--format=posix"];
        let symbols = output(cmd!("nm", prefix().join(file); options));
        symbols
            .lines()
            .filter_map(|line| line.split_once(" T "))
            // Since binutils 2.35, a dynamic symbol is printed with its version.
            .map(|(name, _)| name.split('@').next().unwrap().to_owned())
            .collect()
    };
    let archive = names("lib/libsam.a", "--defined-only");
    assert_eq!(archive, names("lib/libsam.so.4", "--dynamic"));
    assert_eq!(archive.len(), 12, "{archive:?}");
}

fn two_copies_of_the_library_in_one_process_supervise_beside_each_other() {
    let scratch = Scratch::new("copies");
    let options = [
        "-I".into(),
        prefix().join("include"),
        prefix().join("lib/libsam.a"),
    ];
    let said = output(command(compile(
        &scratch,
        &source_dir().join("c-tests/two_copies.c"),
        &options,
    )));
    let lines =
        [1, 2].map(|second| format!("instance 1 of the first copy, {second} of the second"));
    assert!(said.lines().eq(lines), "{said}");
}

fn library_goes_beside_another_one_in_rust_that_catches_panics() {
    let scratch = Scratch::new("beside");
    let [rust, other, source] = ["other.rs", "libother.a", "main.c"].map(|name| scratch.path(name));
    let catches = "#[unsafe(no_mangle)] extern \"C\" fn catches() -> bool {
        std::panic::set_hook(Box::new(|_| {}));
        std::panic::catch_unwind(|| panic!()).is_err()
    }";
    std::fs::write(&rust, catches).unwrap();
    let calls = "#include <corosync/sam.h>
        _Bool catches(void);
        int main(void) { return !catches() || sam_initialize(0, SAM_RECOVERY_POLICY_QUIT) != CS_OK || !catches(); }";
    std::fs::write(&source, calls).unwrap();
    output(cmd!(
        "rustc",
        "--edition=2024",
        "--crate-type=staticlib",
        "-o",
        other,
        rust
    ));
    let ours = prefix().join("lib/libsam.a");
    for [first, second] in [[&ours, &other], [&other, &ours]] {
        output(command(compile(
            &scratch,
            &source,
            &[&"-I".into(), &prefix().join("include"), first, second],
        )));
    }
}

crate::common::runner::tests![
    library_goes_beside_another_one_in_rust_that_catches_panics,
    static_program_is_supervised_as_others_are,
    archive_defines_the_functions_of_the_interface_and_no_other_name,
    two_copies_of_the_library_in_one_process_supervise_beside_each_other,
];
