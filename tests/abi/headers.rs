//! The headers, as C and C++ programs use them.

use std::fs;
use std::path::{Path, PathBuf};

use crate::common::host::{Ability, require, require_programs};
use crate::common::shell::{assert_contains, cmd, output};
use crate::common::tools::{Scratch, command};
use crate::common::{prefix, unpacked_corosync_libsam};

/// An old and a new GNU dialect of each language.
const GNU_STANDARDS: [&str; 4] = ["gnu99", "gnu17", "gnu++11", "gnu++20"];
const C_STANDARDS: [&str; 10] = [
    "c89", "c99", "c11", "c17", "c2x", "gnu89", "gnu99", "gnu11", "gnu17", "gnu2x",
];
const CXX_STANDARDS: [&str; 10] = [
    "c++98", "c++11", "c++14", "c++17", "c++20", "gnu++98", "gnu++11", "gnu++14", "gnu++17",
    "gnu++20",
];

const INCLUDE_SAM_H: &str = "#include <corosync/sam.h>\n";
/// ISO C forbids an empty translation unit.
const DUMMY_DECLARATION: &str = "extern int nothing_else;\n";

/// C code that uses all functions of sam.h, and the main types and macros of corotypes.h.
const USES_THE_API: &str = "
static int healthy(void) { return 0; }

int main(void)
{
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

  sam_warn_signal_set(0);
  sam_register(&id);
  sam_hc_callback_register(callback);
  sam_start();
  sam_hc_send();
  sam_data_store(data, sizeof data);
  sam_data_getsize(&size);
  sam_data_restore(data, size);
  sam_stop();
  sam_mark_failed();
  if (cs_timestamp_get() == 0) return 1;
  return CS_MAX(sam_finalize() == CS_OK ? CS_FALSE : CS_TRUE, 0);
}
";

/// A compiler, a language standard and a directory with headers.
struct Compiler<'a> {
    program: &'static str,
    standard: &'a str,
    include_dir: PathBuf,
}

impl<'a> Compiler<'a> {
    /// Returns a compiler that uses the installed headers of libsam-rs.
    fn new(program: &'static str, standard: &'a str) -> Self {
        Compiler {
            program,
            standard,
            include_dir: prefix().join("include"),
        }
    }

    /// Returns the compilers of GCC and of Clang for `standard`.
    fn all_for(standard: &'a str) -> [Self; 2] {
        let programs = if is_cxx(standard) {
            ["g++", "clang++"]
        } else {
            ["gcc", "clang"]
        };
        programs.map(|program| Compiler::new(program, standard))
    }

    /// Uses the headers in `directory` instead of the installed ones.
    fn with_headers_in(mut self, directory: &Path) -> Self {
        self.include_dir = directory.to_owned();
        self
    }

    /// Compiles `source`, and fails the test on any error or warning.
    fn compile(&self, source: &str, options: &[&str]) {
        const PIPE_INTO_COMPILER: &str =
            r#"printf %s "$0" | "$@" -Wall -Wextra -Wpedantic -Werror -pedantic-errors -"#;
        require_programs(&[self.program]);

        let language = if is_cxx(self.standard) { "c++" } else { "c" };
        let mut command = cmd!("sh", "-c", PIPE_INTO_COMPILER, source, self.program);
        command.args(["-x", language, &format!("-std={}", self.standard)]);
        command.arg("-I").arg(&self.include_dir).args(options);
        output(command);
    }

    /// Like [`Compiler::compile`], without generating code.
    fn check(&self, source: &str) {
        self.compile(source, &["-fsyntax-only"]);
    }
}

fn is_cxx(standard: &str) -> bool {
    standard.contains("++")
}

fn all_standards() -> Vec<&'static str> {
    [C_STANDARDS, CXX_STANDARDS].concat()
}

/// Asserts that GCC and Clang accept `source` in each of `standards`.
fn assert_compiles(standards: &[&str], source: &str) {
    for standard in standards {
        for compiler in Compiler::all_for(standard) {
            compiler.check(source);
        }
    }
}

fn each_header_compiles_alone_in_every_standard() {
    let standards = all_standards();

    for header in ["sam", "corotypes"] {
        // Including the header twice tests its include guard.
        let included_twice = format!("#include <corosync/{header}.h>\n").repeat(2);
        assert_compiles(&standards, &(included_twice + DUMMY_DECLARATION));
    }

    assert_compiles(&standards, &[INCLUDE_SAM_H, USES_THE_API].concat());
}

/// Warnings that `-Wall -Wextra` leave off in GCC, for both languages.
const GCC_WARNINGS: &str = "
    -Waggregate-return -Warith-conversion -Wcast-align=strict -Wcast-qual -Wconversion -Wdate-time
    -Wdouble-promotion -Wduplicated-branches -Wduplicated-cond -Wfloat-equal -Wformat=2 -Winline
    -Wlogical-op -Wlong-long -Wmissing-declarations -Wnull-dereference -Wpacked -Wpadded
    -Wredundant-decls -Wshadow -Wsign-conversion -Wswitch-default -Wswitch-enum -Wundef
    -Wunused-const-variable=2 -Wunused-macros -Wvla -Wwrite-strings";
const GCC_C_WARNINGS: &str = "
    -Wbad-function-cast -Wc++-compat -Wc90-c99-compat -Wc99-c11-compat -Wdeclaration-after-statement
    -Wjump-misses-init -Wmissing-prototypes -Wnested-externs -Wold-style-definition
    -Wstrict-prototypes -Wtraditional-conversion -Wunsuffixed-float-constants";
const GCC_CXX_WARNINGS: &str = "
    -Wconditionally-supported -Weffc++ -Wextra-semi -Wmismatched-tags -Wnamespaces -Wold-style-cast
    -Wredundant-tags -Wsign-promo -Wtemplates -Wuseless-cast -Wzero-as-null-pointer-constant";

/// A compiler hides the warnings of system headers, but not those of a private prefix.
fn headers_compile_with_the_strictest_warnings() {
    let source = [INCLUDE_SAM_H, DUMMY_DECLARATION].concat();

    for compiler in all_standards().into_iter().flat_map(Compiler::all_for) {
        let warnings = match compiler.program {
            "gcc" => [GCC_WARNINGS, GCC_C_WARNINGS].concat(),
            "g++" => [GCC_WARNINGS, GCC_CXX_WARNINGS].concat(),
            _ => "-Weverything".to_owned(),
        };
        let mut options: Vec<&str> = warnings.split_whitespace().collect();
        options.push("-fsyntax-only");
        compiler.compile(&source, &options);

        // C++ compilers define _GNU_SOURCE. Without it, corotypes.h may declare the clock itself.
        if is_cxx(compiler.standard) {
            options.push("-U_GNU_SOURCE");
            compiler.compile(&source, &options);
        }
    }
}

/// Asserts that a program compiles with `includes` before sam.h, and with `includes` after it.
fn assert_compiles_in_both_orders(standards: &[&str], includes: &str) {
    assert_compiles(standards, &[includes, INCLUDE_SAM_H, USES_THE_API].concat());
    assert_compiles(standards, &[INCLUDE_SAM_H, includes, USES_THE_API].concat());
}

fn our_corotypes_compiles_with_corosyncs_headers() {
    require(&[Ability::CorosyncClients]);
    // Each of these headers includes <corosync/corotypes.h>.
    let includes = ["cpg", "cmap", "quorum", "votequorum", "cfg"]
        .map(|header| format!("#include <corosync/{header}.h>\n"));

    for include in &includes {
        assert_compiles_in_both_orders(&GNU_STANDARDS, include);
    }
    assert_compiles_in_both_orders(&all_standards(), &includes.concat());
}

fn sam_h_compiles_with_corosyncs_corotypes() {
    require(&[Ability::CorosyncLibsam]);

    // With sam.h alone in the include directory, corotypes.h comes from the system.
    let scratch = Scratch::new("headers");
    let sam_h = prefix().join("include/corosync/sam.h");
    fs::create_dir(scratch.path("corosync")).unwrap();
    fs::copy(sam_h, scratch.path("corosync/sam.h")).unwrap();

    let source = [INCLUDE_SAM_H, USES_THE_API].concat();
    for standard in GNU_STANDARDS {
        for compiler in Compiler::all_for(standard) {
            compiler.with_headers_in(&scratch.path("")).check(&source);
        }
    }
}

/// The integer constants, sizes and offsets that the headers define, separated by whitespace.
const INTEGER_EXPRESSIONS: &str = "
    CS_OK CS_ERR_LIBRARY CS_ERR_VERSION CS_ERR_INIT CS_ERR_TIMEOUT CS_ERR_TRY_AGAIN
    CS_ERR_INVALID_PARAM CS_ERR_NO_MEMORY CS_ERR_BAD_HANDLE CS_ERR_BUSY CS_ERR_ACCESS
    CS_ERR_NOT_EXIST CS_ERR_NAME_TOO_LONG CS_ERR_EXIST CS_ERR_NO_SPACE CS_ERR_INTERRUPT
    CS_ERR_NAME_NOT_FOUND CS_ERR_NO_RESOURCES CS_ERR_NOT_SUPPORTED CS_ERR_BAD_OPERATION
    CS_ERR_FAILED_OPERATION CS_ERR_MESSAGE_ERROR CS_ERR_QUEUE_FULL CS_ERR_QUEUE_NOT_AVAILABLE
    CS_ERR_BAD_FLAGS CS_ERR_TOO_BIG CS_ERR_NO_SECTIONS CS_ERR_CONTEXT_NOT_FOUND
    CS_ERR_TOO_MANY_GROUPS CS_ERR_SECURITY

    SAM_RECOVERY_POLICY_QUIT SAM_RECOVERY_POLICY_RESTART SAM_RECOVERY_POLICY_QUORUM
    SAM_RECOVERY_POLICY_QUORUM_QUIT SAM_RECOVERY_POLICY_QUORUM_RESTART SAM_RECOVERY_POLICY_CMAP
    SAM_RECOVERY_POLICY_CONFDB

    CS_DISPATCH_ONE CS_DISPATCH_ALL CS_DISPATCH_BLOCKING CS_DISPATCH_ONE_NONBLOCKING
    CS_TRACK_CURRENT CS_TRACK_CHANGES CS_TRACK_CHANGES_ONLY CS_IPC_TIMEOUT_MS CS_FALSE CS_TRUE
    CS_MAX_NAME_LENGTH CS_TIME_END CS_TIME_MS_IN_SEC CS_TIME_US_IN_SEC CS_TIME_NS_IN_SEC
    CS_TIME_US_IN_MSEC CS_TIME_NS_IN_MSEC CS_TIME_NS_IN_USEC

    sizeof(cs_error_t) sizeof(sam_recovery_policy_t) sizeof(cs_dispatch_flags_t) sizeof(cs_time_t)
    sizeof(cs_name_t) sizeof(cs_version_t) offsetof(cs_name_t,value)
    offsetof(cs_version_t,majorVersion) offsetof(cs_version_t,minorVersion) CS_MAX(3,4)";

/// The macros that expand to strings.
const STRING_MACROS: [&str; 4] = [
    "CS_PRI_NODE_ID",
    "CS_PRI_NODE_ID_PADDED",
    "CS_PRI_RING_ID_SEQ",
    "CS_PRI_RING_ID",
];

/// Returns a C program that prints each constant with its value.
fn source_that_prints_constants() -> String {
    let mut statements = String::new();
    for name in INTEGER_EXPRESSIONS.split_whitespace() {
        statements += &format!(r#"printf("%s %lld\n", "{name}", (long long)({name}));"#);
        statements += "\n";
    }
    for name in STRING_MACROS {
        statements += &format!(r#"puts("{name}" {name});"#);
        statements += "\n";
    }

    format!(
        "#include <inttypes.h>
        #include <stddef.h>
        #include <stdio.h>
        #include <corosync/sam.h>
        int main(void)
        {{
            {statements}
            return cs_timestamp_get() == 0;
        }}\n"
    )
}

/// Returns one line for each constant, with the value that the headers in `include_dir` define.
fn constants_defined_in(include_dir: &Path) -> String {
    let scratch = Scratch::new("values");
    let program = scratch.path("program").display().to_string();

    let gcc = Compiler::new("gcc", "gnu99").with_headers_in(include_dir);
    gcc.compile(&source_that_prints_constants(), &["-o", &program]);
    output(command(program))
}

/// Returns the directory that contains corosync's `corosync/sam.h`.
fn corosync_include_dir() -> PathBuf {
    unpacked_corosync_libsam().map_or("/usr/include".into(), |unpacked| unpacked.include_dir)
}

fn values_and_sizes_equal_corosyncs() {
    require(&[Ability::CorosyncLibsam]);

    let libsam_rs = constants_defined_in(&prefix().join("include"));
    let corosync = constants_defined_in(&corosync_include_dir());

    assert_eq!(libsam_rs, corosync);
    // Check two known values, to make sure that the program printed the constants at all.
    assert_contains(&libsam_rs, &["CS_ERR_SECURITY 100\n", "CONFDB 16\n"]);
}

/// Succeeds if `stamp` returns a time between two readings of CLOCK_MONOTONIC.
const TIMESTAMP_MAIN: &str = "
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
";

/// Defines `stamp` with `cs_timestamp_get`, which is an inline function of corotypes.h.
const TIMESTAMP_FUNCTION: &str = r#"
#ifdef __cplusplus
extern "C"
#endif
uint64_t stamp(void);
uint64_t stamp(void) { return cs_timestamp_get(); }
"#;

/// Compiles [`TIMESTAMP_FUNCTION`] after `preamble`, links it with the `main.o` in `scratch`, and
/// asserts that the program succeeds.
fn assert_timestamp_is_monotonic(
    scratch: &Scratch,
    compiler: &Compiler,
    preamble: &[&str],
    options: &[&str],
) {
    let source = preamble.concat() + TIMESTAMP_FUNCTION;
    let object = scratch.path("stamp.o").display().to_string();
    compiler.compile(&source, &[options, &["-c", "-o", &object]].concat());

    let program = scratch.path(&format!("{}-{}", compiler.program, compiler.standard));
    output(cmd!("cc", scratch.path("main.o"), object, "-o", program));
    output(command(program));
}

fn timestamp_is_the_monotonic_clock_in_every_standard() {
    const COROTYPES: &str = "#include <corosync/corotypes.h>\n";
    const TIME: &str = "#include <time.h>\n#include <sys/time.h>\n";
    const GNU_SOURCE: &str = "#define _GNU_SOURCE\n#include <time.h>\n#include <pthread.h>\n";

    let scratch = Scratch::new("timestamp");
    let main = scratch.path("main.o").display().to_string();
    Compiler::new("gcc", "gnu99").compile(TIMESTAMP_MAIN, &["-D_GNU_SOURCE", "-c", "-o", &main]);

    for compiler in all_standards().into_iter().flat_map(Compiler::all_for) {
        assert_timestamp_is_monotonic(&scratch, &compiler, &[COROTYPES, TIME], &[]);
    }

    // Neither the order of the headers nor the feature test macros may matter.
    let posix = ["-D_POSIX_C_SOURCE=200809L", "-O2"];
    let not_gnu = ["-U_GNU_SOURCE", "-O2"];
    for compiler in ["c99", "c++11"].into_iter().flat_map(Compiler::all_for) {
        assert_timestamp_is_monotonic(&scratch, &compiler, &[TIME, COROTYPES], &[]);
        assert_timestamp_is_monotonic(&scratch, &compiler, &[COROTYPES, TIME], &posix);
        assert_timestamp_is_monotonic(&scratch, &compiler, &[COROTYPES, GNU_SOURCE], &not_gnu);
    }
}

/// A compiler warns when a macro is redefined differently, even if the value is the same.
fn program_that_repeats_corosyncs_macros_compiles_without_warning() {
    require(&[Ability::CorosyncLibsam]);

    let sam_h = corosync_include_dir().join("corosync/sam.h");
    let all_macros = output(cmd!("gcc", "-E", "-dM", sam_h));
    let macros: Vec<&str> = all_macros
        .lines()
        .filter(|line| line.starts_with("#define CS_") || line.starts_with("#define SAM_"))
        .collect();
    // Check one known macro, to make sure that the filter found the definitions.
    assert!(macros.contains(&"#define CS_TRUE !CS_FALSE"), "{macros:#?}");

    let source = format!("{INCLUDE_SAM_H}{}\n{DUMMY_DECLARATION}", macros.join("\n"));
    assert_compiles(&["gnu99", "c2x", "gnu++17"], &source);
}

crate::common::runner::tests![
    each_header_compiles_alone_in_every_standard,
    headers_compile_with_the_strictest_warnings,
    our_corotypes_compiles_with_corosyncs_headers,
    sam_h_compiles_with_corosyncs_corotypes,
    values_and_sizes_equal_corosyncs,
    timestamp_is_the_monotonic_clock_in_every_standard,
    program_that_repeats_corosyncs_macros_compiles_without_warning,
];
