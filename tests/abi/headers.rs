//! The headers, as C and C++ programs use them.

use std::fs;
use std::path::{Path, PathBuf};

use crate::common::machine::{Ability, require, require_programs};
use crate::common::shell::{cmd, output};
use crate::common::tools::{Scratch, command};

const GNU: [&str; 4] = ["gnu99", "gnu17", "gnu++11", "gnu++20"];
const C: [&str; 10] = [
    "c89", "c99", "c11", "c17", "c2x", "gnu89", "gnu99", "gnu11", "gnu17", "gnu2x",
];
const CXX: [&str; 10] = [
    "c++98", "c++11", "c++14", "c++17", "c++20", "gnu++98", "gnu++11", "gnu++14", "gnu++17",
    "gnu++20",
];

/// Headers of corosync that include <corosync/corotypes.h>.
const NEIGHBOURS: [&str; 5] = ["cpg", "cmap", "quorum", "votequorum", "cfg"];

fn include_directory() -> PathBuf {
    crate::common::prefix().join("include")
}

/// Compiles `source` with these options, every warning being an error. Panics with the compiler's output if that fails.
fn compile(compiler: &str, standard: &str, include: &Path, options: &[&str], source: &str) {
    require_programs(&[compiler]);

    let language = if standard.contains("++") { "c++" } else { "c" };
    let script = r#"printf %s "$0" | "$@" -Wall -Wextra -Wpedantic -Werror -pedantic-errors -"#;
    let standard = format!("-std={standard}");
    output(
        cmd!("sh", "-c", script, source, compiler, "-x", language, standard, "-I", include; options),
    );
}

/// Checks that `source` compiles with gcc and clang in these standards.
fn compiles(standards: &[&str], include: &Path, source: &str) {
    for standard in standards {
        let compilers = if standard.contains("++") {
            ["g++", "clang++"]
        } else {
            ["gcc", "clang"]
        };
        for compiler in compilers {
            compile(compiler, standard, include, &["-fsyntax-only"], source);
        }
    }
}

/// Returns a program that uses every name which the two headers define.
fn user(includes: &str) -> String {
    format!(
        "{includes}
static int healthy(void) {{ return 0; }}
int main(void)
{{
  unsigned int id = 0;
  size_t size = 0;
  char data[4];
  cs_name_t name;
  cs_version_t version;
  cs_time_t time = 0;
  sam_hc_callback_t callback = healthy;
  cs_error_t result = sam_initialize(0, SAM_RECOVERY_POLICY_QUORUM_RESTART);
  name.length = CS_MAX_NAME_LENGTH - 1;
  name.value[name.length] = 0;
  version.releaseCode = 'A';
  version.majorVersion = version.minorVersion = 1;
  (void)name; (void)version; (void)time; (void)result;
  sam_warn_signal_set(0); sam_register(&id); sam_hc_callback_register(callback); sam_start(); sam_hc_send();
  sam_data_store(data, sizeof data); sam_data_getsize(&size); sam_data_restore(data, size);
  sam_stop(); sam_mark_failed();
  if (cs_timestamp_get() == 0) return 1;
  return CS_MAX(sam_finalize() == CS_OK ? CS_FALSE : CS_TRUE, 0);
}}
"
    )
}

fn each_header_compiles_alone_in_every_standard() {
    for standards in [C, CXX] {
        for header in ["sam", "corotypes"] {
            let twice = format!("#include <corosync/{header}.h>\n").repeat(2);
            compiles(
                &standards,
                &include_directory(),
                &format!("{twice}extern int nothing_else;\n"),
            );
        }
        compiles(
            &standards,
            &include_directory(),
            &user("#include <corosync/sam.h>"),
        );
    }
}

fn our_corotypes_compiles_with_corosyncs_headers() {
    require(&[Ability::CorosyncClients]);
    let sam = "#include <corosync/sam.h>\n";
    let in_both_orders = |standards: &[&str], others: &str| {
        compiles(
            standards,
            &include_directory(),
            &user(&format!("{others}{sam}")),
        );
        compiles(
            standards,
            &include_directory(),
            &user(&format!("{sam}{others}")),
        );
    };
    let neighbours = NEIGHBOURS.map(|neighbour| format!("#include <corosync/{neighbour}.h>\n"));
    neighbours
        .iter()
        .for_each(|neighbour| in_both_orders(&GNU, neighbour));
    in_both_orders(&[C, CXX].concat(), &neighbours.concat());
}

fn sam_h_compiles_with_corosyncs_corotypes() {
    require(&[Ability::CorosyncLibsam]);
    let scratch = Scratch::new("headers");
    fs::create_dir(scratch.path("corosync")).unwrap();
    fs::copy(
        include_directory().join("corosync/sam.h"),
        scratch.path("corosync/sam.h"),
    )
    .unwrap();
    compiles(&GNU, &scratch.path(""), &user("#include <corosync/sam.h>"));
}

/// Returns every name that has a value, with its value, printed by a program built with these headers.
fn values(include: &Path) -> String {
    let errors = "CS_OK CS_ERR_LIBRARY CS_ERR_VERSION CS_ERR_INIT CS_ERR_TIMEOUT CS_ERR_TRY_AGAIN \
        CS_ERR_INVALID_PARAM CS_ERR_NO_MEMORY CS_ERR_BAD_HANDLE CS_ERR_BUSY CS_ERR_ACCESS CS_ERR_NOT_EXIST \
        CS_ERR_NAME_TOO_LONG CS_ERR_EXIST CS_ERR_NO_SPACE CS_ERR_INTERRUPT CS_ERR_NAME_NOT_FOUND \
        CS_ERR_NO_RESOURCES CS_ERR_NOT_SUPPORTED CS_ERR_BAD_OPERATION CS_ERR_FAILED_OPERATION \
        CS_ERR_MESSAGE_ERROR CS_ERR_QUEUE_FULL CS_ERR_QUEUE_NOT_AVAILABLE CS_ERR_BAD_FLAGS CS_ERR_TOO_BIG \
        CS_ERR_NO_SECTIONS CS_ERR_CONTEXT_NOT_FOUND CS_ERR_TOO_MANY_GROUPS CS_ERR_SECURITY";
    let others = "SAM_RECOVERY_POLICY_QUIT SAM_RECOVERY_POLICY_RESTART SAM_RECOVERY_POLICY_QUORUM \
        SAM_RECOVERY_POLICY_QUORUM_QUIT SAM_RECOVERY_POLICY_QUORUM_RESTART SAM_RECOVERY_POLICY_CMAP \
        SAM_RECOVERY_POLICY_CONFDB CS_DISPATCH_ONE CS_DISPATCH_ALL CS_DISPATCH_BLOCKING \
        CS_DISPATCH_ONE_NONBLOCKING CS_TRACK_CURRENT CS_TRACK_CHANGES CS_TRACK_CHANGES_ONLY CS_IPC_TIMEOUT_MS \
        CS_FALSE CS_TRUE CS_MAX_NAME_LENGTH CS_TIME_END CS_TIME_MS_IN_SEC CS_TIME_US_IN_SEC CS_TIME_NS_IN_SEC \
        CS_TIME_US_IN_MSEC CS_TIME_NS_IN_MSEC CS_TIME_NS_IN_USEC \
        sizeof(cs_error_t) sizeof(sam_recovery_policy_t) sizeof(cs_dispatch_flags_t) sizeof(cs_time_t) \
        sizeof(cs_name_t) sizeof(cs_version_t) offsetof(cs_name_t,value) offsetof(cs_version_t,majorVersion) \
        offsetof(cs_version_t,minorVersion) CS_MAX(3,4)";
    let print: String = format!("{errors} {others}")
        .split_whitespace()
        .map(|name| format!("  printf(\"%s %lld\\n\", \"{name}\", (long long)({name}));\n"))
        .collect();
    let texts = [
        "CS_PRI_NODE_ID",
        "CS_PRI_NODE_ID_PADDED",
        "CS_PRI_RING_ID_SEQ",
        "CS_PRI_RING_ID",
    ];
    let texts = texts
        .map(|name| format!("  puts(\"{name}\" {name});\n"))
        .concat();
    let source = format!(
        "#include <inttypes.h>\n#include <stddef.h>\n#include <stdio.h>\n#include <corosync/sam.h>\nint main(void)\n{{\n{print}{texts}\
         \n  return cs_timestamp_get() == 0;\n}}\n"
    );
    let scratch = Scratch::new("values");
    let program = scratch.path("program");
    compile(
        "gcc",
        "gnu99",
        include,
        &["-o", program.to_str().unwrap()],
        &source,
    );
    output(command(program))
}

fn values_and_sizes_equal_corosyncs() {
    require(&[Ability::CorosyncLibsam]);
    let ours = values(&include_directory());
    let theirs = values(Path::new("/usr/include"));
    assert_eq!(ours, theirs);
    assert!(
        ours.contains("CS_ERR_SECURITY 100\n") && ours.contains("CONFDB 16\n"),
        "{ours}"
    );
}

fn timestamp_is_the_monotonic_clock_in_every_standard() {
    let scratch = Scratch::new("timestamp");
    let path = |name: &str| scratch.path(name).display().to_string();
    let main = r#"
#include <inttypes.h>
#include <time.h>
uint64_t stamp(void);
static uint64_t monotonic(void)
{
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}
int main(void)
{
  uint64_t before = monotonic(), between = stamp(), after = monotonic();
  return before > between || between > after;
}
"#;
    compile(
        "gcc",
        "gnu99",
        &include_directory(),
        &["-D_GNU_SOURCE", "-c", "-o", &path("main.o")],
        main,
    );
    let check = |compiler: &str, standard: &str, options: &str, before: &str, after: &str| {
        let stamp = "#ifdef __cplusplus\nextern \"C\"\n#endif\nuint64_t stamp(void);\n\
            uint64_t stamp(void) { return cs_timestamp_get(); }\n";
        let (object, program) = (
            path(&format!("{compiler}.o")),
            path(&format!("{compiler}-{standard}")),
        );
        let options: Vec<&str> = options
            .split_whitespace()
            .chain(["-c", "-o", &object])
            .collect();
        let source = format!("{before}#include <corosync/corotypes.h>\n{after}{stamp}");
        compile(compiler, standard, &include_directory(), &options, &source);
        output(cmd!("cc", path("main.o"), object, "-o", program));
        output(command(program));
    };
    // The timestamp must not depend on the other headers of the program, nor on its feature test macros.
    let time = "#include <time.h>\n#include <sys/time.h>\n";
    for (standards, compilers) in [(&C, ["gcc", "clang"]), (&CXX, ["g++", "clang++"])] {
        for compiler in compilers {
            for standard in standards {
                check(compiler, standard, "", "", time);
            }
            check(compiler, standards[1], "", time, "");
            check(
                compiler,
                standards[1],
                "-D_POSIX_C_SOURCE=200809L -O2",
                "",
                time,
            );
            let late = "#define _GNU_SOURCE\n#include <time.h>\n#include <pthread.h>\n";
            check(compiler, standards[1], "-U_GNU_SOURCE -O2", "", late);
        }
    }
}

fn program_that_repeats_corosyncs_macros_compiles_without_warning() {
    require(&[Ability::CorosyncLibsam]);
    let macros = output(cmd!("gcc", "-E", "-dM", "/usr/include/corosync/sam.h"));
    let is_public =
        |line: &&str| line.starts_with("#define CS_") || line.starts_with("#define SAM_");
    let theirs: Vec<&str> = macros.lines().filter(is_public).collect();
    assert!(theirs.contains(&"#define CS_TRUE !CS_FALSE"), "{theirs:#?}");
    let source = format!(
        "#include <corosync/sam.h>\n{}\nextern int nothing_else;\n",
        theirs.join("\n")
    );
    compiles(&["gnu99", "c2x", "gnu++17"], &include_directory(), &source);
}

crate::common::runner::tests![
    each_header_compiles_alone_in_every_standard,
    our_corotypes_compiles_with_corosyncs_headers,
    sam_h_compiles_with_corosyncs_corotypes,
    values_and_sizes_equal_corosyncs,
    timestamp_is_the_monotonic_clock_in_every_standard,
    program_that_repeats_corosyncs_macros_compiles_without_warning,
];
