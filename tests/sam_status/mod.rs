//! sam-status with programs that use the library. The Python files beside these test it with
//! programs under sam-run.

mod command_line;
mod facts;
pub mod query;
mod search;

crate::common::runner::tests![
    threads: Some(4), // the tests sleep most of the time
    facts::hundred_programs_are_listed_with_all_fields,
    facts::restarts_and_last_exit_are_shown,
    facts::program_with_three_recent_restarts_is_shown_as_failing,
    facts::warned_or_terminating_program_is_shown_as_unhealthy,
    facts::time_left_in_hang_grace_or_restart_delay_is_shown,
    facts::program_whose_supervisor_is_stopped_is_not_watched,
    facts::pid_under_sam_run_is_that_of_the_program,
    facts::times_of_a_program_in_a_time_namespace_are_converted,
    facts::program_has_the_name_of_its_file_or_script,
    facts::program_whose_library_was_replaced_is_shown_as_old,
    facts::heartbeat_age_follows_heartbeats,
    facts::adopted_process_is_shown_with_its_control_page,
    command_line::pid_is_printed_only_if_exactly_one_program_matches,
    command_line::name_given_by_root_does_not_match_the_program_of_another_user,
    command_line::table_fits_the_terminal_and_has_colors_unless_no_color_is_set,
    command_line::exit_code_distinguishes_an_error_from_an_absent_program,
    command_line::watch_exits_when_its_reader_closes_the_pipe,
    search::program_is_shown_as_it_was_when_a_slow_search_saw_it,
    search::page_of_another_version_is_read_as_far_as_it_is_known,
    search::page_of_another_process_or_user_is_not_listed,
    search::programs_that_start_and_exit_during_listing_cause_no_error,
    search::program_in_pid_namespace_is_listed_from_outside,
    search::program_without_memfds_is_supervised_but_not_listed,
    search::other_user_sees_no_program,
];
