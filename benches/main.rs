//! Measures corosync's libsam and libsam-rs in alternation, and prints the results and the missed
//! goals. `make bench` runs it.
//!
//! It fails if a measurement yields no samples, but not if a goal is missed. BENCH=TEXT selects the
//! measurements that have TEXT in their name. RUNS=N repeats them all, and reports the median run
//! of each measurement together with the range of all runs.

mod in_rust;
mod measurements;
mod programs;
mod report;

use std::error::Error;
use std::num::NonZero;
use std::path::Path;
use std::{env, fs};

use measurements::{Goal, Measurement};
use programs::{Library, Programs};
use report::Row;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// How thoroughly to measure.
#[derive(Clone, Copy)]
enum Mode {
    Full,
    /// One round of each measurement, which shows only that the benchmarks work.
    Quick,
}

fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();

    match arguments[..] {
        [programs, library] => run_all(Path::new(programs), Path::new(library), Mode::Full),
        ["--quick", programs, library] => {
            run_all(Path::new(programs), Path::new(library), Mode::Quick)
        }
        // This executable is also the program that measures the Rust API.
        ["heartbeat_flood", blocks, calls] => in_rust::heartbeats(blocks.parse()?, calls.parse()?),
        ["data_store", bytes, calls] => in_rust::stores(bytes.parse()?, calls.parse()?),
        _ => Err("usage: bench [--quick] PROGRAM_DIRECTORY LIBRARY_DIRECTORY".into()),
    }
}

/// Takes the selected measurements, prints the results, and saves them in `program_dir`.
fn run_all(program_dir: &Path, library_dir: &Path, mode: Mode) -> Result<()> {
    let programs = Programs::new(program_dir, library_dir)?;
    fs::copy(env::current_exe()?, program_dir.join("in_rust"))?;

    let filter = env::var("BENCH").unwrap_or_default();
    let selected: Vec<&Measurement> = measurements::ALL
        .iter()
        .filter(|measurement| measurement.name.contains(&filter))
        .collect();
    let run_count = env::var("RUNS").map_or(Ok(NonZero::<usize>::MIN), |text| text.parse())?;

    // The runs of a measurement are minutes apart, because the host's speed changes over time.
    let mut runs = vec![Vec::new(); selected.len()];
    for _ in 0..run_count.get() {
        for (measurement, rows) in selected.iter().zip(&mut runs) {
            rows.push(compare(&programs, measurement, mode)?);
        }
    }
    let rows: Vec<Row> = runs.into_iter().map(Row::median_of).collect();

    let table = report::table(&rows)?;
    println!("{table}");
    for line in rows.iter().filter_map(Row::missed_goal) {
        println!("{line}");
    }

    fs::write(program_dir.join("results.md"), table)?;
    fs::write(program_dir.join("bench.svg"), report::chart(&rows))?;
    Ok(())
}

/// Measures libsam-rs and its baseline in alternating rounds.
fn compare(programs: &Programs, measurement: &Measurement, mode: Mode) -> Result<Row> {
    eprintln!("{} ..", measurement.name);

    let baseline_command = measurement.command;
    let (baseline_library, command) = match measurement.goal {
        Goal::TimesC(_) => (Library::LibsamRs, format!("in_rust {baseline_command}")),
        Goal::TimesBetter(_) | Goal::AtMost(_) => (Library::Corosync, baseline_command.to_owned()),
    };
    let rounds = match mode {
        Mode::Full => measurement.rounds,
        Mode::Quick => 1,
    };

    let mut baseline_samples = Vec::new();
    let mut samples = Vec::new();
    for _ in 0..rounds {
        baseline_samples.extend(programs.run(baseline_library, baseline_command)?);
        samples.extend(programs.run(Library::LibsamRs, &command)?);
    }

    Ok(Row {
        name: measurement.name,
        unit: measurement.unit,
        goal: measurement.goal,
        baseline: median(baseline_samples)?,
        libsam_rs: median(samples)?,
        range: None,
    })
}

fn median(mut samples: Vec<f64>) -> Result<f64> {
    if samples.is_empty() {
        return Err("the program printed no sample".into());
    }

    samples.sort_by(f64::total_cmp);
    Ok(samples[samples.len() / 2])
}
