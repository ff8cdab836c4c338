//! What the supervisor reports to the log and to the service manager.

mod failed_checks;
mod log;
mod service_manager;

crate::common::runner::tests![
    threads: Some(4), // the tests sleep most of the time
    failed_checks::failed_check_is_logged_if_the_instance_dies_of_its_warning,
    failed_checks::failed_check_is_logged_if_its_warning_stops_the_program_for_good,
    failed_checks::failed_check_is_logged_only_once_if_the_instance_has_to_be_killed,
    log::lines_for_syslog_have_date_name_and_priority,
    log::syslog_daemon_that_starts_after_the_program_receives_the_later_lines,
    log::lines_in_the_journal_have_fields,
    log::absent_log_daemon_is_harmless_and_stderr_gets_only_failures,
    log::closed_reader_of_stderr_does_not_disturb_supervision,
    log::log_lines_in_file_do_not_overwrite_lines_of_the_program,
    log::instance_has_no_descriptor_of_the_log,
    log::closed_syslog_stream_is_reconnected_and_gets_every_line,
    log::log_goes_to_the_journal_if_stderr_does,
    log::malformed_variable_is_reported_on_stderr_if_the_journal_reads_it,
    log::log_is_not_written_to_a_file_that_reuses_descriptor_2,
    log::connection_of_inetd_gets_the_log_only_on_request,
    log::file_that_is_standard_input_too_gets_the_log,
    log::supervisor_does_not_reuse_descriptor_2_if_stderr_is_closed,
    log::log_writer_is_reaped_before_the_exit_handlers_run,
    log::threads_that_stay_in_the_supervisor_are_reported_once,
    log::threads_that_a_fork_handler_stops_are_not_reported,
    log::flood_of_exits_with_0_is_summarised_and_a_failure_keeps_its_line,
    log::full::full_syslog_socket_does_not_delay_supervisor,
    log::full::full_syslog_stream_does_not_delay_supervisor,
    log::full::full_stderr_does_not_delay_supervisor,
    log::full::instance_that_holds_the_pipe_of_stderr_is_killed_and_restarted,
    service_manager::every_change_is_notified_to_service_manager,
    service_manager::ready_is_sent_once_after_the_first_start_and_stopping_after_the_last_exit,
    service_manager::ready_is_sent_for_an_instance_that_exits_right_after_its_start,
    service_manager::reload_that_upgrades_the_program_ends_with_ready,
    service_manager::stopping_is_not_sent_while_the_program_survives_its_signal,
    service_manager::program_that_crashes_before_sam_start_is_never_ready,
    service_manager::sigabrt_of_the_watchdog_terminates_the_program_without_a_core_or_a_restart,
    service_manager::sigabrt_of_another_process_or_without_watchdog_is_forwarded,
    service_manager::watchdog_notifications_stop_when_supervisor_is_stopped,
    service_manager::nothing_is_notified_unless_the_variables_are_for_the_supervisor,
    service_manager::busy_or_absent_service_manager_does_not_delay_supervisor,
];
