use super::*;

/// Instance 4 is running, as the result of the first request.
const BEFORE: &str = "policy restart, activity watched, instance 4, end_instance 3, \
    takes_restart_requests true, confirms_start true, restart_requests 1, requested_instance 4";

fn request() -> Request {
    Request::new(&Found::example(BEFORE), None).unwrap()
}

/// Returns the supervisor after it has taken the request, and after `changes`.
fn after(changes: &str) -> Found {
    Found::example(&format!(
        "{BEFORE}, restart_requests 2, requested_instance 5, {changes}"
    ))
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

#[test]
fn supervisor_without_the_key_is_refused_whatever_its_version() {
    let found = Found::example("library 9.9.9, policy restart, activity watched");

    assert_eq!(Request::new(&found, None), Err(Refusal::NotAnnounced));
}

#[test]
fn result_of_an_earlier_request_does_not_count() {
    let found = Found::example(BEFORE);

    assert_eq!(request().progress(&found, ms(4999)), Ok(Progress::Sent));
    assert_eq!(request().progress(&found, ms(5000)), Err(Failure::NotTaken));
}

#[test]
fn only_the_instance_of_the_latest_request_completes_the_restart() {
    for (changes, expected) in [
        ("instance 4", Ok(Progress::ShuttingDown)),
        (
            "instance 2147483647, requested_instance 0",
            Ok(Progress::ShuttingDown),
        ),
        ("instance 5", Ok(Progress::Complete)),
        ("instance 5, activity warned", Ok(Progress::Starting)),
        ("instance 5, activity pausing", Err(Failure::CannotFork)),
        (
            "instance 5, requested_instance 6",
            Ok(Progress::ShuttingDown),
        ),
        ("instance 6, requested_instance 6", Ok(Progress::Complete)),
        ("instance 6", Err(Failure::Retrying)),
        ("instance 5, end_is_final true", Err(Failure::Stopped)),
        ("activity over, end_instance 4", Err(Failure::Stopped)),
        ("activity over, end_instance 5", Err(Failure::GaveUp)),
    ] {
        assert_eq!(
            request().progress(&after(changes), ms(1)),
            expected,
            "{changes}"
        );
    }
}

#[test]
fn each_unchecked_instance_has_to_survive_a_second() {
    let first = after("confirms_start false, instance 5");
    let second = after("confirms_start false, instance 6, requested_instance 6");
    let mut request = request();

    assert_eq!(request.progress(&first, ms(100)), Ok(Progress::OnProbation));
    assert_eq!(
        request.progress(&second, ms(900)),
        Ok(Progress::OnProbation)
    );
    assert_eq!(
        request.progress(&second, ms(1899)),
        Ok(Progress::OnProbation)
    );
    assert_eq!(request.progress(&second, ms(1900)), Ok(Progress::Complete));
}

#[test]
fn invisible_main_process_counts_once_a_search_for_a_daemon_would_be_over() {
    let found = Found {
        instance: None,
        ..after("instance 5")
    };
    let mut request = request();

    assert_eq!(request.progress(&found, ms(0)), Ok(Progress::OnProbation));
    assert_eq!(
        request.progress(&found, DAEMON_GRACE),
        Ok(Progress::Complete)
    );
}

#[test]
fn wait_shortens_the_probation_only_after_a_pid_file() {
    use Progress::{Complete, OnProbation};

    for (keys, wait_ms, now_ms, expected) in [
        ("checks_health true", None, 100, Complete),
        ("checks_health false", None, 1099, OnProbation),
        ("checks_health false", None, 1100, Complete),
        ("checks_health false", Some(5000), 1100, Complete),
        ("checks_health false", Some(900), 899, OnProbation),
        ("checks_health false", Some(900), 900, Complete),
        ("confirms_start false", Some(900), 900, OnProbation),
    ] {
        let found = after(&format!("instance 5, {keys}"));
        let mut request = Request::new(&Found::example(BEFORE), wait_ms.map(ms)).unwrap();
        request.progress(&found, ms(100)).unwrap();

        let progress = request.progress(&found, ms(now_ms));
        assert_eq!(progress, Ok(expected), "{keys}, {wait_ms:?}, {now_ms}");
    }
}

#[test]
fn daemon_that_takes_over_from_its_launcher_has_a_probation_of_its_own() {
    let mut found = after("instance 5, checks_health false");
    let mut request = request();

    for (now_ms, is_starting, expected) in [
        (0, false, Progress::OnProbation),
        (100, true, Progress::Starting),
        (2000, false, Progress::OnProbation),
        (3000, false, Progress::Complete),
    ] {
        found.view.as_mut().unwrap().starting = is_starting;
        assert_eq!(request.progress(&found, ms(now_ms)), Ok(expected));
    }
}

#[test]
fn pid_file_that_is_first_seen_as_the_wait_expires_is_a_success() {
    for (keys, now_ms, expected) in [
        ("checks_health false", 899, Progress::OnProbation),
        ("checks_health false", 900, Progress::Complete),
        ("confirms_start false", 900, Progress::OnProbation),
    ] {
        let found = after(&format!("instance 5, {keys}"));
        let mut request = Request::new(&Found::example(BEFORE), Some(ms(900))).unwrap();

        let progress = request.progress(&found, ms(now_ms));
        assert_eq!(progress, Ok(expected), "{keys}, {now_ms}");
    }
}

#[test]
fn wait_shortens_a_probation_that_began_again_after_a_handover() {
    let mut found = after("instance 5, checks_health false");
    let mut request = Request::new(&Found::example(BEFORE), Some(ms(2500))).unwrap();

    for (now_ms, is_starting, expected) in [
        (0, false, Progress::OnProbation),
        (100, true, Progress::Starting),
        (2000, false, Progress::OnProbation),
        (2499, false, Progress::OnProbation),
        (2500, false, Progress::Complete),
    ] {
        found.view.as_mut().unwrap().starting = is_starting;
        let progress = request.progress(&found, ms(now_ms));
        assert_eq!(progress, Ok(expected), "{now_ms}");
    }
}

#[test]
fn only_a_short_wait_succeeds_during_a_handover() {
    for (keys, wait_ms, now_ms, expected) in [
        ("checks_health false", 900, 899, Progress::Starting),
        ("checks_health false", 900, 900, Progress::Complete),
        ("checks_health false", 900, 2000, Progress::Complete),
        ("checks_health false", 5000, 5000, Progress::Starting),
        ("confirms_start false", 900, 900, Progress::Starting),
    ] {
        let mut found = after(&format!("instance 5, {keys}"));
        let mut request = Request::new(&Found::example(BEFORE), Some(ms(wait_ms))).unwrap();
        request.progress(&found, ms(100)).unwrap();

        found.view.as_mut().unwrap().starting = true;
        request.progress(&found, ms(200)).unwrap();

        let progress = request.progress(&found, ms(now_ms));
        assert_eq!(progress, Ok(expected), "{keys}, {wait_ms}, {now_ms}");
    }
}

#[test]
fn request_stays_accepted_whatever_becomes_of_the_new_instance() {
    for (changes, expected) in [
        ("restart_requests 1", Ok(false)),
        ("requested_instance none", Err(Failure::Stopped)),
        ("instance 4", Ok(true)),
        ("instance 6", Ok(true)),
        ("activity over, end_instance 5", Ok(true)),
    ] {
        let answer = request().is_accepted(&after(changes).status, ms(1));
        assert_eq!(answer, expected, "{changes}");
    }
}
