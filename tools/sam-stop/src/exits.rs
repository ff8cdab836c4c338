//! Notices the instances that crash or are killed while the command runs.

use libsam::engine::status_page::Status;
use sam_restart::common::shutdown::unclean_shutdown;
use sam_status::found::Found;
use sam_status::report::Report;

pub struct Exits {
    /// The running version of the program, as it was at the beginning.
    before: Report,
    /// The instance that had exited last at the previous check.
    checked: Option<u32>,
}

impl Exits {
    pub fn new(found: &Found) -> Exits {
        Exits {
            before: Report::new(found),
            checked: found.status.end_instance,
        }
    }

    /// Returns a warning if `status` shows a new exit that is not a clean shutdown.
    pub fn check(&mut self, status: &Status<String>) -> Option<String> {
        if status.end_instance == self.checked {
            return None;
        }
        self.checked = status.end_instance;

        // A restart may have overtaken the request.
        if status.end_instance != self.before.instance {
            self.before.instance = status.end_instance;
            self.before.pid = None;
        }
        unclean_shutdown(status, &self.before)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn crash_of(instance: u32) -> Found {
        Found::example(&format!(
            "instance 4, end_instance {instance}, end_reason signal, end_signal SIGSEGV"
        ))
    }

    #[test]
    fn each_crash_since_the_beginning_is_reported_once() {
        let mut exits = Exits::new(&crash_of(3));
        let mut check = |instance| exits.check(&crash_of(instance).status);

        assert_eq!(check(3), None);
        assert!(check(4).unwrap().starts_with("instance 4 (pid 103) of web"));
        assert_eq!(check(4), None);
        assert!(check(5).unwrap().starts_with("instance 5 of web"));
    }
}
