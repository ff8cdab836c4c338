//! The resource agent ocf:libsam:supervised, on its own and under a real Pacemaker.
//!
//! These tests need root and take two minutes, so only `make check-pacemaker` runs them.

// Support code
mod cluster;
mod machine;
mod resource;
mod service;

mod advice;
pub mod benchmark;
pub mod clients;
mod failover;
pub mod fencing;
mod monitor;
mod outage;
mod parameters;
mod start;
mod stop;

crate::common::runner::tests![
    threads: Some(3), // one for the cluster, and two for all other tests
    failover::documented_resources_recover_locally_and_then_move,
    advice::every_example_has_a_monitor,
    advice::hold_file_keeps_a_server_that_does_not_answer,
    advice::server_starts_only_with_its_password,
    advice::restart_delay_rides_out_a_short_outage,
    monitor::monitor_succeeds_during_a_restart,
    monitor::monitor_fails_while_the_supervisor_is_stopped,
    monitor::monitor_fails_while_the_supervisor_is_frozen,
    monitor::monitor_fails_if_only_a_nested_supervisor_remains,
    monitor::monitor_follows_a_program_that_has_upgraded_itself,
    monitor::monitor_that_cannot_tell_does_not_say_not_running,
    monitor::agent_reads_json_in_any_order_and_spacing,
    monitor::monitor_gives_the_exit_status_after_the_restart_limit,
    outage::monitor_fails_once_an_outage_has_outlasted_the_start_timeout,
    outage::monitor_and_stop_fail_if_the_program_cannot_be_killed,
    outage::monitor_succeeds_while_a_debugger_holds_the_program,
    outage::monitor_succeeds_in_the_states_that_were_asked_for,
    outage::only_an_uninterrupted_outage_counts,
    outage::instance_that_works_when_the_third_monitor_watches_it_does_not_fail,
    outage::program_that_restarts_often_fails_only_if_it_never_works,
    outage::outage_has_no_limit_if_the_start_timeout_is_not_recorded,
    parameters::ocf_tester_passes,
    parameters::command_gets_its_user_directory_environment_and_log,
    parameters::command_does_not_inherit_the_umask_of_pacemaker,
    parameters::errors_without_a_log_file_are_discarded,
    parameters::variables_appear_on_no_command_line,
    parameters::environment_may_be_any_list_of_words,
    parameters::environment_with_an_operator_is_refused_without_being_quoted,
    parameters::error_in_an_expansion_of_the_environment_is_not_quoted,
    parameters::invalid_parameters_fail_the_start_but_not_the_probe_or_the_stop,
    start::start_returns_once_the_program_works,
    start::start_fails_at_once_if_the_program_exits,
    start::failed_start_gives_the_error_of_the_command,
    start::failed_start_gives_the_error_of_the_first_attempt,
    start::error_is_within_the_part_of_the_reason_that_pacemaker_shows,
    start::failed_start_gives_the_last_error_despite_earlier_ones,
    start::failed_start_gives_an_error_that_is_also_the_first_line,
    start::failed_start_gives_the_error_if_the_supervisor_gives_up_during_the_read,
    start::start_that_the_supervisor_cuts_short_names_the_limit,
    start::start_fails_and_cleans_up_if_the_program_is_not_supervised,
    start::start_replaces_leftovers_but_not_a_working_service,
    start::start_mounts_the_cgroup_hierarchy_if_necessary,
    start::only_the_start_fails_on_a_host_without_cgroups,
    stop::stop_lets_the_program_shut_down_in_order,
    stop::stop_ends_the_leftovers_that_sam_run_keeps,
    stop::stop_kills_what_remains_after_the_supervisor_was_killed,
    stop::stop_kills_a_forking_service_with_and_without_cgroup_kill,
    stop::stop_terminates_a_descendant_in_another_cgroup,
    stop::stop_thaws_a_service_under_the_freezer_of_cgroup_v1,
    stop::stop_spares_other_resources_and_a_process_with_the_remembered_pid,
];
