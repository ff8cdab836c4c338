//! The resources of docs/pacemaker.md in a cluster: one under sam-run, and one with the library.
//!
//! A cluster takes long to start, so one test takes both resources through all failures together.

use super::cluster::Pacemaker;
use super::service::Service;
use crate::cluster::timing::observe_for;
use crate::common::shell::assert_contains;
use crate::common::wait_until;

/// As in the guide.
const MONITOR_INTERVAL_MS: u64 = 10_000;
/// The agent's default.
const RESTART_LIMIT: usize = 5;

/// Makes both resources prefer the first node and then the second. The scores are too small to
/// move a resource that is running.
const PREFERENCES: &str = r#"
    for resource in web counter; do
        for node in 1 2; do
            cibadmin --create --scope constraints --xml-text "<rsc_location
                id='$resource-$node' rsc='$resource' node='node$node' score='$((30 - 10 * node))'/>"
        done
    done"#;

/// The test waits twice for the SIGKILL of a stop, which comes after two thirds of the timeout.
const SHORTER_STOPS: &str = r#"
    for resource in web counter; do
        cibadmin --modify --scope resources \
            --xml-text "<op id='$resource-stop-interval-0s' timeout='20s'/>"
    done"#;

pub fn documented_resources_recover_locally_and_then_move() {
    let pacemaker = Pacemaker::start();
    let services = &mut [
        Service::install(&pacemaker, "server", "http"),
        Service::install(&pacemaker, "counter", "library"),
    ];

    pacemaker.create_documented_resources(&format!("{PREFERENCES}{SHORTER_STOPS}"));
    expect_start_on(0, &pacemaker, services);

    crash_and_hang_are_no_failure_for_pacemaker(&pacemaker, services);
    restart_limit_moves_the_service(&pacemaker, services);
    killed_supervisor_moves_the_service(&pacemaker, services);
    stop_succeeds_although_the_program_hangs(&pacemaker, services);
    service_can_be_stopped_for_maintenance(&pacemaker, &mut services[0]);

    // Without fencing, only a node that is cut off may overlap with its successor.
    for service in services.iter() {
        assert_eq!(service.recorded("overlap"), []);
    }
    quorum_loss_moves_the_service(&pacemaker, services);

    clones_are_listed_under_their_names(&pacemaker);
}

/// Asserts that the next instance of each service runs on this node.
#[track_caller]
fn expect_instances_on(node: usize, services: &mut [Service]) {
    for service in services {
        assert_eq!(service.wait_for_next_instance().node, node);
    }
}

/// Like [`expect_instances_on`], and waits until Pacemaker has completed the start.
#[track_caller]
fn expect_start_on(node: usize, pacemaker: &Pacemaker, services: &mut [Service]) {
    expect_instances_on(node, services);
    pacemaker.settle();

    let started = format!("Started {}", Pacemaker::NODES[node]);
    let status = pacemaker.status();
    assert_eq!(status.matches(&started).count(), services.len(), "{status}");
}

#[track_caller]
fn assert_no_failure(pacemaker: &Pacemaker) {
    let status = pacemaker.status().to_lowercase();
    assert_contains(&status, &["web", "counter"]);
    assert!(!status.contains("fail"), "{status}");
}

fn crash_and_hang_are_no_failure_for_pacemaker(pacemaker: &Pacemaker, services: &mut [Service]) {
    services.iter().for_each(Service::crash);
    expect_instances_on(0, services);

    // Until the first check has passed, a hang would count as a slow start.
    pacemaker.shell("sam-status --wait 60s web");
    services.iter().for_each(Service::hang);
    expect_instances_on(0, services);

    observe_for(MONITOR_INTERVAL_MS + 1000);
    assert_no_failure(pacemaker);
}

fn restart_limit_moves_the_service(pacemaker: &Pacemaker, services: &mut [Service]) {
    let earlier_restarts = services[0].recorded("began").len() - 1;
    for _ in earlier_restarts..RESTART_LIMIT {
        services.iter().for_each(Service::crash);
        expect_instances_on(0, services);
    }

    services.iter().for_each(Service::crash);
    expect_start_on(1, pacemaker, services);
}

fn killed_supervisor_moves_the_service(pacemaker: &Pacemaker, services: &mut [Service]) {
    // sam-run's helpers are killed too, so that only the resource agent can kill the programs. All
    // are stopped first, and children come before their parents, so that none can react.
    let script = "
        all=\"$(pgrep -x sam-agent) $(pgrep -x sam-guard) $(sam-status --supervisor web)
            $(sam-status --user daemon --supervisor counter)\"
        kill -STOP $all
        kill -KILL $all";
    services.iter().for_each(Service::make_stubborn);
    let orphans: Vec<_> = services.iter().map(Service::current).collect();

    let mut kill = pacemaker.node(1).command(&["sh", "-ec", script]);
    assert!(kill.status().unwrap().success());
    expect_start_on(2, pacemaker, services);

    for (service, orphan) in services.iter().zip(orphans) {
        assert!(!service.is_alive(orphan), "{orphan:?} is a second copy");
    }
    assert_contains(&pacemaker.status(), &["processes of the service remain"]);
    pacemaker.shell("crm_resource --cleanup");
    pacemaker.settle();
}

fn stop_succeeds_although_the_program_hangs(pacemaker: &Pacemaker, services: &mut [Service]) {
    services.iter().for_each(Service::make_stubborn);

    pacemaker.shell("crm_attribute --name stop-all-resources --update true");
    pacemaker.settle();

    assert_no_failure(pacemaker);
    for service in services.iter() {
        let instance = service.current();
        let hung = service.recorded("failed").pop().unwrap();
        assert_eq!((hung.node, hung.pid), (instance.node, instance.pid));
        assert!(!service.is_alive(instance));
    }

    pacemaker.shell("crm_attribute --name stop-all-resources --delete");
    expect_start_on(0, pacemaker, services);
}

fn service_can_be_stopped_for_maintenance(pacemaker: &Pacemaker, web: &mut Service) {
    pacemaker.run_documented("debug-stop");
    assert!(!web.is_alive(web.current()));
    pacemaker.shell("! sam-status --supervisor web");

    pacemaker.run_documented("debug-start");
    assert_eq!(web.wait_for_next_instance().node, 0);
    pacemaker.settle();

    assert!(web.is_alive(web.current()));
    assert_no_failure(pacemaker);
}

fn quorum_loss_moves_the_service(pacemaker: &Pacemaker, services: &mut [Service]) {
    let cut_off: Vec<_> = services.iter().map(Service::current).collect();

    pacemaker.corosync.disconnect(0);
    expect_instances_on(1, services);
    for (service, instance) in services.iter().zip(cut_off) {
        wait_until("the stop without quorum", || !service.is_alive(instance));
    }

    // The services stay where they are when the node returns.
    pacemaker.corosync.reconnect(0);
    pacemaker.wait_until_complete();
    pacemaker.settle();
    for service in services {
        assert!(service.is_alive(service.current()));
    }
    assert_no_failure(pacemaker);
}

fn clones_are_listed_under_their_names(pacemaker: &Pacemaker) {
    let clones = [
        ("anonymous", "clone-max=3"),
        (
            "unique",
            "globally-unique=true clone-max=6 clone-node-max=2",
        ),
    ];
    for (name, attributes) in clones {
        pacemaker.shell(&format!(
            "pcs resource create {name} ocf:libsam:supervised command='sam-run sleep 1000' \
             clone {attributes}"
        ));
    }
    pacemaker.settle();

    let json = pacemaker.shell("sam-status --json");
    assert_eq!(
        json.matches("\"program\":\"anonymous\"").count(),
        1,
        "{json}"
    );
    assert_eq!(json.matches("\"program\":\"unique:").count(), 2, "{json}");
    assert_no_failure(pacemaker);
}
