//! Measures corosync's libsam and this library in turns, and prints the results and the missed goals. `make bench` runs
//! it. It fails if a measurement yields no number, not if a goal is missed. BENCH=TEXT takes the rows with TEXT in their name.

mod in_rust;
mod measurements;
mod programs;
mod report;

use std::error::Error;
use std::path::Path;
use std::{env, fs};

use measurements::{Goal, Measurement};
use programs::{Library, Programs};
use report::Row;

type Outcome<T> = Result<T, Box<dyn Error>>;

fn main() -> Outcome<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let (quick, directory, ours) = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..]
    {
        ["--quick", directory, ours] => (true, Path::new(directory), ours),
        [directory, ours] => (false, Path::new(directory), ours),
        ["heartbeat_flood", blocks, calls] => {
            return in_rust::heartbeats(blocks.parse()?, calls.parse()?);
        }
        ["data_store", bytes, calls] => return in_rust::stores(bytes.parse()?, calls.parse()?),
        _ => return Err("usage: bench [--quick] PROGRAM_DIRECTORY LIBRARY_DIRECTORY".into()),
    };
    let programs = Programs::new(directory, Path::new(ours))?;
    fs::copy(env::current_exe()?, directory.join("in_rust"))?;

    let wanted = env::var("BENCH").unwrap_or_default();
    let chosen = measurements::ALL
        .iter()
        .filter(|Measurement(name, ..)| name.contains(&wanted));
    let rows: Vec<Row> = chosen
        .map(|it| compare(&programs, it, quick))
        .collect::<Outcome<_>>()?;

    let table = report::table(&rows)?;
    println!("{table}");
    for line in rows.iter().filter_map(Row::missed) {
        println!("{line}");
    }

    fs::write(directory.join("results.md"), table)?;
    Ok(fs::write(
        directory.join("bench.svg"),
        report::chart(&rows),
    )?)
}

fn compare(programs: &Programs, measurement: &Measurement, quick: bool) -> Outcome<Row> {
    let &Measurement(name, command, turns, unit, goal) = measurement;
    eprintln!("{name} ..");
    let (other, our_command) = match goal {
        Goal::TimesC(_) => (Library::Ours, format!("in_rust {command}")),
        _ => (Library::Corosync, command.to_owned()),
    };
    let turns = if quick { 1 } else { turns };

    let mut theirs = Vec::new();
    let mut ours = Vec::new();
    for _ in 0..turns {
        theirs.extend(programs.run(other, command)?);
        ours.extend(programs.run(Library::Ours, &our_command)?);
    }
    Ok(Row {
        name,
        unit,
        goal,
        theirs: median(theirs)?,
        ours: median(ours)?,
    })
}

fn median(mut samples: Vec<f64>) -> Outcome<f64> {
    samples.sort_by(f64::total_cmp);
    Ok(*samples
        .get(samples.len() / 2)
        .ok_or("the program printed no sample")?)
}
