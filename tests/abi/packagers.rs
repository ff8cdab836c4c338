//! make honours the variables that packagers set, or says that it does not.

use super::make::{install, make, make_without_destdir};
use crate::common::shell::{assert_contains, cmd, files, output};
use crate::common::tools::Scratch;

/// Runs a goal with a DESTDIR in the environment. Both directories are relative to `scratch`.
fn make_with_exported_destdir(scratch: &Scratch, goal: &str, destdir: &str, prefix: &str) {
    let arguments = format!("{goal} LDCONFIG=no prefix={}/{prefix}", scratch.0);
    let mut command = make_without_destdir(scratch, &arguments);
    command.env("DESTDIR", scratch.path(destdir));
    output(command);
}

fn install_stages_its_files_in_an_exported_destdir() {
    // The last two prefixes resemble their DESTDIR, but are not inside it.
    for (destdir, prefix) in [("a b", "live"), ("stage", "stage2"), ("stage/", "stage2")] {
        let scratch = Scratch::new("exported");

        make_with_exported_destdir(&scratch, "install", destdir, prefix);

        let staged = format!("{destdir}{}/{prefix}/bin/sam-run", scratch.0);
        assert!(scratch.path(&staged).exists(), "{staged}");
        assert!(!scratch.path(prefix).exists(), "{destdir}");
    }
}

fn uninstall_with_an_exported_destdir_spares_the_live_system() {
    let scratch = Scratch::new("spared");
    let live = format!("install LDCONFIG=no prefix={}/live", scratch.0);
    output(make_without_destdir(&scratch, &live));
    let live_files = files(&scratch.path(""));
    output(make(&scratch, &live));

    make_with_exported_destdir(&scratch, "uninstall", "root", "live");

    assert_eq!(files(&scratch.path("")), live_files);
}

fn exported_destdir_is_not_added_to_a_prefix_inside_it() {
    for (destdir, prefix) in [
        ("a", "a/usr"),
        ("a/", "a/usr"),
        ("./a", "a/usr"),
        ("a", "a"),
    ] {
        let scratch = Scratch::new("inside");

        make_with_exported_destdir(&scratch, "install", destdir, prefix);

        let tool = scratch.path(prefix).join("bin/sam-run");
        assert!(tool.exists(), "{destdir} {prefix}");
    }
}

fn prefix_can_refer_to_an_exported_destdir_in_the_syntax_of_make() {
    let scratch = Scratch::new("reference");
    let arguments = format!("install LDCONFIG=no prefix=$(DESTDIR){}/live", scratch.0);
    let mut command = make_without_destdir(&scratch, &arguments);
    command.env("DESTDIR", scratch.path("stage"));

    output(command);

    let staged = format!("stage{}/live/bin/sam-run", scratch.0);
    assert!(scratch.path(&staged).exists());
    assert!(!scratch.path("live").exists());
}

/// Returns the values that a recipe finds in its environment for `name`, if make gets the variable
/// from its own environment, and if it gets it as an argument.
fn values_in_a_recipe(name: &str, value: &str) -> [String; 2] {
    let scratch = Scratch::new("recipe");
    let show = || {
        let mut command = make_without_destdir(&scratch, "show --eval");
        command.arg(format!(r#"show: ; @echo "$${name}""#));
        command
    };

    let mut exported = show();
    exported.env(name, value);
    let mut passed = show();
    passed.arg(format!("{name}={value}"));
    [exported, passed].map(|make| output(make).trim().to_owned())
}

fn tests_do_not_inherit_destdir() {
    assert_eq!(values_in_a_recipe("DESTDIR", "/stage"), ["", ""]);
}

fn cargo_is_told_to_unwind_despite_the_setting_of_abuild() {
    let values = values_in_a_recipe("CARGO_PROFILE_RELEASE_PANIC", "abort");

    assert_eq!(values, ["unwind", "unwind"]);
}

fn installation_for_the_tests_ignores_every_directory_and_prints_no_warning() {
    let scratch = Scratch::new("stage");
    let variables = "DESTDIR PREFIX prefix exec_prefix bindir libdir includedir datarootdir datadir \
                     mandir bash_dir zsh_dir fish_dir ocf_dir LIBDIR";
    let mut arguments = format!(
        "-s -o all -o python-library stage stage={}/stage",
        scratch.0
    );
    for name in variables.split(' ') {
        arguments += &format!(" {name}={}/live", scratch.0);
    }

    let text = output(make_without_destdir(&scratch, &arguments));

    assert_eq!(text, "");
    assert!(!scratch.path("live").exists());
    assert!(scratch.path("stage/share/zsh").exists());
}

fn datarootdir_and_datadir_move_the_man_pages_and_completions() {
    for name in ["datarootdir", "datadir"] {
        let scratch = Scratch::new("data");

        let root = install(&scratch, &format!("prefix=/usr {name}=/data"));

        assert!(root.join("data/man/man1/sam-run.1").exists(), "{name}");
        assert!(!root.join("usr/share").exists(), "{name}");
    }
}

fn ldconfig_that_does_nothing_causes_no_advice() {
    let scratch = Scratch::new("ldconfig");

    for value in ["no", "true", ":", "/bin/true"] {
        let arguments = format!("install prefix={}/live LDCONFIG={value}", scratch.0);
        let text = output(make_without_destdir(&scratch, &arguments));

        let is_quiet = text.lines().all(|line| line.starts_with("installing"));
        assert!(is_quiet, "{value}: {text}");
    }
}

fn strip_that_does_nothing_keeps_the_symbols_and_an_ambiguous_one_gets_a_warning() {
    let scratch = Scratch::new("symbols");
    let tool = scratch.path("root/usr/bin/sam-run");
    let debug_file = scratch.path("root/usr/lib/libsam.so.4.4.0.debug");

    for (value, strips, warns) in [
        ("no", false, false),
        (":", false, false),
        ("/bin/true", false, false),
        ("yes", true, false),
        ("aarch64-linux-gnu-strip", true, false),
        ("true", true, true),
        ("false", true, true),
    ] {
        let text = output(make(
            &scratch,
            &format!("install prefix=/usr STRIP={value}"),
        ));

        let sections = output(cmd!("readelf", "-SW", tool));
        assert_eq!(sections.contains(".symtab"), !strips, "{value}");
        assert_eq!(debug_file.exists(), strips, "{value}");
        assert_eq!(text.contains("pass STRIP=no"), warns, "{text}");
    }
}

fn foreign_directory_variables_get_a_warning_as_arguments_and_have_no_effect() {
    let scratch = Scratch::new("foreign");
    let mut command = make(&scratch, "install LIBDIR=/other pkgconfigdir=/other");
    command.env("BINDIR", "/other");

    let text = output(command);

    assert_contains(&text, &["ignoring LIBDIR", "ignoring pkgconfigdir"]);
    assert!(!text.contains("BINDIR"), "{text}");
    assert!(!scratch.path("root/other").exists());
}

fn relative_directory_gets_one_warning_and_is_used() {
    for (variable, libdir, warnings) in [
        ("prefix=usr", "usr/lib", 1),
        ("libdir=lib64", "lib64", 1),
        ("datarootdir=share", "usr/local/lib", 1),
        ("prefix=", "lib", 0),
    ] {
        let scratch = Scratch::new("relative");
        let arguments = format!("install DESTDIR={}/ {variable}", scratch.0);

        let text = output(make(&scratch, &arguments));

        assert_eq!(text.matches("is relative").count(), warnings, "{text}");
        assert!(scratch.path(libdir).join("libsam.so").exists(), "{text}");
    }
}

fn exported_cc_gets_a_warning_unless_it_is_the_default_or_an_argument_too() {
    let scratch = Scratch::new("compiler");

    for (exported, argument, linker, warns) in [
        ("clang", "", "cc", true),
        ("clang", "CC=clang", "clang", false),
        ("gcc", "", "cc", false),
    ] {
        let mut command = make(&scratch, &format!("-n link-library {argument}"));
        command.env("CC", exported);
        let text = output(command);

        assert_contains(&text, &[&format!("\n{linker} -shared")]);
        assert_eq!(text.contains("ignoring the exported CC"), warns, "{text}");
    }
}

crate::common::runner::tests![
    install_stages_its_files_in_an_exported_destdir,
    uninstall_with_an_exported_destdir_spares_the_live_system,
    exported_destdir_is_not_added_to_a_prefix_inside_it,
    prefix_can_refer_to_an_exported_destdir_in_the_syntax_of_make,
    tests_do_not_inherit_destdir,
    cargo_is_told_to_unwind_despite_the_setting_of_abuild,
    installation_for_the_tests_ignores_every_directory_and_prints_no_warning,
    datarootdir_and_datadir_move_the_man_pages_and_completions,
    ldconfig_that_does_nothing_causes_no_advice,
    strip_that_does_nothing_keeps_the_symbols_and_an_ambiguous_one_gets_a_warning,
    foreign_directory_variables_get_a_warning_as_arguments_and_have_no_effect,
    relative_directory_gets_one_warning_and_is_used,
    exported_cc_gets_a_warning_unless_it_is_the_default_or_an_argument_too,
];
