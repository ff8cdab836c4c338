//! `libsam.a`, and programs that are linked with it.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::path::{Path, PathBuf};

use crate::common::host::{Ability, require};
use crate::common::prefix;
use crate::common::shell::{assert_contains, cmd, output, output_with_code, source_dir};
use crate::common::tools::{Scratch, command, command_of, example, static_flags};

/// Compiles and links a program, and asserts that neither the compiler nor the linker warns.
fn compile(scratch: &Scratch, source: &Path, options: &[impl AsRef<OsStr>]) -> PathBuf {
    let program = scratch.path("program");
    let mut cc = cmd!("cc", "-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror");
    cc.arg(source).arg("-o").arg(&program).args(options);

    assert_eq!(output(cc), "");
    program
}

/// Compiles a program with the installed headers, and links it with `archives` in that order.
fn link_with(scratch: &Scratch, source: &Path, archives: &[&Path]) -> PathBuf {
    let include = prefix().join("include");
    let mut options = vec![OsStr::new("-I"), include.as_os_str()];
    options.extend(archives.iter().map(|archive| archive.as_os_str()));
    compile(scratch, source, &options)
}

/// Builds an example as a fully static program.
fn build_static_example(scratch: &Scratch, file: &str) -> PathBuf {
    let mut options = vec![OsString::from("-static")];
    options.extend(static_flags());
    compile(scratch, &example(file), &options)
}

fn static_program_is_supervised_but_cannot_use_the_quorum() {
    // Without optimisation, the archive refers to functions that the linker warns about.
    require(&[Ability::StaticLinking, Ability::Optimised]);
    let scratch = Scratch::new("archive");

    // The program needs neither the dynamic loader nor a shared library. With the argument 3 it
    // works three times, and its first instance crashes on the way.
    let daemon = build_static_example(&scratch, "daemon.c");
    let segments = output(cmd!("readelf", "-ldW", daemon));
    assert!(!segments.contains("INTERP"), "{segments}");
    assert!(!segments.contains("NEEDED"), "{segments}");
    assert_eq!(
        output(cmd!(daemon, "3")),
        "instance 1 works\ninstance 2 works\ninstance 2 is done\n"
    );

    // A static program cannot load corosync's libraries, and the log says what to do instead.
    let quorum = build_static_example(&scratch, "quorum.c");
    let log = output_with_code(1, cmd!("env", "SAM_LOG=stderr", quorum));
    assert_contains(&log, &["link with libsam.so in place of libsam.a"]);
}

/// Returns the global functions that an installed file defines, according to nm(1).
fn global_functions(file: &str, nm_option: &str) -> Vec<String> {
    let options = [nm_option, "--extern-only", "--format=posix"];
    let symbols = output(cmd!("nm", prefix().join(file); options));

    symbols
        .lines()
        .filter_map(|line| line.split_once(" T "))
        // Since binutils 2.35, a dynamic symbol is printed with its version.
        .map(|(name, _)| name.split('@').next().unwrap().to_owned())
        .collect()
}

fn archive_exports_the_same_functions_as_the_shared_library() {
    let archive = global_functions("lib/libsam.a", "--defined-only");
    let shared = global_functions("lib/libsam.so.4", "--dynamic");

    assert_eq!(archive, shared);
    // sam.h declares 12 functions.
    assert_eq!(archive.len(), 12, "{archive:?}");
}

fn two_copies_of_the_library_in_one_process_supervise_independently() {
    let scratch = Scratch::new("copies");
    let source = source_dir().join("c-tests/two_copies.c");
    let program = link_with(&scratch, &source, &[&prefix().join("lib/libsam.a")]);

    let text = output(command(program));

    assert_eq!(
        text.lines().collect::<Vec<_>>(),
        [
            "instance 1 of the first copy, 1 of the second",
            "instance 1 of the first copy, 2 of the second",
        ]
    );
}

/// Builds a static Rust library whose function `catches` returns whether it could catch a panic.
fn build_archive_that_catches_panics(scratch: &Scratch) -> PathBuf {
    const SOURCE: &str = r#"
        #[unsafe(no_mangle)]
        extern "C" fn catches() -> bool {
            std::panic::set_hook(Box::new(|_| {}));
            std::panic::catch_unwind(|| panic!()).is_err()
        }"#;
    let source = scratch.path("other.rs");
    fs::write(&source, SOURCE).unwrap();

    let archive = scratch.path("libother.a");
    let mut rustc = cmd!("rustc", "--edition=2024", "--crate-type=staticlib");
    rustc.arg("-o").arg(&archive).arg(source);
    output(rustc);
    archive
}

fn archive_links_with_another_rust_library_that_catches_panics() {
    const MAIN: &str = "
        #include <corosync/sam.h>
        _Bool catches(void);
        int main(void)
        {
            return !catches() || sam_initialize(0, SAM_RECOVERY_POLICY_QUIT) != CS_OK || !catches();
        }";
    let scratch = Scratch::new("beside");
    let source = scratch.path("main.c");
    fs::write(&source, MAIN).unwrap();
    let other = build_archive_that_catches_panics(&scratch);
    let libsam = prefix().join("lib/libsam.a");

    // The program exits with 0 only if both libraries work, in whichever order they are linked.
    for [first, second] in [[&libsam, &other], [&other, &libsam]] {
        let program = link_with(&scratch, &source, &[first, second]);
        output(command(program));
    }
}

/// Builds a program with the options of `pkg-config --static`, and returns its output. As with
/// Meson's `static: true`, it has libsam.a but the shared C library.
fn run_with_only_libsam_static(compiler: &[&str], file: &str, text: &str) -> String {
    let scratch = Scratch::new("unwinder");
    let source = scratch.path(file);
    fs::write(&source, text).unwrap();

    let mut options = static_flags();
    let libsam = options.iter_mut().find(|option| *option == "-lsam");
    *libsam.unwrap() = prefix().join("lib/libsam.a").into();

    let program = scratch.path("program");
    let mut build = command_of(compiler);
    build.arg(source).arg("-o").arg(&program).args(options);
    output(build);

    output(command(program))
}

/// glibc unwinds the thread with libgcc_s.so.1, and a second unwinder in the program would abort.
fn exiting_thread_runs_its_cleanup_handler_with_the_static_options() {
    const MAIN: &str = r#"
        #include <corosync/sam.h>
        #include <pthread.h>
        #include <stdio.h>

        static void report(void *unused) { puts("handler"); }

        static void *leave(void *unused)
        {
            pthread_cleanup_push(report, NULL);
            pthread_exit(NULL);
            pthread_cleanup_pop(0);
        }

        int main(void)
        {
            pthread_t thread;
            return sam_initialize(0, SAM_RECOVERY_POLICY_QUIT) != CS_OK
                || pthread_create(&thread, NULL, leave, NULL) || pthread_join(thread, NULL);
        }"#;

    let printed = run_with_only_libsam_static(&["cc", "-fexceptions"], "main.c", MAIN);

    assert_eq!(printed, "handler\n");
}

/// libstdc++ throws with libgcc_s.so.1, and a second unwinder in the program would abort.
fn exception_is_caught_with_the_static_options_and_link_time_optimisation() {
    const MAIN: &str = r#"
        #include <corosync/sam.h>
        #include <cstdio>

        struct Local { ~Local() { std::puts("destructor"); } };

        void fail()
        {
            Local local;
            throw sam_start();
        }

        int main()
        {
            try { fail(); } catch (cs_error_t) { std::puts("caught"); }
        }"#;

    let printed = run_with_only_libsam_static(&["g++", "-flto"], "main.cpp", MAIN);

    assert_eq!(printed, "destructor\ncaught\n");
}

crate::common::runner::tests![
    exiting_thread_runs_its_cleanup_handler_with_the_static_options,
    exception_is_caught_with_the_static_options_and_link_time_optimisation,
    archive_links_with_another_rust_library_that_catches_panics,
    static_program_is_supervised_but_cannot_use_the_quorum,
    archive_exports_the_same_functions_as_the_shared_library,
    two_copies_of_the_library_in_one_process_supervise_independently,
];
