//! `make compare-pacemaker`: how long a service is down with this agent and with
//! ocf:heartbeat:anything.

use std::process::Command;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};

use super::cluster::Pacemaker;
use super::service::Service;
use crate::cluster::timing::observe_for;
use crate::common::shell::{output, source_dir};

const MONITOR_INTERVAL_MS: u64 = 10_000;
const SAMPLES: u64 = 9;
/// How long a failure may go unnoticed before the benchmark gives up.
const PATIENCE: Duration = Duration::from_secs(35);

/// The title of each row, the mode of the program, and the agent with its parameters.
const CONTENDERS: [(&str, &str, &str); 3] = [
    (
        "`ocf:heartbeat:anything`",
        "http",
        "ocf:heartbeat:anything binfile=/usr/bin/program",
    ),
    (
        "`ocf:libsam:supervised`, sam-run",
        "http",
        "ocf:libsam:supervised restart_limit=100/1h command='sam-run --interval 2s \
         --restart-delay 0 --check-http http://127.0.0.1:8080/ -- /usr/bin/program'",
    ),
    (
        "`ocf:libsam:supervised`, library",
        "library",
        "ocf:libsam:supervised restart_limit=100/1h command=/usr/bin/program",
    ),
];

fn now() -> Duration {
    clock_gettime(ClockId::CLOCK_MONOTONIC).unwrap().into()
}

/// Causes a failure, and returns the time until the next instance has begun.
fn downtime(service: &mut Service, fail: fn(&Service)) -> Option<Duration> {
    let instances = service.recorded("began").len();
    let began = now();

    fail(service);
    while service.recorded("began").len() == instances {
        if now() - began > PATIENCE {
            return None;
        }
        observe_for(50);
    }

    let failed = *service.recorded("failed").last().unwrap();
    Some(service.wait_for_next_instance().at - failed.at)
}

/// Returns the median and the range of the downtime, as a cell of the table.
fn measure(pacemaker: &Pacemaker, service: &mut Service, fail: fn(&Service)) -> String {
    let mut samples_ms = Vec::new();
    for sample in 0..SAMPLES {
        // A recovery by Pacemaker restarts the monitor's period, so spread the failures over it.
        observe_for(MONITOR_INTERVAL_MS * (2 * sample + 1) / (2 * SAMPLES));

        let Some(time) = downtime(service, fail) else {
            return format!("not noticed in {} s", PATIENCE.as_secs());
        };
        samples_ms.push(time.as_secs_f64() * 1000.0);
    }
    pacemaker.settle();

    samples_ms.sort_by(f64::total_cmp);
    let median = samples_ms[samples_ms.len() / 2];
    let (least, most) = (samples_ms[0], samples_ms[samples_ms.len() - 1]);
    format!("{median:.1} ms ({least:.1} to {most:.1})")
}

fn downtime_after_a_crash_and_a_hang() {
    let pacemaker = Pacemaker::start();
    let mut table = "| agent | crash | hang |\n|---|---|---|\n".to_owned();

    for (title, mode, agent) in CONTENDERS {
        let mut service = Service::install(&pacemaker, "program", mode);
        pacemaker.shell(&format!(
            "pcs resource create program {agent} op monitor interval={MONITOR_INTERVAL_MS}ms \
             meta resource-stickiness=100"
        ));
        service.wait_for_next_instance();
        pacemaker.settle();

        let crash = measure(&pacemaker, &mut service, |service| service.crash());
        let hang = measure(&pacemaker, &mut service, |service| service.hang());
        table += &format!("| {title} | {crash} | {hang} |\n");

        pacemaker.shell("pcs resource delete program");
    }

    let host = output(Command::new(source_dir().join("benches/describe-host")));
    println!("\n{}\n\n{table}", host.trim_end());
}

pub fn tests() -> crate::common::runner::Module {
    let tests = crate::common::runner::test_list![downtime_after_a_crash_and_a_hang];
    crate::common::runner::Module::new("system::pacemaker_benchmark", tests)
}
