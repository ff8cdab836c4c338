//! The results of `make install` and `make uninstall`: a `libsam.pc` that can be relocated, modes that let every user
//! in, a stripped library whose symbols debuggers find, a word on what the dynamic loader finds, and files of a package
//! that are left alone. In a checkout of another user, make says which variable to set.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::common::machine::{Ability, require, require_programs};
use crate::common::shell::{assert_contains, cmd, exits, files, output, read, source_dir};
use crate::common::tools::{Scratch, write_script};

/// Returns a make with umask 077 whose DESTDIR is the private folder `root`. It builds nothing, but installs the files that
/// the tests use. Programs in the private folder come first in its PATH.
fn make(scratch: &Scratch, arguments: &str) -> Command {
    // The variables come from a make that runs the tests. Installing needs no cargo, also where the sources have changed.
    let script = r#"cd "$0"; umask 077; unset MAKEFLAGS MFLAGS MAKELEVEL FORCE; PATH=$1:$PATH
        exec make -o "${CARGO_TARGET_DIR:-target}/release/libsam.stamp" CARGO=false DESTDIR="$2" $3"#;
    cmd!(
        "sh",
        "-ec",
        script,
        source_dir(),
        scratch.path(""),
        scratch.path("root"),
        arguments
    )
}

/// Runs `make install`, and returns its DESTDIR.
fn install(scratch: &Scratch, variables: &str) -> PathBuf {
    output(make(scratch, &format!("install {variables}")));
    scratch.path("root")
}

/// Returns what pkg-config prints for the libsam.pc below a folder of libraries.
fn pkg_config(libdir: &Path, arguments: &str) -> String {
    let mut command = cmd!("pkg-config", "libsam"; arguments.split_whitespace());
    command.env("PKG_CONFIG_LIBDIR", libdir.join("pkgconfig"));
    command
        .env_remove("PKG_CONFIG_PATH")
        .env_remove("PKG_CONFIG_SYSROOT_DIR");
    output(command).trim().to_owned()
}

fn goals_say_which_variable_to_set_where_they_cannot_write() {
    let scratch = Scratch::new("unwritable");
    let goals = "all library static demo test-packages explore models miri lint dist check-fresh check-builds";
    for goal in goals.split(' ') {
        // Root cannot write there either.
        let said = exits(
            2,
            make(&scratch, &format!("{goal} CARGO_TARGET_DIR=/proc/nothing")),
        );
        assert!(said.contains("set CARGO_TARGET_DIR"), "make {goal}: {said}");
    }
}

fn pkg_config_relocates_the_library_with_its_prefix() {
    let scratch = Scratch::new("relocate");
    let moved = install(&scratch, "prefix=/opt/libsam").join("opt/libsam");
    let flags = |option| pkg_config(&moved.join("lib"), &format!("{option} --cflags --libs"));
    assert_eq!(flags(""), "-I/opt/libsam/include -L/opt/libsam/lib -lsam");
    assert_eq!(
        flags("--define-prefix"),
        format!("-I{0}/include -L{0}/lib -lsam", moved.display())
    );
    assert_eq!(
        flags("--define-variable=prefix=/else"),
        "-I/else/include -L/else/lib -lsam"
    );
    assert_eq!(
        flags("--define-variable=exec_prefix=/else"),
        "-I/opt/libsam/include -L/else/lib -lsam"
    );
}

fn pkg_config_reports_overridden_variables() {
    // The values of exec_prefix, libdir and includedir. `~` is the prefix, and moves with it.
    for (prefix, variables, values) in [
        (
            "/usr",
            "libdir=/usr/lib/x86_64-linux-gnu",
            ["~", "~/lib/x86_64-linux-gnu", "~/include"],
        ),
        (
            "/usr",
            "libdir=/usrlib includedir=/srv/include",
            ["~", "/usrlib", "/srv/include"],
        ),
        (
            "/usr",
            "exec_prefix=/usr/arch",
            ["~/arch", "~/arch/lib", "~/include"],
        ),
        (
            "/usr",
            "exec_prefix=/arch",
            ["/arch", "/arch/lib", "~/include"],
        ),
        ("", "", ["~", "~/lib", "~/include"]),
    ] {
        let scratch = Scratch::new("override");
        let root = install(&scratch, &format!("prefix={prefix} {variables}"));
        let libdir = root.join(&values[1].replace('~', prefix)[1..]);
        for (option, prefix) in [("", prefix), ("--define-variable=prefix=/else", "/else")] {
            let value = |name| pkg_config(&libdir, &format!("{option} --variable={name}"));
            assert_eq!(value("prefix"), prefix);
            let expected = values.map(|value| value.replace('~', prefix));
            assert_eq!(
                ["exec_prefix", "libdir", "includedir"].map(value),
                expected,
                "{variables} {option}"
            );
        }
    }
}

fn installed_files_are_readable_by_every_user_under_umask_077() {
    for strip in ["yes", "no"] {
        let scratch = Scratch::new("modes");
        let root = install(&scratch, &format!("prefix=/opt/libsam STRIP={strip}"));
        let find = |test: &str| output(cmd!("find", root; test.split(' ')));
        let programs = "( -path */bin/* -o -name libsam.so.4.4.0 )";
        assert!(
            find(programs).lines().count() > 2 && files(&root).len() > 10,
            "{:?}",
            files(&root)
        );
        let right_file = format!("-type f ( {programs} -perm 755 -o ! {programs} -perm 644 )");
        assert_eq!(
            find(&format!(
                "! ( -type l -o -type d -perm 755 -o {right_file} ) -ls"
            )),
            ""
        );
        let link = fs::read_link(root.join("opt/libsam/lib/libsam.so.4")).unwrap();
        assert_eq!(link, Path::new("libsam.so.4.4.0"));
    }
}

fn addr2line_finds_source_of_stripped_library_in_debug_file() {
    let scratch = Scratch::new("strip");
    let library = install(&scratch, "prefix=/opt/libsam").join("opt/libsam/lib/libsam.so.4.4.0");
    let size = fs::metadata(&library).unwrap().len();
    assert!(size < 1_000_000, "the installed library has {size} bytes");

    let symbols = output(cmd!("nm", "-D", library));
    let (address, _) = symbols
        .lines()
        .find_map(|line| line.split_once(" T sam_hc_send"))
        .expect(&symbols);
    // After link-time optimisation, the addr2line of binutils 2.44 may fail for its first address.
    let source = || output(cmd!("addr2line", "-e", library, address, address));
    assert_contains(&source(), &["src/capi.rs:"]);

    install(&scratch, "prefix=/opt/libsam STRIP=no");
    assert!(
        !library.with_file_name("libsam.so.4.4.0.debug").exists(),
        "the earlier debug file is left"
    );
    assert_contains(&source(), &["src/capi.rs:"]);
}

fn make_install_says_how_programs_find_library_unless_loader_does() {
    let scratch = Scratch::new("loader");
    let path = |name| scratch.path(name).display().to_string();
    let [prefix, ours, other] = ["root", "root/lib/libsam.so.4", "libsam.so.4"].map(path);
    fs::write(&other, "").unwrap();
    let ldconfig = path("ldconfig");
    write_script(
        ldconfig.as_ref(),
        "#!/bin/sh\n[ \"$*\" = -p ] && cat $0.cache || touch $0.updated\n",
    );
    // Returns what make says if the loader finds these libraries, and `true` if make has updated the cache.
    let installs = |libraries: &[&str], destination: &str| {
        let cache = libraries
            .iter()
            .map(|path| format!("\tlibsam.so.4 (libc6,x86-64) => {path}\n"));
        fs::write(path("ldconfig.cache"), cache.collect::<String>()).unwrap();
        let arguments =
            format!("install prefix={prefix} LDCONFIG={ldconfig} DESTDIR={destination}");
        (
            output(make(&scratch, &arguments)),
            fs::remove_file(path("ldconfig.updated")).is_ok(),
        )
    };
    let advice = format!("LD_LIBRARY_PATH={prefix}/lib");
    let (said, is_updated) = installs(&[], "");
    assert_contains(&said, &["does not find libsam.so.4", &advice]);
    assert_eq!(
        is_updated,
        nix::unistd::geteuid().is_root(),
        "the cache is updated if the user may do that"
    );
    assert_contains(
        &installs(&[&other, &ours], "").0,
        &[&format!("finds {other}"), &advice],
    );
    let (said, _) = installs(&[&ours, &other], "");
    assert!(!said.contains("dynamic loader"), "{said}");
    let (said, is_updated) = installs(&[], &path("package"));
    assert!(
        !said.contains("dynamic loader") && !is_updated,
        "with DESTDIR: {said}"
    );
}

fn make_uninstall_removes_its_empty_folders_but_no_other_file() {
    let scratch = Scratch::new("uninstall");
    let root = install(&scratch, "prefix=/opt/libsam");
    let theirs = "opt/libsam/share/man/man3/theirs.3";
    fs::write(root.join(theirs), "").unwrap();
    output(make(&scratch, "uninstall prefix=/opt/libsam"));
    assert_eq!(files(&root), [theirs]);
    assert!(!root.join("opt/libsam/lib").exists());

    fs::remove_file(root.join(theirs)).unwrap();
    install(&scratch, "prefix=/opt/libsam");
    output(make(&scratch, "uninstall prefix=/opt/libsam"));
    assert!(!root.join("opt/libsam").exists(), "{:?}", files(&root));
    assert!(
        root.join("opt").exists(),
        "the folder around the prefix is not ours"
    );
}

fn default_prefix_has_completions_where_zsh_and_fish_look() {
    let scratch = Scratch::new("completions");
    let fish = scratch.path("root/etc/fish/completions");
    fs::create_dir_all(&fish).unwrap();
    fs::write(fish.join("sam-status.fish"), "theirs").unwrap();
    let root = install(&scratch, "");
    assert!(
        root.join("usr/local/share/zsh/site-functions/_sam-run")
            .is_file()
    );
    let linked = fs::read_link(fish.join("sam-run.fish")).unwrap();
    assert!(
        root.join(linked.strip_prefix("/").unwrap()).is_file(),
        "{linked:?}"
    );

    output(make(&scratch, "uninstall"));
    assert_eq!(read(fish.join("sam-status.fish")), "theirs");
    assert_eq!(files(&root), ["etc/fish/completions/sam-status.fish"]);
}

fn make_uninstall_removes_zsh_completions_from_their_earlier_directory() {
    let scratch = Scratch::new("zsh");
    let root = install(&scratch, "");
    let earlier = root.join("usr/local/share/zsh/vendor-completions");
    fs::create_dir(&earlier).unwrap();
    for name in ["_sam-run", "_sam-status", "_other"] {
        fs::write(earlier.join(name), "").unwrap();
    }

    output(make(&scratch, "uninstall"));
    assert_eq!(
        files(&root),
        ["usr/local/share/zsh/vendor-completions/_other"]
    );
}

fn files_of_a_package_are_neither_overwritten_nor_deleted_unless_forced() {
    for (manager, package, suffix, file) in [
        ("dpkg", "libsam4:amd64", ": $file", "lib/libsam.so.4"),
        ("rpm", "corosynclib-devel", "", "include/corosync/sam.h"),
    ] {
        let scratch = Scratch::new(manager);
        let root = install(&scratch, "prefix=/opt/libsam");
        let before = files(&root);
        // The changed content shows whether the file is overwritten.
        let theirs = root.join("opt/libsam/include/corosync/corotypes.h");
        fs::write(&theirs, "theirs").unwrap();
        // The package manager knows one file.
        let answer = format!("case $file in */{file}) echo {package}{suffix}; exit 0 ;; esac");
        write_script(
            &scratch.path(manager),
            &format!("#!/bin/sh\nfor file; do {answer}; done\nexit 1\n"),
        );

        for goal in ["install", "uninstall"] {
            let said = exits(2, make(&scratch, &format!("{goal} prefix=/opt/libsam")));
            assert_contains(
                &said,
                &[
                    package,
                    &format!("{}/opt/libsam/{file}", root.display()),
                    "FORCE=1",
                ],
            );
            assert_eq!(files(&root), before, "{goal}: {said}");
            assert_eq!(read(&theirs), "theirs", "{goal}");
        }
        for (goal, left) in [("install", &before[..]), ("uninstall", &[])] {
            let said = output(make(
                &scratch,
                &format!("{goal} prefix=/opt/libsam FORCE=1"),
            ));
            assert_eq!(files(&root), left, "{goal}: {said}");
        }
    }
}

fn dpkg_names_the_owner_of_an_installed_file() {
    require_programs(&["dpkg"]);
    require(&[Ability::CorosyncLibsam]);

    // Run the script alone. If `make uninstall` were run and the script were wrong, it would delete this file.
    let owned = "/usr/include/corosync/sam.h";
    let guard = cmd!(
        source_dir().join("scripts/build/install-guard"),
        "refuse_owned",
        "/nonexistent/libsam.so.4",
        owned
    );
    assert_contains(&exits(1, guard), &[&format!(": {owned}\n")]);
}

crate::common::runner::tests![
    goals_say_which_variable_to_set_where_they_cannot_write,
    pkg_config_relocates_the_library_with_its_prefix,
    pkg_config_reports_overridden_variables,
    installed_files_are_readable_by_every_user_under_umask_077,
    addr2line_finds_source_of_stripped_library_in_debug_file,
    make_install_says_how_programs_find_library_unless_loader_does,
    make_uninstall_removes_its_empty_folders_but_no_other_file,
    default_prefix_has_completions_where_zsh_and_fish_look,
    make_uninstall_removes_zsh_completions_from_their_earlier_directory,
    files_of_a_package_are_neither_overwritten_nor_deleted_unless_forced,
    dpkg_names_the_owner_of_an_installed_file,
];
