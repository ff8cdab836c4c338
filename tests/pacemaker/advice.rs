//! The parameters that the guide and the man page recommend, when something goes wrong.

use super::machine::install_script;
use super::resource::*;
use crate::cluster::timing::observe_for;
use crate::common::shell::read;
use crate::common::wait_until;

const GUIDE: &str = "docs/pacemaker.md";
const MAN_PAGE: &str = "man/ocf_libsam_supervised.7";

/// Returns the resource `name`, with the parameters that a shell passes to pcs for the page's
/// command `pcs resource ACTION`.
fn documented<'a>(machine: &'a Machine, name: &str, page: &str, action: &str) -> Resource<'a> {
    let text = read(page)
        .replace(r"\-", "-")
        .replace(r"\(aq", "'")
        .replace(r"\e", r"\")
        .replace("\\\n", "");
    let prefix = format!("pcs resource {action} ");
    let arguments = text.lines().find_map(|line| line.strip_prefix(&prefix));
    let words = machine.shell(&format!(r"printf '%s\n' {}", arguments.expect(&prefix)));

    let mut resource = machine.resource(name, "");
    for word in words.lines().take_while(|&word| word != "meta") {
        if let Some((parameter, value)) = word.split_once('=') {
            resource = resource.with(parameter, value);
        }
    }
    resource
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
