//! The parameters that the guide and the man page recommend, when something goes wrong.

use super::machine::{install_script, install_test_program};
use super::resource::*;
use crate::cluster::timing::observe_for;
use crate::common::runner::skip;
use crate::common::shell::{assert_contains, read};
use crate::common::wait_until;

const GUIDE: &str = "docs/pacemaker.md";
const MAN_PAGE: &str = "man/ocf_libsam_supervised.7";

/// Returns the text of a page, with each command on one line and as a user would type it.
fn text_of(page: &str) -> String {
    read(page)
        .replace(r"\-", "-")
        .replace(r"\(aq", "'")
        .replace(r"\e", r"\")
        .replace("\\\n", "")
}

/// Returns the resource `name`, with the parameters that a shell passes to pcs for the page's first
/// command that begins with `pcs resource ACTION`.
fn documented<'a>(machine: &'a Machine, name: &str, page: &str, action: &str) -> Resource<'a> {
    let text = text_of(page);
    let prefix = format!("pcs resource {action}");
    let command = text.lines().find(|line| line.starts_with(&prefix));
    let words = machine.shell(&format!(r"printf '%s\n' {}", command.expect(&prefix)));

    let mut resource = machine.resource(name, "");
    for word in words.lines().take_while(|&word| word != "op") {
        if let Some((parameter, value)) = word.split_once('=') {
            resource = resource.with(parameter, value);
        }
    }
    resource
}

/// pcs adds a missing monitor, so the test in the cluster would not notice one.
pub fn every_example_has_a_monitor() {
    for page in [GUIDE, MAN_PAGE] {
        let text = text_of(page);
        let examples: Vec<_> = text
            .lines()
            .filter(|line| line.starts_with("pcs resource create"))
            .collect();

        assert!(!examples.is_empty(), "found no example in {page}");
        for example in examples {
            assert_contains(example, &["op monitor interval=10s timeout=20s"]);
        }
    }
}

pub fn hold_file_keeps_a_server_that_does_not_answer() {
    const TWO_INTERVALS_MS: u64 = 4000;
    let machine = Machine::new();
    if machine.shell("command -v curl || true").is_empty() {
        skip("curl is missing: install curl");
    }

    install_test_program(&machine.namespace, "exclusive_server");
    let server = "touch /run/events; exec exclusive_server /run/events http";
    install_script(&machine.namespace, "server", server);
    let resource = documented(&machine, "web", GUIDE, "update web command=")
        .with("environment", "http_proxy=127.0.0.1:9 no_proxy= NO_PROXY=");
    resource.expect("start", SUCCESS);
    let pid = machine.shell("sam-status --pid web");

    machine.shell("touch /run/hold");
    // A check that has missed the file would wait for the stopped server.
    wait_until("the current check to finish", || {
        let is_check = |line: &String| line.starts_with("curl") || line.contains("-c\0test -e");
        !machine.processes().iter().any(is_check)
    });
    machine.shell(&format!("kill -STOP {pid}"));
    observe_for(TWO_INTERVALS_MS);

    resource.expect("monitor", SUCCESS);
    assert_eq!(machine.shell("sam-status --pid web"), pid);
    assert!(!machine.log().contains("silent"), "{}", machine.log());

    machine.shell("rm /run/hold");
    machine.wait_for_log("silent for");
}

pub fn server_starts_only_with_its_password() {
    let machine = Machine::new();
    let server = r#"echo "serving with [$PASSWORD]"; exec sleep 1000"#;
    install_script(&machine.namespace, "store", server);
    let resource = documented(&machine, "store", MAN_PAGE, "create store");

    // The file is missing, then empty, and then unreadable for the user.
    for preparation in [
        "install -d /etc/store",
        "install -m 644 /dev/null /etc/store/password",
        "echo 'a $secret' >/etc/store/password; chmod 600 /etc/store/password",
    ] {
        machine.shell(preparation);

        resource.expect_reason("start", ERR_GENERIC, "PASSWORD");
        assert!(!machine.log().contains("serving"), "{preparation}");
    }

    machine.shell("chown daemon /etc/store/password");
    resource.expect("start", SUCCESS);
    machine.wait_for_log("serving with [a $secret]");
    resource.expect_complete_stop();
}

/// Works while /run/database exists, and otherwise exits at once. With an argument it uses the
/// library, and looks for the database before sam_start.
const DATABASE_CLIENT: &str = r#"
exec /usr/bin/python3 -ISc '
import ctypes, os, sys, time
RESTART = 2
uses_library = len(sys.argv) > 1
if uses_library:
    sam = ctypes.CDLL("/usr/lib/libsam.so.4")
    sam.sam_initialize(0, RESTART)
    sam.sam_register(None)
if not os.path.exists("/run/database"):
    sys.exit(1)
if uses_library:
    sam.sam_start()
os.write(1, b"serving\n")
while os.path.exists("/run/database"):
    time.sleep(0.05)
os.write(1, b"disconnected\n")
sys.exit(1)' "$@""#;

pub fn restart_delay_rides_out_a_short_outage() {
    const OUTAGE_MS: u64 = 3000;
    let machine = Machine::new();
    install_script(&machine.namespace, "client", DATABASE_CLIENT);
    install_script(&machine.namespace, "counter", "exec client library");
    let resources = [
        documented(&machine, "web", GUIDE, "update web").with("command", "sam-run client"),
        documented(&machine, "guide", GUIDE, "update counter").with("command", "counter"),
        documented(&machine, "manual", MAN_PAGE, "create counter"),
    ];
    let wait_until_each_says = |text: &str, times: usize| {
        wait_until(text, || {
            machine.log().matches(text).count() == times * resources.len()
        });
    };

    machine.shell("touch /run/database");
    for resource in &resources {
        resource.expect("start", SUCCESS);
    }
    wait_until_each_says("serving", 1);

    machine.shell("rm /run/database");
    wait_until_each_says("disconnected", 1);
    observe_for(OUTAGE_MS);
    machine.shell("touch /run/database");

    for resource in &resources {
        resource.expect("monitor", SUCCESS);
    }
    wait_until_each_says("serving", 2);
}
