//! `make install` and `make uninstall`.

use std::fs;
use std::os::unix::fs::{DirBuilderExt, chown};
use std::path::Path;

use super::make::{install, make};
use crate::common::host::{Ability, NOBODY, require, require_programs};
use crate::common::shell::{
    MAKE_FAILED, assert_contains, cmd, files, output, output_with_code, read, source_dir,
};
use crate::common::tools::{Scratch, write_script};
use crate::common::unique_name;

/// Returns what pkg-config prints for the `libsam.pc` that is installed under `libdir`.
fn pkg_config(libdir: &Path, arguments: &str) -> String {
    let mut command = cmd!("pkg-config", "libsam"; arguments.split_whitespace());
    command
        .env("PKG_CONFIG_LIBDIR", libdir.join("pkgconfig"))
        .env_remove("PKG_CONFIG_PATH")
        .env_remove("PKG_CONFIG_SYSROOT_DIR");
    output(command).trim().to_owned()
}

/// This happens in a checkout that belongs to another user.
fn goals_say_which_variable_to_set_where_they_cannot_write() {
    let scratch = Scratch::new("unwritable");
    let goals = "all library static demo test-packages explore models miri lint dist \
                 check-fresh check-builds";

    for goal in goals.split(' ') {
        // Not even root can write to /proc.
        let arguments = format!("{goal} CARGO_TARGET_DIR=/proc/nothing");
        let text = output_with_code(MAKE_FAILED, make(&scratch, &arguments));
        assert!(text.contains("set CARGO_TARGET_DIR"), "make {goal}: {text}");
    }
}

fn upper_case_prefix_counts_only_on_the_command_line_and_without_prefix() {
    for (variables, expected) in [
        ("PREFIX=/upper", "upper"),
        ("prefix=/lower PREFIX=/upper", "lower"),
        ("PREFIX=/upper prefix=/lower", "lower"),
        ("PREFIX=", "usr/local"),
        ("", "usr/local"),
    ] {
        let scratch = Scratch::new("prefix");
        let run = |goal| {
            let mut command = make(&scratch, &format!("{goal} STRIP=no {variables}"));
            command.env("PREFIX", "/environment");
            output(command);
        };
        let root = scratch.path("root");

        run("install");
        let prefix = pkg_config(&root.join(expected).join("lib"), "--variable=prefix");
        assert_eq!(prefix, format!("/{expected}"), "{variables}");

        run("uninstall");
        assert_eq!(find(&root, "! -type d"), "", "{variables}");
    }
}

fn directory_with_an_unexpanded_tilde_is_refused() {
    let scratch = Scratch::new("tilde");

    for goal in ["install", "install-static", "uninstall"] {
        for variable in ["prefix=~/x", "PREFIX=~", "libdir=~/lib", "datadir=~/share"] {
            let text = output_with_code(MAKE_FAILED, make(&scratch, &format!("{goal} {variable}")));
            assert_contains(&text, &["has not expanded the ~", "$HOME"]);
        }
    }
    assert_eq!(find(&scratch.path(""), "-mindepth 1"), "");
}

fn pkg_config_relocates_the_library_with_its_prefix() {
    let scratch = Scratch::new("relocate");
    let moved = install(&scratch, "prefix=/opt/libsam").join("opt/libsam");
    let moved_flags = format!("-I{0}/include -L{0}/lib -lsam", moved.display());
    let cases = [
        ("", "-I/opt/libsam/include -L/opt/libsam/lib -lsam"),
        ("--define-prefix", &moved_flags),
        (
            "--define-variable=prefix=/else",
            "-I/else/include -L/else/lib -lsam",
        ),
        (
            "--define-variable=exec_prefix=/else",
            "-I/opt/libsam/include -L/else/lib -lsam",
        ),
    ];

    for (option, expected) in cases {
        let flags = pkg_config(&moved.join("lib"), &format!("{option} --cflags --libs"));
        assert_eq!(flags, expected, "{option}");
    }
}

/// The arguments of `make install`, and the directories that `libsam.pc` must then report. In
/// those, `~` stands for the prefix, and moves with it.
struct Layout {
    prefix: &'static str,
    overrides: &'static str,
    exec_prefix: &'static str,
    libdir: &'static str,
    includedir: &'static str,
}

const LAYOUTS: [Layout; 5] = [
    Layout {
        prefix: "/usr",
        overrides: "libdir=/usr/lib/x86_64-linux-gnu",
        exec_prefix: "~",
        libdir: "~/lib/x86_64-linux-gnu",
        includedir: "~/include",
    },
    Layout {
        prefix: "/usr",
        overrides: "libdir=/usrlib includedir=/srv/include",
        exec_prefix: "~",
        libdir: "/usrlib",
        includedir: "/srv/include",
    },
    Layout {
        prefix: "/usr",
        overrides: "exec_prefix=/usr/arch",
        exec_prefix: "~/arch",
        libdir: "~/arch/lib",
        includedir: "~/include",
    },
    Layout {
        prefix: "/usr",
        overrides: "exec_prefix=/arch",
        exec_prefix: "/arch",
        libdir: "/arch/lib",
        includedir: "~/include",
    },
    Layout {
        prefix: "",
        overrides: "",
        exec_prefix: "~",
        libdir: "~/lib",
        includedir: "~/include",
    },
];

/// Asserts that pkg-config, called with `option`, reports the directories of `layout` relative to
/// `prefix`.
fn assert_reports_layout(libdir: &Path, option: &str, layout: &Layout, prefix: &str) {
    let variables = [
        ("prefix", "~"),
        ("exec_prefix", layout.exec_prefix),
        ("libdir", layout.libdir),
        ("includedir", layout.includedir),
    ];

    for (name, pattern) in variables {
        let value = pkg_config(libdir, &format!("{option} --variable={name}"));
        let expected = pattern.replace('~', prefix);
        assert_eq!(value, expected, "{name} with {} {option}", layout.overrides);
    }
}

fn pkg_config_reports_overridden_variables() {
    for layout in &LAYOUTS {
        let scratch = Scratch::new("override");
        let variables = format!("prefix={} {}", layout.prefix, layout.overrides);

        let root = install(&scratch, &variables);

        let libdir = layout.libdir.replace('~', layout.prefix);
        let libdir = root.join(libdir.trim_start_matches('/'));
        assert_reports_layout(&libdir, "", layout, layout.prefix);
        assert_reports_layout(&libdir, "--define-variable=prefix=/else", layout, "/else");
    }
}

/// Runs find(1) with an expression whose words are separated by spaces.
fn find(directory: &Path, expression: &str) -> String {
    output(cmd!("find", directory; expression.split(' ')))
}

fn installed_files_are_readable_by_every_user_under_umask_077() {
    // These are find(1) expressions. Programs, the shared library and directories must have mode
    // 755, and all other files 644.
    let is_program = "( -path */bin/* -o -name supervised -o -name libsam.so.4.4.0 )";
    let is_correct_file = format!("-type f ( {is_program} -perm 755 -o ! {is_program} -perm 644 )");
    let is_correct = format!("( -type l -o -type d -perm 755 -o {is_correct_file} )");

    for strip in ["yes", "no"] {
        let scratch = Scratch::new("modes");
        let root = install(&scratch, &format!("prefix=/opt/libsam STRIP={strip}"));

        // Make sure that there is something to check.
        let installed = files(&root);
        assert!(installed.len() > 10, "{installed:?}");
        assert!(find(&root, is_program).lines().count() > 2, "{installed:?}");

        assert_eq!(find(&root, &format!("! {is_correct} -ls")), "");
        let link = fs::read_link(root.join("opt/libsam/lib/libsam.so.4")).unwrap();
        assert_eq!(link, Path::new("libsam.so.4.4.0"));
    }
}

/// Returns the source location of an address in `library`.
fn addr2line(library: &Path, address: &str) -> String {
    // After link-time optimisation, addr2line of binutils 2.44 may fail for its first address.
    output(cmd!("addr2line", "-e", library, address, address))
}

fn addr2line_finds_source_of_stripped_library_in_debug_file() {
    let scratch = Scratch::new("strip");
    let library = install(&scratch, "prefix=/opt/libsam").join("opt/libsam/lib/libsam.so.4.4.0");
    let sections = output(cmd!("readelf", "-SW", library));
    assert!(!sections.contains(".debug_line"), "{sections}");

    let symbols = output(cmd!("nm", "-D", library));
    let (address, _) = symbols
        .lines()
        .find_map(|line| line.split_once(" T sam_hc_send"))
        .expect(&symbols);
    assert_contains(&addr2line(&library, address), &["src/capi.rs:"]);

    // An unstripped library replaces both files.
    install(&scratch, "prefix=/opt/libsam STRIP=no");
    let debug_file = library.with_file_name("libsam.so.4.4.0.debug");
    assert!(!debug_file.exists(), "the stale debug file was kept");
    assert_contains(&addr2line(&library, address), &["src/capi.rs:"]);
}

/// A stand-in for ldconfig(8). With `-p` it prints a prepared cache, and otherwise it records that
/// it was asked to update the cache.
const FAKE_LDCONFIG: &str = r#"#!/bin/sh
[ "$*" = -p ] && cat $0.cache || touch $0.updated
"#;

/// The result of [`install_with_loader_cache`].
struct Installation {
    output: String,
    updated_cache: bool,
}

/// Runs `make install` with the prefix `root` in `scratch`, while the cache of the dynamic loader
/// lists the libraries in `cached`.
fn install_with_loader_cache(scratch: &Scratch, cached: &[&str], destdir: &str) -> Installation {
    let ldconfig = scratch.path("ldconfig");
    write_script(&ldconfig, FAKE_LDCONFIG);
    let cache: String = cached
        .iter()
        .map(|path| format!("\tlibsam.so.4 (libc6,x86-64) => {path}\n"))
        .collect();
    fs::write(scratch.path("ldconfig.cache"), cache).unwrap();

    let arguments = format!(
        "install prefix={} LDCONFIG={} DESTDIR={destdir}",
        scratch.path("root").display(),
        ldconfig.display()
    );
    Installation {
        output: output(make(scratch, &arguments)),
        updated_cache: fs::remove_file(scratch.path("ldconfig.updated")).is_ok(),
    }
}

fn make_install_says_how_programs_find_library_unless_loader_does() {
    let scratch = Scratch::new("loader");
    let installed = format!("{}/root/lib/libsam.so.4", scratch.0);
    let other = format!("{}/libsam.so.4", scratch.0);
    fs::write(&other, "").unwrap();
    let advice = format!("LD_LIBRARY_PATH={}/root/lib", scratch.0);
    let no_destdir = "";

    // The loader finds no libsam. Only root may update its cache.
    let result = install_with_loader_cache(&scratch, &[], no_destdir);
    assert_contains(&result.output, &["does not find libsam.so.4", &advice]);
    assert_eq!(result.updated_cache, nix::unistd::geteuid().is_root());

    // The loader finds another libsam first.
    let result = install_with_loader_cache(&scratch, &[&other, &installed], no_destdir);
    assert_contains(&result.output, &[&format!("finds {other}"), &advice]);

    // The loader finds the new library first.
    let result = install_with_loader_cache(&scratch, &[&installed, &other], no_destdir);
    assert!(
        !result.output.contains("dynamic loader"),
        "{}",
        result.output
    );

    // With DESTDIR, the loader of this host is irrelevant.
    let result = install_with_loader_cache(&scratch, &[], &format!("{}/package", scratch.0));
    assert!(
        !result.output.contains("dynamic loader"),
        "{}",
        result.output
    );
    assert!(!result.updated_cache, "{}", result.output);
}

/// Returns the advice of `make install` for a library in `directory` that the loader does not find.
fn loader_advice(directory: &Path) -> String {
    let guard = source_dir().join("scripts/build/install-guard");
    let mut command = cmd!(guard, "update_loader", directory.join("libsam.so.4"));
    command.env("LDCONFIG", "true");
    output(command)
}

fn advised_file_of_the_loader_is_read_before_those_of_debian() {
    let advice = loader_advice(Path::new("/usr/lib"));

    let file = advice
        .split([' ', ','])
        .find_map(|word| word.strip_prefix("/etc/ld.so.conf.d/"))
        .expect(&advice);
    assert!(file.ends_with(".conf"), "{advice}");
    // ldconfig(8) reads the files in alphabetical order, and this is Debian's first.
    assert!(file < "aarch64-linux-gnu.conf", "{advice}");
}

#[track_caller]
fn assert_advised_only_for_single_programs(directory: &Path) {
    let advice = loader_advice(directory);
    assert_contains(&advice, &["LD_LIBRARY_PATH=", "-rpath"]);
    assert!(!advice.contains("ld.so.conf"), "{advice}");
}

fn directory_that_anybody_can_write_is_not_advised_for_all_programs() {
    assert_advised_only_for_single_programs(Path::new("/tmp"));
}

/// `sudo make install prefix=$HOME` creates a directory of root's in one of the user's.
fn directory_that_a_user_can_replace_is_not_advised_for_all_programs() {
    require(&[Ability::OtherUser]);
    // Under /tmp, the mode of that parent would decide, whoever the owner is.
    let home = Scratch(format!("/var/lib/{}", unique_name("sam-test-home")));
    let libdir = home.path("lib");
    let mut directories = fs::DirBuilder::new();
    directories.recursive(true).mode(0o755);
    directories.create(&libdir).unwrap();
    assert_contains(&loader_advice(&libdir), &["ld.so.conf"]);

    chown(home.path(""), Some(NOBODY), None).unwrap();

    assert_advised_only_for_single_programs(&home.path(""));
    assert_advised_only_for_single_programs(&libdir);
}

fn make_uninstall_removes_its_empty_directories_but_no_other_file() {
    let scratch = Scratch::new("uninstall");
    let root = install(&scratch, "prefix=/opt/libsam");
    let foreign_file = "opt/libsam/share/man/man3/theirs.3";
    fs::write(root.join(foreign_file), "").unwrap();

    output(make(&scratch, "uninstall prefix=/opt/libsam"));
    assert_eq!(files(&root), [foreign_file]);
    assert!(!root.join("opt/libsam/lib").exists());

    // Without a foreign file the prefix itself is removed, but its parent is not.
    fs::remove_file(root.join(foreign_file)).unwrap();
    install(&scratch, "prefix=/opt/libsam");
    output(make(&scratch, "uninstall prefix=/opt/libsam"));
    assert!(!root.join("opt/libsam").exists(), "{:?}", files(&root));
    assert!(root.join("opt").exists());
}

fn resource_agent_can_be_installed_outside_the_prefix_and_knows_the_tools() {
    let scratch = Scratch::new("agent");
    let variables = "prefix=/opt/a&b|c ocf_dir=/usr/lib/ocf/resource.d";

    let agents = install(&scratch, variables).join("usr/lib/ocf/resource.d");
    let agent = read(agents.join("libsam/supervised"));
    assert_contains(&agent, &["\nbindir='/opt/a&b|c/bin'\n"]);

    // The directory of all agents belongs to Pacemaker.
    output(make(&scratch, &format!("uninstall {variables}")));
    assert_eq!(agents.read_dir().unwrap().count(), 0);
}

fn default_prefix_has_completions_where_zsh_and_fish_look() {
    let scratch = Scratch::new("completions");
    // A completion of the same name as ours is already installed.
    let fish = scratch.path("root/etc/fish/completions");
    fs::create_dir_all(&fish).unwrap();
    fs::write(fish.join("sam-status.fish"), "theirs").unwrap();

    // zsh gets a file in its own directory, and fish a link to the installed file.
    let root = install(&scratch, "");
    let zsh = root.join("usr/local/share/zsh/site-functions");
    assert!(zsh.join("_sam-run").is_file());
    let link = fs::read_link(fish.join("sam-run.fish")).unwrap();
    let target = root.join(link.strip_prefix("/").unwrap());
    assert!(target.is_file(), "{link:?}");

    // The file that was there before is neither overwritten nor removed.
    output(make(&scratch, "uninstall"));
    assert_eq!(read(fish.join("sam-status.fish")), "theirs");
    assert_eq!(files(&root), ["etc/fish/completions/sam-status.fish"]);
}

/// A package that owns one of the files that `make install` writes.
struct Package {
    /// The program that is asked for the owner of a file.
    manager: &'static str,
    name: &'static str,
    /// What the package manager prints for `$file` if the package owns it.
    answer: &'static str,
    /// The file that the package owns, relative to the prefix.
    file: &'static str,
}

/// Puts a stand-in for the package manager into the PATH of [`make`].
fn fake_package_manager(scratch: &Scratch, package: &Package) {
    let Package { answer, file, .. } = package;
    let script = format!(
        "#!/bin/sh
        for file; do
            case $file in */{file}) echo {answer}; exit 0 ;; esac
        done
        exit 1\n"
    );
    write_script(&scratch.path(package.manager), &script);
}

/// Asserts that `make install` and `make uninstall` change nothing while `package` owns a file,
/// unless FORCE=1 is set.
fn assert_package_is_protected(package: &Package) {
    let scratch = Scratch::new(package.manager);
    let root = install(&scratch, "prefix=/opt/libsam");
    let installed = files(&root);
    fake_package_manager(&scratch, package);
    let owned_file = format!("{}/opt/libsam/{}", root.display(), package.file);

    // The changed contents show whether make overwrites any file.
    let changed_file = root.join("opt/libsam/include/corosync/corotypes.h");
    fs::write(&changed_file, "theirs").unwrap();

    for goal in ["install", "uninstall"] {
        let text = output_with_code(
            MAKE_FAILED,
            make(&scratch, &format!("{goal} prefix=/opt/libsam")),
        );
        assert_contains(&text, &[package.name, &owned_file, "FORCE=1"]);
        assert_eq!(files(&root), installed, "{goal}: {text}");
        assert_eq!(read(&changed_file), "theirs", "{goal}");
    }

    // With FORCE=1, both goals succeed.
    let text = output(make(&scratch, "install prefix=/opt/libsam FORCE=1"));
    assert_eq!(files(&root), installed, "{text}");

    let text = output(make(&scratch, "uninstall prefix=/opt/libsam FORCE=1"));
    assert_eq!(files(&root), Vec::<String>::new(), "{text}");
}

fn files_of_a_package_are_neither_overwritten_nor_deleted_unless_forced() {
    assert_package_is_protected(&Package {
        manager: "dpkg",
        name: "libsam4:amd64",
        answer: "libsam4:amd64: $file",
        file: "lib/libsam.so.4",
    });
    assert_package_is_protected(&Package {
        manager: "rpm",
        name: "corosynclib-devel",
        answer: "corosynclib-devel",
        file: "include/corosync/sam.h",
    });
}

fn dpkg_names_the_owner_of_an_installed_file() {
    require_programs(&["dpkg"]);
    require(&[Ability::CorosyncLibsam]);
    let guard = source_dir().join("scripts/build/install-guard");
    let unowned = "/nonexistent/libsam.so.4";
    let owned = "/usr/include/corosync/corotypes.h";

    // Run only the guard. If it were broken, `make uninstall` would delete the system's header.
    let text = output_with_code(1, cmd!(guard, "refuse_owned", unowned, owned));

    assert_contains(&text, &[&format!(": {owned}\n")]);
}

crate::common::runner::tests![
    goals_say_which_variable_to_set_where_they_cannot_write,
    upper_case_prefix_counts_only_on_the_command_line_and_without_prefix,
    directory_with_an_unexpanded_tilde_is_refused,
    pkg_config_relocates_the_library_with_its_prefix,
    pkg_config_reports_overridden_variables,
    installed_files_are_readable_by_every_user_under_umask_077,
    addr2line_finds_source_of_stripped_library_in_debug_file,
    make_install_says_how_programs_find_library_unless_loader_does,
    advised_file_of_the_loader_is_read_before_those_of_debian,
    directory_that_anybody_can_write_is_not_advised_for_all_programs,
    directory_that_a_user_can_replace_is_not_advised_for_all_programs,
    make_uninstall_removes_its_empty_directories_but_no_other_file,
    resource_agent_can_be_installed_outside_the_prefix_and_knows_the_tools,
    default_prefix_has_completions_where_zsh_and_fish_look,
    files_of_a_package_are_neither_overwritten_nor_deleted_unless_forced,
    dpkg_names_the_owner_of_an_installed_file,
];
