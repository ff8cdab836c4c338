//! The test runner.
//!
//! It differs from Rust's own harness in two ways: a test can be skipped after it has started, and
//! a timing-sensitive test is repeated if it failed while the host stalled.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::panic::{self, AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::{Duration, Instant};
use std::{env, process::ExitCode};

use libtest_mimic::{Arguments, Completion, Failed, Trial};

use super::canary;
use super::inherited_state::{complete_path, hide_systemd, reset_process_state};

/// A test: its name, and a function that panics on failure.
pub type Test = (String, Box<dyn Fn() + Send>);

/// How often a test may run if the host stalls every time.
const MAX_ATTEMPTS: u32 = 4;

/// A group of tests that run in parallel. Modules run one after the other.
pub struct Module {
    pub name: &'static str,
    pub tests: Vec<Test>,
    /// The number of tests that run at a time, by default the number of CPUs.
    pub threads: Option<usize>,
    /// Runs after the tests.
    pub at_end: fn(),
}

impl Module {
    /// Creates a module from the result of `module_path!`.
    pub fn new(path: &'static str, tests: Vec<Test>) -> Module {
        let name = path.split_once("::").map_or(path, |(_crate, name)| name);
        Module {
            name,
            tests,
            threads: None,
            at_end: || {},
        }
    }
}

/// Turns a list of test functions into a `Vec<Test>`. Each test is named after its function.
macro_rules! test_list {
    ($($test:path),+ $(,)?) => {
        Vec::<$crate::common::runner::Test>::from([
            $((stringify!($test).replace(' ', ""), Box::new($test) as Box<dyn Fn() + Send>)),+
        ])
    };
}
pub(crate) use test_list;

/// Defines the `tests` function of a module from a list of test functions. Tests that mostly wait
/// can ask for more parallelism by starting the list with `threads: Some(N)`.
macro_rules! tests {
    (threads: $threads:expr, $($test:path),+ $(,)?) => {
        pub fn tests() -> $crate::common::runner::Module {
            use $crate::common::runner::{Module, test_list};

            let tests = test_list![$($test),+];
            Module { threads: $threads, ..Module::new(module_path!(), tests) }
        }
    };
    ($($test:path),+ $(,)?) => {
        $crate::common::runner::tests![threads: None, $($test),+];
    };
}
pub(crate) use tests;

/// The panic payload of a skipped test, with the reason.
struct Skipped(String);

thread_local! {
    /// True in the threads that run tests, and false in the threads that a test starts.
    static IS_TEST_THREAD: Cell<bool> = const { Cell::new(false) };
    /// What the current test passed to `allow_lateness`.
    static ALLOWED_LATENESS: Cell<Option<Duration>> = const { Cell::new(None) };
    /// The panic message of the current test.
    static FAILURE_MESSAGE: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Skips the rest of the calling test. Must be called in the thread that runs the test.
pub fn skip(reason: impl Into<String>) -> ! {
    resume_unwind(Box::new(Skipped(reason.into())))
}

/// Declares that the calling test is reliable only if no stall of the host exceeds `limit`.
///
/// If the test fails during a longer stall, it is repeated. Other tests are never repeated, because
/// that could hide a race. Call this at the start, in the thread that runs the test.
pub fn allow_lateness(limit: Duration) {
    ALLOWED_LATENESS.set(Some(limit));
}

/// Returns `true` if a test is in the directory or file that a word of SAM_TESTS names, such as
/// `abi`, `elf` or `supervision::exits`.
fn is_selected_by(word: &str, module: &str, test: &str) -> bool {
    format!("::{module}::{test}").contains(&format!("::{word}::"))
}

/// Removes the tests that no word of `wanted` selects.
///
/// # Panics
///
/// Panics if a word selects nothing, so that a misspelt name does not pass as a success.
fn select(modules: &mut [Module], wanted: &str) {
    let words: BTreeSet<&str> = wanted.split_whitespace().collect();
    assert!(!words.is_empty(), "SAM_TESTS is empty");

    let unknown: Vec<_> = words
        .iter()
        .filter(|word| !modules.iter().any(|module| selects_any_test(word, module)))
        .collect();
    assert!(unknown.is_empty(), "SAM_TESTS: no such module: {unknown:?}");

    for Module { name, tests, .. } in modules {
        tests.retain(|(test, _)| words.iter().any(|word| is_selected_by(word, name, test)));
    }
}

fn selects_any_test(word: &str, module: &Module) -> bool {
    let mut tests = module.tests.iter();
    tests.any(|(test, _)| is_selected_by(word, module.name, test))
}

/// Runs the tests that SAM_TESTS selects, by default all, one module after the other.
pub fn run_modules(mut modules: Vec<Module>) -> ExitCode {
    if let Ok(wanted) = env::var("SAM_TESTS") {
        select(&mut modules, &wanted);
    }

    reset_process_state();
    // SAFETY: the canary is the first thread that this program starts.
    unsafe {
        complete_path();
        hide_systemd();
    }
    canary::start();
    capture_panic_messages();

    let mut exit_code = ExitCode::SUCCESS;
    for module in modules {
        if let Err(failure_code) = run_module(module) {
            exit_code = failure_code;
        }
    }
    exit_code
}

/// Runs the tests of a module that match the command line. Returns an exit code if any failed.
fn run_module(module: Module) -> Result<(), ExitCode> {
    let mut arguments = Arguments::from_args();
    arguments.test_threads = arguments.test_threads.or(module.threads);

    let mut trials = Vec::new();
    for (test, body) in module.tests {
        let name = format!("{}::{test}", module.name);
        trials.push(Trial::ignorable_test(name.clone(), move || {
            run_test(&name, &body)
        }));
    }
    if trials.iter().all(|trial| arguments.is_filtered_out(trial)) {
        return Ok(());
    }

    let conclusion = libtest_mimic::run(&arguments, trials);
    if !arguments.list {
        (module.at_end)();
    }

    if conclusion.has_failed() {
        return Err(conclusion.exit_code());
    }
    Ok(())
}

/// Reports every test as ignored. A test that is run anyway, with `--ignored`, fails with `reason`.
pub fn ignore_modules(modules: Vec<Module>, reason: &'static str) -> ExitCode {
    let mut trials = Vec::new();
    for module in modules {
        for (test, _) in module.tests {
            let name = format!("{}::{test}", module.name);
            trials.push(Trial::test(name, move || Err(reason.into())).with_ignored_flag(true));
        }
    }

    let arguments = Arguments::from_args();
    let conclusion = libtest_mimic::run(&arguments, trials);
    if conclusion.num_ignored > 0 {
        eprintln!("note: {reason}\n");
    }
    conclusion.exit_code()
}

/// Saves the panic messages of tests for the final report. Other panics are printed at once.
fn capture_panic_messages() {
    let default_hook = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        if IS_TEST_THREAD.get() {
            FAILURE_MESSAGE.set(panic.to_string());
        } else {
            default_hook(panic);
        }
    }));
}

/// Fails the calling test with the message of a thread that has panicked.
pub fn pass_on_panic(payload: Box<dyn Any + Send>) -> ! {
    // `resume_unwind` would bypass the hook, and leave the final report without a message.
    let formatted = payload.downcast_ref::<String>().map(String::as_str);
    let literal = payload.downcast_ref::<&str>().copied();
    let message = formatted.or(literal);
    panic!("{}", message.unwrap_or("a thread of the test has panicked"))
}

/// Appends text to the message of a test that is failing.
pub fn explain_failure(text: &str) {
    if IS_TEST_THREAD.get() {
        FAILURE_MESSAGE.set(FAILURE_MESSAGE.take() + "\n" + text)
    } else {
        eprint!("{text}")
    }
}

/// Runs a test, and repeats it as long as a stall of the host may explain its failure.
fn run_test(name: &str, body: &dyn Fn()) -> Result<Completion, Failed> {
    IS_TEST_THREAD.set(true);

    let mut attempt = 1;
    loop {
        ALLOWED_LATENESS.set(None);
        let begin = Instant::now();
        let Err(payload) = catch_unwind(AssertUnwindSafe(body)) else {
            return Ok(Completion::Completed);
        };

        let message = FAILURE_MESSAGE.take();
        if let Some(Skipped(reason)) = payload.downcast_ref() {
            return result_of_skip(reason);
        }

        let repeat = match ALLOWED_LATENESS.get() {
            Some(allowed) => should_repeat(name, begin, allowed, attempt),
            None => false,
        };
        if !repeat {
            return Err(message.into());
        }

        println!("{message}");
        attempt += 1;
    }
}

/// Reports a skipped test as ignored, or as failed if `SAM_TESTS_REQUIRE=all` is set.
fn result_of_skip(reason: &str) -> Result<Completion, Failed> {
    if env::var("SAM_TESTS_REQUIRE").is_ok_and(|required| required == "all") {
        let message =
            format!("SAM_TESTS_REQUIRE=all is set, but the test cannot run here: {reason}");
        return Err(message.into());
    }
    Ok(Completion::ignored_with(reason))
}

/// Decides whether to repeat a failed test, and if so prints a line for scripts/ci/run-tests.
///
/// A test is repeated if it has attempts left, and the host has stalled for longer than `allowed`
/// since `begin`.
pub fn should_repeat(name: &str, begin: Instant, allowed: Duration, attempt: u32) -> bool {
    let lateness = canary::lateness_since(begin);
    let repeat = attempt < MAX_ATTEMPTS && lateness > allowed;
    if !repeat {
        return false;
    }

    println!(
        "repeated {name}: the host stalled for {} ms, the test allows {} ms \
         (attempt {attempt} of {MAX_ATTEMPTS})",
        lateness.as_millis(),
        allowed.as_millis()
    );
    true
}
