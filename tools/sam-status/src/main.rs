//! Lists the programs that libsam-rs supervises on this machine, see sam-status(8).

#![forbid(unsafe_code)]

mod cli;
mod clocks;
mod found;
mod memory;
mod metrics;
mod printable;
mod process;
mod report;
mod screen;
mod table;
mod user;

use std::collections::{BTreeSet, HashMap};
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use cli::{Form, Request, Wanted};
use nix::unistd::Uid;
use report::{Report, State};
use screen::Screen;

/// The result of a run, which is the exit code for scripts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Well = 0,
    /// At least one listed program is not well.
    Unwell = 1,
    Error = 2,
    /// No program is listed, or not all that were named.
    Missing = 3,
}

fn main() -> ExitCode {
    let verdict = match cli::parse(std::env::args_os()) {
        Ok((Request::List { form, timeout }, wanted)) => list_once(form, timeout, &wanted),
        Ok((Request::Watch { form, pause }, wanted)) => list_repeatedly(form, pause, &wanted),
        Ok((Request::Pid, wanted)) => print_pid(&wanted, |report| report.pid),
        Ok((Request::Supervisor, wanted)) => print_pid(&wanted, |report| Some(report.supervisor)),
        Err(error) => {
            let verdict = if error.use_stderr() {
                Verdict::Error
            } else {
                Verdict::Well
            };
            check_output(error.print(), verdict)
        }
    };
    ExitCode::from(verdict as u8)
}

#[derive(Debug)]
struct Listing {
    reports: Vec<Report>,
    /// Lines for people about programs that are missing.
    notes: Vec<String>,
    verdict: Verdict,
}

impl Listing {
    /// Looks for the wanted programs. Prints an error to standard error.
    fn of(wanted: &Wanted) -> Option<Listing> {
        let failed = |error| complain(&format!("cannot look for supervisors in /proc: {error}"));
        let mut reports: Vec<Report> = found::supervisors()
            .map_err(failed)
            .ok()?
            .iter()
            .map(Report::of)
            .collect();
        let mut names = HashMap::new();
        for report in &mut reports {
            report.user.clone_from(
                names
                    .entry(report.uid)
                    .or_insert_with(|| user::name(report.uid)),
            );
        }
        Some(Listing::select(reports, wanted, Uid::effective()))
    }

    /// Selects the programs that the user `asking` wants.
    fn select(mut reports: Vec<Report>, wanted: &Wanted, asking: Uid) -> Listing {
        // Any user can run a program with the name of a daemon. So a name means programs of one user.
        let Wanted { user, programs } = wanted;
        let owner = user.unwrap_or(asking);
        let is_of_user = |report: &Report| user.is_none_or(|user| user == report.uid);
        let is_meant = |report: &Report, word: &String| {
            report.uid == owner && report.program == *word
                || is_of_user(report) && report.supervisor.to_string() == *word
        };
        let is_missing = |word: &&String| !reports.iter().any(|report| is_meant(report, word));
        let missing: Vec<&String> = programs.iter().filter(is_missing).collect();
        let note = |word: &&String| {
            let others = reports.iter().filter(|report| report.program == **word);
            let others: BTreeSet<&str> = others.map(|report| &*report.user).collect();
            let line = nothing_found(Some(word), *user, &others);
            if others.is_empty() {
                format!("{line}. {}", tip(word, &reports))
            } else {
                line
            }
        };
        let mut notes: Vec<String> = missing.iter().map(note).collect();
        reports.retain(|report| match &programs[..] {
            [] => is_of_user(report),
            words => words.iter().any(|word| is_meant(report, word)),
        });
        if programs.is_empty() && reports.is_empty() {
            notes.push(nothing_found(None, *user, &BTreeSet::new()));
        }
        for report in reports
            .iter()
            .filter(|report| report.state == State::Unknown)
        {
            notes.push(format!(
                "{} (supervisor {}) uses a libsam whose status this version cannot read",
                report.program, report.supervisor
            ));
        }
        let verdict = if !missing.is_empty() || reports.is_empty() {
            Verdict::Missing
        } else if reports.iter().all(|report| report.well) {
            Verdict::Well
        } else {
            Verdict::Unwell
        };
        Listing {
            reports,
            notes,
            verdict,
        }
    }

    fn text(&self, form: Form, screen: &Screen) -> String {
        match form {
            Form::Json => {
                serde_json::to_string(&self.reports).expect("a report is valid JSON") + "\n"
            }
            Form::Metrics => metrics::text(&self.reports),
            Form::Table | Form::Wide if self.reports.is_empty() => String::new(),
            Form::Table | Form::Wide => {
                let lines = table::lines(&self.reports, screen.look(form == Form::Wide));
                lines.join("\n") + "\n"
            }
        }
    }
}

/// Returns the line that says that a program was not found, or that nothing was found. `user` is the user whose programs
/// were asked for, and `others` are users who run a program of that name.
fn nothing_found(program: Option<&str>, user: Option<Uid>, others: &BTreeSet<&str>) -> String {
    let mut line = "no supervised program".to_owned();
    if let Some(program) = program {
        line += &format!(" {program:?}");
    }
    if user.is_some() || !others.is_empty() {
        line += &format!(" of user {}", user::name(user.unwrap_or(Uid::effective())));
    }
    line += " found";
    if !others.is_empty() {
        let others: Vec<&str> = others.iter().copied().collect();
        line += &format!(", only of {}: choose with --user", others.join(", "));
    } else if !Uid::effective().is_root() {
        line += &format!(
            " (user {} sees only its own, root sees all)",
            user::name(Uid::effective())
        );
    }
    line
}

/// Returns a sentence about a name or a pid that means none of the programs.
fn tip(word: &str, reports: &[Report]) -> String {
    let pid = word.parse::<u32>().ok();
    for Report {
        program,
        supervisor,
        pid: instance,
        spare,
        ..
    } in reports.iter().filter(|_| pid.is_some())
    {
        if pid == *instance || pid == *spare {
            let role = if pid == *spare {
                "spare (the next instance, forked in advance)"
            } else {
                "instance"
            };
            return format!(
                "That process is the {role} of {program}, whose supervisor is {supervisor}"
            );
        }
    }
    let similar = reports
        .iter()
        .map(|report| (strsim::jaro_winkler(word, &report.program), &report.program));
    let best = similar
        .filter(|(score, _)| *score > 0.8)
        .max_by(|a, b| a.0.total_cmp(&b.0));
    let question = best
        .map(|(_, program)| format!("Did you mean {program:?}? "))
        .unwrap_or_default();
    let filter = if pid.is_some() {
        format!("_PID={word}")
    } else {
        format!("-t {word:?}")
    };
    format!(
        "{question}If it has ended, its log says why: journalctl {filter}, syslog or its standard error"
    )
}

/// Prints the list as soon as all is well, at the latest after `timeout`.
fn list_once(form: Form, timeout: Duration, wanted: &Wanted) -> Verdict {
    let deadline = Instant::now() + timeout;
    let listing = loop {
        let Some(listing) = Listing::of(wanted) else {
            return Verdict::Error;
        };
        if listing.verdict == Verdict::Well || Instant::now() >= deadline {
            break listing;
        }
        std::thread::sleep(Duration::from_millis(100));
    };
    let text = listing.text(form, &Screen::of(&io::stdout()));
    listing.notes.iter().for_each(|note| complain(note));
    let verdict = match form {
        // For a collector, a list of programs that fail is a success.
        Form::Metrics => Verdict::Well,
        _ => listing.verdict,
    };
    check_output(print_all(&text), verdict)
}

/// Prints the list again and again. Ends when the output cannot be written any more, for example because its reader has
/// ended.
fn list_repeatedly(form: Form, pause: Duration, wanted: &Wanted) -> Verdict {
    let mut shown_notes = vec![];
    loop {
        let Some(listing) = Listing::of(wanted) else {
            return Verdict::Error;
        };
        let screen = Screen::of(&io::stdout());
        let mut text = listing.text(form, &screen);
        if form != Form::Json && screen.is_terminal() {
            let needy = listing.reports.iter().filter(|report| !report.well).count();
            let summary = format!(
                "{}, every {} s",
                summary(listing.reports.len(), needy),
                pause.as_secs_f64()
            );
            text = screen.frame(&summary, &listing.notes, &text);
        } else if listing.notes != shown_notes {
            listing.notes.iter().for_each(|note| complain(note));
            shown_notes = listing.notes;
        }
        if check_output(print_all(&text), Verdict::Well) == Verdict::Error {
            return Verdict::Error;
        }
        std::thread::sleep(pause);
    }
}

fn summary(programs: usize, needy: usize) -> String {
    let noun = if programs == 1 { "program" } else { "programs" };
    let verb = if needy == 1 { "needs" } else { "need" };
    let needy = if needy == 0 {
        "none".to_owned()
    } else {
        needy.to_string()
    };
    format!("{programs} supervised {noun}, {needy} {verb} attention")
}

/// Prints a pid of the wanted program. If several programs have the name, none is chosen.
fn print_pid(wanted: &Wanted, pid_in: fn(&Report) -> Option<u32>) -> Verdict {
    let Some(listing) = Listing::of(wanted) else {
        return Verdict::Error;
    };
    let [report] = &listing.reports[..] else {
        if listing.reports.is_empty() {
            listing.notes.iter().for_each(|note| complain(note));
            return Verdict::Missing;
        }
        complain(&format!(
            "{} supervisors run {:?}, name one by its pid:\n{}",
            listing.reports.len(),
            wanted.programs.concat(),
            listing
                .text(Form::Table, &Screen::of(&io::stderr()))
                .trim_end()
        ));
        return Verdict::Error;
    };
    match pid_in(report) {
        Some(pid) => check_output(print_all(&format!("{pid}\n")), Verdict::Well),
        None => {
            let state = report.state.name();
            complain(&format!(
                "{} has no instance at the moment, it is {state}",
                report.program
            ));
            Verdict::Missing
        }
    }
}

fn complain(message: &str) {
    // There is no other place for a message that cannot be written.
    let _ = writeln!(io::stderr(), "sam-status: {message}");
}

/// Writes a text to standard output at once, so that a screen shows no half of it.
fn print_all(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}

/// Returns `verdict` if the output was written. Otherwise reports the error and returns `Error`.
fn check_output(written: io::Result<()>, verdict: Verdict) -> Verdict {
    match written {
        Ok(()) => verdict,
        Err(error) => {
            if error.kind() != io::ErrorKind::BrokenPipe {
                complain(&format!("cannot write to standard output: {error}"));
            }
            Verdict::Error
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The user of [`Report::example`].
    const WEB: Uid = Uid::from_raw(33);
    const ROOT: Uid = Uid::from_raw(0);

    fn wanted(user: Option<Uid>, programs: &[&str]) -> Wanted {
        Wanted {
            user,
            programs: programs.iter().map(|&word| word.to_owned()).collect(),
        }
    }

    #[test]
    fn verdict_is_that_of_the_wanted_programs() {
        let name = || "sick".to_owned();
        let sick = Report {
            program: name(),
            well: false,
            ..Report::example()
        };
        let reports = || vec![Report::example(), sick.clone()];
        let verdict = |reports, programs: &[&str]| {
            let Listing {
                reports,
                notes,
                verdict,
            } = Listing::select(reports, &wanted(None, programs), WEB);
            (reports.len(), notes.len(), verdict)
        };
        assert_eq!(verdict(reports(), &[]), (2, 0, Verdict::Unwell));
        assert_eq!(verdict(reports(), &["daemon"]), (1, 0, Verdict::Well));
        assert_eq!(verdict(reports(), &["sick"]), (1, 0, Verdict::Unwell));
        assert_eq!(
            verdict(reports(), &["daemon", "absent"]),
            (1, 1, Verdict::Missing)
        );
        assert_eq!(verdict(vec![], &[]), (0, 1, Verdict::Missing));
    }

    #[test]
    fn name_means_programs_of_the_user_who_asks_or_is_chosen() {
        let of = |uid: Uid, supervisor| Report {
            uid,
            user: uid.to_string(),
            supervisor,
            ..Report::example()
        };
        let reports = || vec![of(WEB, 1), of(ROOT, 2), of(WEB, 3)];
        let selected = |asking, user, programs: &[&str]| {
            let listing = Listing::select(reports(), &wanted(user, programs), asking);
            listing
                .reports
                .iter()
                .map(|report| report.supervisor)
                .collect::<Vec<_>>()
        };
        assert_eq!(selected(ROOT, None, &["daemon"]), [2]);
        assert_eq!(selected(WEB, None, &["daemon"]), [1, 3]);
        assert_eq!(selected(ROOT, Some(WEB), &["daemon"]), [1, 3]);
        assert_eq!(selected(ROOT, Some(WEB), &[]), [1, 3]);
        assert_eq!(selected(ROOT, None, &[]), [1, 2, 3]);
        // A pid means one process, also if another user runs it, unless a user is chosen.
        assert_eq!(selected(ROOT, None, &["3"]), [3]);
        assert!(selected(WEB, Some(ROOT), &["3"]).is_empty());

        let listing = Listing::select(vec![of(WEB, 1)], &wanted(None, &["daemon"]), ROOT);
        assert_eq!(
            (listing.reports.len(), listing.verdict),
            (0, Verdict::Missing)
        );
        assert!(
            listing.notes[0].ends_with(" found, only of 33: choose with --user"),
            "{:?}",
            listing.notes
        );
    }

    #[test]
    fn supervisor_with_unknown_layout_is_noted() {
        let unknown = Report {
            state: State::Unknown,
            well: false,
            ..Report::example()
        };
        let listing = Listing::select(vec![unknown], &wanted(None, &[]), WEB);
        assert_eq!(listing.verdict, Verdict::Unwell);
        assert!(
            listing.notes[0].contains("daemon (supervisor 123)"),
            "{:?}",
            listing.notes
        );
    }

    #[test]
    fn word_that_means_no_program_gets_a_tip() {
        for (word, beginning) in [
            ("deamon", "Did you mean \"daemon\"? If it"),
            (
                "nginx",
                "If it has ended, its log says why: journalctl -t \"nginx\",",
            ),
            ("9", "If it has ended, its log says why: journalctl _PID=9,"),
            (
                "456",
                "That process is the instance of daemon, whose supervisor is 123",
            ),
            ("457", "That process is the spare"),
        ] {
            let tip = tip(
                word,
                &[Report {
                    spare: Some(457),
                    ..Report::example()
                }],
            );
            assert!(tip.starts_with(beginning), "{tip}");
        }
    }

    #[test]
    fn summary_counts_programs() {
        assert_eq!(summary(1, 0), "1 supervised program, none need attention");
        assert_eq!(summary(3, 1), "3 supervised programs, 1 needs attention");
    }
}
