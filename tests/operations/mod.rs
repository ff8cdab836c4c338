//! Settings of the administrator, for programs built for corosync's libsam: the log, the restart limit and delay, the
//! recovery of a hang, notifications to the service manager, and the output of sam-status.

mod container;
mod hang;
mod log;
mod notify;
mod settings;
mod signals;
mod status;

use std::{fs, path::PathBuf};

use crate::common::machine::{Ability, chroot, require};
use crate::common::tools::{Scratch, copy_program};
use crate::common::{Built, Program, daemon::Daemon};

/// Returns a program that survives its warnings. Each instance executes its own statements of `c-tests/steps` after
/// `sam_start`, and the last ones are repeated.
fn program(interval_ms: u32, instances: &[&str]) -> Program {
    let begin = format!("on TERM set R; initialize {interval_ms}; register; start; pid");
    let built = if crate::common::has_corosync_libsam() {
        Built::WithCorosync
    } else {
        Built::WithLibsamRs
    };
    Program::steps(&[&[&*begin], instances].concat()).built(built)
}

/// Returns a program whose first instances fail at once, so many, without a delay. The last one executes `then`.
fn fails_at_once(failures: usize, then: &str) -> Program {
    let instances = [vec!["exit 3"; failures], vec![then]].concat();
    program(0, &instances).envs(&[("SAM_RESTART_DELAY", "0")])
}

/// The steps in the log of a program whose first instance hangs, and whose second one ends it.
const ONE_HANG: [&str; 7] = [
    "started",
    "warned",
    "diagnosis",
    "killed",
    "lost",
    "restarted",
    "stopped",
];

/// Returns the place of an absolute path in a root folder, and makes the folders above it.
fn inside(root: &Scratch, path: &str) -> PathBuf {
    let path = root.path(path.trim_start_matches('/'));
    fs::create_dir_all(path.parent().expect("the path has a parent folder")).unwrap();
    path
}

fn syslog(root: &Scratch) -> Daemon {
    Daemon::at(&inside(root, "/dev/log"))
}

fn journal(root: &Scratch) -> Daemon {
    Daemon::at(&inside(root, "/run/systemd/journal/socket"))
}

/// Gives a program a root folder with the files that it needs, and the destination of the log that it has by default.
fn chrooted(root: &Scratch, program: Program) -> Program {
    require(&[Ability::Chroot]);
    for file in program.files() {
        copy_program(&file, &inside(root, &file.to_string_lossy()));
    }
    program
        .wrapped_by(&chroot(&root.0))
        .envs(&[("SAM_LOG", "auto")])
}

crate::common::runner::tests![
    threads: Some(4), // they sleep most of the time
    container::process_1_exits_as_its_last_instance_ended,
    container::sigterm_to_process_1_stops_the_container,
    container::process_1_reaps_orphans,
    container::supervisor_is_the_last_process_that_is_killed_when_memory_runs_out_unless_a_score_was_chosen,
    container::process_1_restarts_without_proc_in_a_read_only_root,
    container::exit_with_0_after_a_fork_is_a_loss_also_without_proc,
    container::hang_is_noticed_where_proc_shows_another_pid_namespace,
    hang::hang_signal_is_sent_to_hung_instance,
    hang::large_program_has_a_spare_from_its_first_warning_until_sigterm,
    hang::hang_signal_abrt_leaves_core_file,
    hang::instance_that_ignores_hang_signal_is_killed_after_grace,
    hang::core_dump_has_its_own_time_and_is_cut_short_after_it,
    hang::debug_hold_suspends_health_checks_of_traced_instance,
    hang::traced_hung_instance_is_killed_without_debug_hold,
    log::lines_for_syslog_have_date_name_and_priority,
    log::lines_in_the_journal_have_fields,
    log::absent_log_does_not_disturb_and_stderr_gets_only_what_went_wrong,
    log::full_syslog_socket_does_not_delay_supervisor,
    log::full_stderr_does_not_delay_supervisor,
    log::instance_that_holds_the_pipe_of_stderr_is_killed_and_restarted,
    log::closed_reader_of_stderr_does_not_disturb_supervision,
    log::log_lines_in_file_do_not_overwrite_lines_of_the_program,
    log::instance_has_no_descriptor_of_the_log,
    log::closed_syslog_stream_is_reconnected_and_gets_every_line,
    log::full_syslog_stream_does_not_delay_supervisor,
    log::log_goes_to_the_journal_if_stderr_does,
    log::malformed_variable_is_told_on_stderr_if_the_journal_reads_it,
    log::log_goes_to_no_file_that_the_program_has_opened_as_stderr,
    log::supervisor_leaves_the_number_of_a_closed_standard_error_free,
    log::threads_that_stay_in_the_supervisor_are_counted_once,
    notify::every_change_is_notified_to_service_manager,
    notify::ready_is_sent_once_after_the_first_start_and_stopping_after_the_last_end,
    notify::ready_is_sent_for_an_instance_that_exits_right_after_its_start,
    notify::reload_that_upgrades_the_program_ends_with_ready,
    notify::stopping_is_not_sent_while_the_program_survives_its_signal,
    notify::program_that_ends_before_it_started_is_never_ready,
    notify::sigabrt_of_the_watchdog_ends_the_program_without_a_core_or_a_restart,
    notify::sigabrt_of_another_process_or_without_watchdog_is_forwarded,
    notify::watchdog_notifications_stop_when_supervisor_is_stopped,
    notify::nothing_is_notified_unless_the_variables_are_for_the_supervisor,
    notify::busy_or_absent_service_manager_does_not_delay_supervisor,
    settings::malformed_variable_is_refused_and_named,
    settings::malformed_sam_log_is_reported_to_syslog,
    settings::malformed_variable_is_named_on_stderr_unless_a_log_reads_it,
    settings::values_are_accepted_in_the_forms_in_which_people_type_them,
    settings::misspelt_variable_is_named_in_the_log,
    settings::setuid_program_ignores_environment_settings,
    settings::restart_limit_ends_supervisor_as_last_instance_ended,
    settings::restarts_below_the_limit_continue,
    settings::restart_delay_doubles_up_to_its_maximum,
    settings::crash_loop_is_delayed_unless_a_setting_or_success_says_otherwise,
    settings::limit_that_the_delays_keep_from_being_exceeded_is_told_in_the_first_line,
    settings::termination_signal_ends_a_restart_delay_unless_the_program_ignores_it,
    settings::interrupt_that_the_program_ignores_does_not_end_supervision,
    settings::end_before_sam_start_is_final_unless_restart_early_is_set,
    settings::program_whose_children_are_in_a_new_namespace_is_refused_with_a_reason,
    settings::program_in_a_time_namespace_is_supervised_as_usual,
    settings::supervisor_ends_with_its_last_line_if_no_process_can_be_forked,
    settings::writer_of_the_log_gives_way_to_an_instance_at_a_limit_of_processes,
    settings::supervisor_that_ends_by_sigsegv_leaves_no_core_file,
    settings::program_killed_by_its_warning_signal_is_restarted_and_the_log_tells_why,
    settings::warn_signal_of_the_environment_overrides_that_of_the_program,
    signals::signals_during_restart_delay_wait_for_the_next_sam_start,
    signals::termination_signal_that_the_program_survives_is_logged_and_shown_by_sam_status,
    signals::sigterm_reaches_the_instance_once_unless_forwarding_is_off,
    signals::kill_that_is_refused_is_logged_once,
    signals::kill_group_ends_leftover_processes_before_next_instance,
    status::hundred_programs_are_listed_with_all_fields,
    status::state_and_last_end_of_a_program_are_shown,
    status::program_whose_supervisor_is_stopped_is_not_watched,
    status::program_is_shown_as_it_was_when_a_slow_search_saw_it,
    status::pid_of_one_program_is_printed_and_none_of_several,
    status::name_given_by_root_does_not_mean_the_program_of_another_user,
    status::pid_under_sam_run_is_that_of_the_program,
    status::times_of_a_program_in_a_time_namespace_are_converted,
    status::table_fits_the_terminal_and_has_colors_unless_no_color_is_set,
    status::program_has_the_name_of_its_file_or_script,
    status::page_of_another_version_is_read_as_far_as_it_is_known,
    status::page_of_another_process_or_user_is_not_listed,
    status::program_whose_library_was_replaced_is_shown_as_old,
    status::heartbeat_age_follows_heartbeats,
    status::exit_code_tells_an_error_from_an_absent_program,
    status::watch_ends_when_its_reader_closes_the_pipe,
    status::programs_that_start_and_end_during_listing_cause_no_error,
    status::program_in_pid_namespace_is_listed_from_outside,
    status::program_without_page_files_is_supervised_but_not_listed,
    status::other_user_sees_no_program,
    status::adopted_process_is_shown_with_its_control_page,
];
