//! The test runner of a test program. Unlike Rust's own test harness, it can skip a test that has already begun, and it
//! runs a test about a time again that failed while the machine was late.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::panic::{self, AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::{Duration, Instant};
use std::{env, process::ExitCode};

use libtest_mimic::{Arguments, Completion, Failed, Trial};

use super::canary;

/// A test: its name and its body, which fails by a panic.
pub type Test = (String, Box<dyn Fn() + Send>);

/// The number of times that a test may run, if the machine is late each time.
const ATTEMPTS: u32 = 4;

/// A module of tests, which run at the same time as each other, but not as those of other modules.
pub struct Module {
    pub name: &'static str,
    pub tests: Vec<Test>,
    /// The number of tests that run at a time, by default the number of processors.
    pub threads: Option<usize>,
    /// Runs after the tests.
    pub at_end: fn(),
}

impl Module {
    /// Makes a module from the result of `module_path!`.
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

/// Defines the function `tests` of a module from the paths of its tests. `threads` is for tests that wait more than they
/// compute.
macro_rules! tests {
    (threads: $threads:expr, $($test:path),+ $(,)?) => {
        pub fn tests() -> $crate::common::runner::Module {
            use $crate::common::runner::{Module, Test};
            let tests: Vec<Test> = vec![$((stringify!($test).replace(' ', ""), Box::new($test))),+];
            Module { threads: $threads, ..Module::new(module_path!(), tests) }
        }
    };
    ($($test:path),+ $(,)?) => {
        $crate::common::runner::tests![threads: None, $($test),+];
    };
}
pub(crate) use tests;

/// The panic payload of a test that is skipped on this machine.
struct Skipped(String);

thread_local! {
    /// True in the threads that run tests, false in the threads that a test starts.
    static RUNS_TESTS: Cell<bool> = const { Cell::new(false) };
    /// The lateness of the machine that the running test allows, if the test is about a time.
    static LATENESS: Cell<Option<Duration>> = const { Cell::new(None) };
    /// The message of the last panic of such a thread.
    static MESSAGE: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Ends the calling test as skipped. Call it in the thread that runs the test.
pub fn skip(reason: impl Into<String>) -> ! {
    resume_unwind(Box::new(Skipped(reason.into())))
}

/// For tests whose subject is a time: names the lateness of the machine up to which the calling test gives the right
/// answer. If the test fails while the machine is later than that, it runs again. Call it at the beginning, in the thread
/// that runs the test. A failure of any other test stands, because a race can look like a late machine.
pub fn allow_lateness(most: Duration) {
    LATENESS.set(Some(most));
}

/// Returns `true` if a test is in the directory or file that a word of SAM_TESTS names, such as
/// `abi`, `elf` or `behaviour::signals`.
fn is_selected_by(word: &str, module: &str, test: &str) -> bool {
    // Scripts may still use the earlier names of these modules.
    let word = match word {
        "oracle" | "faults" => "behaviour",
        "tools" => "memory_checkers",
        word => word,
    };
    format!("::{module}::{test}").contains(&format!("::{word}::"))
}

/// Removes the tests that no word of `wanted` selects.
///
/// # Panics
///
/// Panics if a word selects nothing, so that a misspelt name does not pass as a success.
fn select(modules: &mut [Module], wanted: &str) {
    let mut unused: BTreeSet<&str> = wanted.split_whitespace().collect();
    assert!(!unused.is_empty(), "SAM_TESTS is empty");

    for module in modules {
        for word in wanted.split_whitespace() {
            let mut names = module.tests.iter().map(|(name, _)| name);
            if names.any(|test| is_selected_by(word, module.name, test)) {
                unused.remove(word);
            }
        }
        module.tests.retain(|(test, _)| {
            let mut words = wanted.split_whitespace();
            words.any(|word| is_selected_by(word, module.name, test))
        });
    }
    assert!(unused.is_empty(), "SAM_TESTS: no such module: {unused:?}");
}

/// Runs the tests that SAM_TESTS selects, by default all, one module after the other.
pub fn run_modules(mut modules: Vec<Module>) -> ExitCode {
    if let Ok(wanted) = env::var("SAM_TESTS") {
        select(&mut modules, &wanted);
    }
    super::reset_process_state();
    canary::start();
    keep_messages();
    let mut code = ExitCode::SUCCESS;
    for module in modules {
        let mut arguments = Arguments::from_args();
        arguments.test_threads = arguments.test_threads.or(module.threads);
        let trial = |(test, body): Test| {
            let name = format!("{}::{test}", module.name);
            Trial::ignorable_test(name.clone(), move || run(&name, &body, 1))
        };
        let trials: Vec<Trial> = module.tests.into_iter().map(trial).collect();
        if trials.iter().any(|trial| !arguments.is_filtered_out(trial)) {
            let conclusion = libtest_mimic::run(&arguments, trials);
            if conclusion.has_failed() {
                code = conclusion.exit_code();
            }
            if !arguments.list {
                (module.at_end)();
            }
        }
    }
    code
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

/// Keeps the panic message of a test for the report at the end. Other panics are printed at once.
fn keep_messages() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        if RUNS_TESTS.get() {
            MESSAGE.set(panic.to_string());
        } else {
            print(panic);
        }
    }));
}

/// Adds text to the message of a test that is failing.
pub fn explain_failure(text: &str) {
    if RUNS_TESTS.get() {
        MESSAGE.set(MESSAGE.take() + "\n" + text)
    } else {
        eprint!("{text}")
    }
}

/// Runs a test until it gives an answer that the lateness of the machine does not explain.
fn run(name: &str, body: &dyn Fn(), attempt: u32) -> Result<Completion, Failed> {
    RUNS_TESTS.set(true);
    LATENESS.set(None);
    let begin = Instant::now();
    let Err(payload) = catch_unwind(AssertUnwindSafe(body)) else {
        return Ok(Completion::Completed);
    };
    let message = MESSAGE.take();
    match payload.downcast_ref() {
        Some(Skipped(reason))
            if env::var("SAM_TESTS_REQUIRE").is_ok_and(|required| required == "all") =>
        {
            Err(
                format!("SAM_TESTS_REQUIRE=all is set, but the test cannot run here: {reason}")
                    .into(),
            )
        }
        Some(Skipped(reason)) => Ok(Completion::ignored_with(reason)),
        None if LATENESS
            .get()
            .is_some_and(|allowed| is_repeated(name, begin, allowed, attempt)) =>
        {
            println!("{message}");
            run(name, body, attempt + 1)
        }
        None => Err(message.into()),
    }
}

/// Returns `true` if a test that has failed is run again: it has not been run too often, and between `begin` and now the
/// machine was later than the test allows. Then prints a line for scripts/ci/run-tests.
pub fn is_repeated(name: &str, begin: Instant, allowed: Duration, attempt: u32) -> bool {
    let lateness = canary::lateness_since(begin);
    let is_repeated = attempt < ATTEMPTS && lateness > allowed;
    if is_repeated {
        println!(
            "repeated {name}: the machine was late by {} ms, the test allows {} ms (attempt {attempt} of {ATTEMPTS})",
            lateness.as_millis(),
            allowed.as_millis()
        );
    }
    is_repeated
}
