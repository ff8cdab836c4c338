//! The `SAM_*` variables, with which an administrator configures a program without rebuilding it.

mod crash_loop;
mod hang;
mod parsing;
mod restart_limit;
mod signals;
mod start_timeout;

crate::common::runner::tests![
    threads: Some(4), // the tests sleep most of the time
    crash_loop::restart_delay_doubles_up_to_its_maximum,
    crash_loop::crash_loop_is_delayed_by_default_but_not_after_success_or_with_a_setting,
    crash_loop::limit_that_the_delays_make_unreachable_is_reported_in_the_first_line,
    hang::instance_killed_by_its_warning_signal_is_restarted_and_the_log_says_why,
    hang::warn_signal_of_the_environment_overrides_that_of_the_program,
    hang::hang_signal_is_sent_to_hung_instance,
    hang::large_program_has_a_spare_from_its_first_warning_until_sigterm,
    hang::hang_signal_abrt_leaves_core_file,
    hang::instance_that_ignores_hang_signal_is_killed_after_grace,
    hang::slow_core_dump_is_cut_short_only_after_core_grace,
    hang::debug_hold_suspends_health_checks_of_traced_instance,
    hang::traced_hung_instance_is_killed_without_debug_hold,
    parsing::malformed_variable_is_refused_and_named,
    parsing::malformed_sam_log_is_reported_to_syslog,
    parsing::malformed_variable_is_named_on_stderr_unless_a_log_daemon_receives_it,
    parsing::values_are_accepted_in_the_forms_in_which_people_type_them,
    parsing::misspelt_variable_is_named_in_the_log,
    parsing::name_of_an_unknown_variable_is_escaped_in_the_log,
    parsing::timeout_without_a_unit_gets_one_warning_despite_restarts,
    parsing::unambiguous_time_gets_no_warning,
    parsing::setuid_program_ignores_environment_settings,
    restart_limit::supervisor_exits_like_its_last_instance_at_the_restart_limit,
    restart_limit::restarts_below_the_limit_continue,
    restart_limit::exit_before_sam_start_is_final_unless_restart_early_is_set,
    restart_limit::supervisor_logs_that_it_gives_up_if_no_process_can_be_forked,
    restart_limit::log_writer_gives_way_to_an_instance_at_the_process_limit,
    restart_limit::supervisor_that_dies_of_sigsegv_leaves_no_core_file,
    signals::signals_during_restart_delay_wait_for_the_next_sam_start,
    signals::termination_signal_ends_a_restart_delay_unless_the_program_ignores_it,
    signals::interrupt_that_the_program_ignores_does_not_end_supervision,
    signals::termination_signal_that_the_program_survives_is_logged_and_shown_by_sam_status,
    signals::sigterm_reaches_the_instance_once_unless_forwarding_is_off,
    signals::kill_that_is_refused_is_logged_once,
    signals::kill_group_kills_leftover_processes_before_next_instance,
    start_timeout::instance_that_hangs_before_sam_start_is_diagnosed_killed_and_restarted,
    start_timeout::policy_and_restart_limit_apply_after_the_start_timeout,
    start_timeout::slow_start_is_not_limited_by_default_or_with_a_timeout_of_0,
];
