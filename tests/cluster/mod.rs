//! Quorum, cmap and clusters, with real corosync daemons in namespaces.
//!
//! Creating the namespaces requires root. Without it, the tests are skipped.

// Support code
pub mod corosync;
pub mod namespace;
pub mod program;
pub mod timing;

mod cmap;
mod connecting;
mod exit_wait;
mod final_state;
mod grace;
mod libqb;
mod listing;
mod marked_failed;
mod outage;
mod partition;
mod quorum;
mod run;
mod slow_start;
mod watchdog;

crate::common::runner::tests![
    threads: Some(8), // the tests sleep most of the time
    cmap::keys_follow_every_call_and_restart,
    cmap::program_built_for_corosyncs_libsam_runs_unchanged,
    cmap::last_updated_is_time_of_heartbeat_not_of_publication,
    cmap::instance_lost_without_restart_leaves_state_failed,
    cmap::exit_while_health_checking_is_stopped_removes_keys,
    cmap::exit_after_sigterm_to_supervisor_removes_keys,
    cmap::keys_of_earlier_process_with_same_pid_are_replaced,
    cmap::start_stop_and_finalize_return_when_the_state_is_readable_or_after_a_second,
    connecting::policies_that_need_corosync_are_refused_without_it,
    connecting::frozen_corosync_makes_quorum_initialize_and_cmap_register_fail,
    connecting::failed_fork_of_first_instance_leaves_no_key_and_no_process,
    connecting::policies_that_need_client_libraries_are_not_supported_without_them,
    connecting::log_names_uidgid_if_corosync_refuses_the_new_user,
    connecting::log_names_chroot_if_the_client_library_is_out_of_reach,
    connecting::log_names_the_limit_that_crashes_the_cluster_helper,
    connecting::log_names_the_limit_that_denies_the_cluster_helper_its_memory,
    connecting::cluster_helper_works_with_the_stack_that_the_log_asks_for,
    connecting::failed_register_names_uidgid_if_corosync_refuses_the_user,
    connecting::full_dev_shm_gives_cs_err_no_space_and_is_named_in_the_log,
    connecting::client_libraries_are_mapped_in_neither_instance_nor_supervisor,
    connecting::calls_that_contact_corosync_cause_no_sigchld_in_the_program,
    exit_wait::exit_after_sam_stop_in_a_stall_waits_until_the_keys_are_removed,
    exit_wait::sigterm_in_a_stall_waits_until_the_keys_are_removed,
    exit_wait::wait_ends_after_one_interval_and_leaves_the_keys_to_the_helper,
    exit_wait::wait_is_limited_to_a_minute,
    exit_wait::wait_ends_when_corosync_dies,
    exit_wait::failure_in_a_stall_does_not_wait,
    exit_wait::stop_in_a_stall_does_not_wait_under_restart,
    exit_wait::stop_in_a_stall_does_not_wait_without_an_interval,
    exit_wait::stop_does_not_wait_if_corosync_answers,
    exit_wait::stop_does_not_wait_if_corosync_is_dead,
    exit_wait::stop_does_not_wait_if_corosync_has_long_been_dead,
    final_state::stop_between_two_helpers_removes_the_keys,
    final_state::crash_between_two_helpers_is_published_after_a_stall,
    final_state::signal_during_the_wait_for_the_last_helper_does_not_change_the_exit,
    final_state::stop_while_a_helper_is_being_killed_removes_the_keys,
    final_state::exit_handler_that_waits_for_children_returns_after_a_stall,
    final_state::exit_handler_that_waits_for_children_returns_without_corosync,
    grace::programs_that_exit_because_of_a_restart_of_corosync_are_not_reported,
    grace::period_begins_with_each_restart_and_survives_a_new_cluster_helper,
    grace::period_begins_if_a_new_cluster_helper_finds_the_keys_missing,
    grace::supervisor_that_exits_before_the_period_can_begin_says_so,
    grace::failure_in_a_stall_during_the_period_announces_no_reset,
    grace::mark_failed_is_reported_during_the_period,
    grace::restart_policy_and_later_registration_get_no_period,
    grace::stall_of_corosync_and_new_cluster_helper_begin_no_period,
    libqb::debug_log_in_a_file_works_and_leaves_corosync_intact,
    libqb::debug_log_with_a_filter_function_works_and_leaves_corosync_intact,
    libqb::debug_log_with_the_deprecated_hook_works_and_leaves_corosync_intact,
    libqb::program_starts_while_the_logging_thread_is_writing,
    listing::keys_survive_a_listing_while_a_change_of_state_stalls,
    listing::keys_survive_a_listing_while_those_of_an_earlier_process_are_replaced,
    marked_failed::instance_is_killed_and_reported_in_every_phase,
    marked_failed::instance_that_has_finalized_is_left_alone,
    marked_failed::instance_that_was_asked_to_stop_is_left_alone,
    marked_failed::instance_that_handles_its_hang_signal_is_left_alone,
    marked_failed::instance_that_dumps_core_is_left_alone,
    outage::frozen_corosync_delays_no_recovery,
    outage::dead_corosync_delays_no_recovery,
    outage::restarted_corosync_gets_keys_of_running_programs_again,
    outage::frozen_corosync_leaves_last_quorum_state_in_force,
    outage::blocked_or_killed_cluster_helper_is_restarted,
    outage::blocked_cluster_helper_is_restarted_if_another_thread_takes_sigchld,
    outage::long_freeze_is_logged_once_and_so_is_its_end,
    outage::cluster_helper_keeps_the_client_libraries_loaded_during_an_outage,
    outage::exit_while_corosync_is_frozen_is_published_after_thaw,
    outage::cluster_helper_holds_no_pipe_of_application_and_exits_with_supervisor,
    partition::disconnected_node_loses_its_instance_in_time_and_others_keep_running,
    partition::hung_group_member_is_restarted_and_joins_again,
    quorum::start_waits_for_quorum_and_quorum_loss_kills_instance_despite_heartbeats,
    quorum::wait_for_quorum_asks_service_manager_for_time_and_ready_follows_the_start,
    quorum::quorum_loss_without_interval_kills_instance_after_a_second,
    quorum::spare_that_takes_over_waits_for_quorum,
    quorum::quorum_loss_under_quit_terminates_supervisor_with_instance,
    quorum::stop_in_handler_of_quorum_warning_cancels_kill,
    quorum::quorum_loss_does_not_affect_instance_that_is_not_started,
    quorum::instance_waiting_for_quorum_handles_signals_and_can_be_terminated,
    quorum::stop_request_makes_sam_start_fail_during_and_before_a_wait_for_quorum,
    quorum::rust_program_that_is_stopped_while_it_waits_for_quorum_exits_with_0,
    quorum::instance_that_dies_while_it_waits_for_quorum_is_restarted,
    quorum::death_of_corosync_counts_as_quorum_loss_until_it_is_restarted,
    quorum::quorum_example_works_once_quorum_is_regained,
    run::sam_run_runs_program_on_the_quorate_side_only,
    run::sam_run_that_waits_for_quorum_starts_no_program_and_can_be_terminated,
    run::unnamed_daemon_does_not_outlast_quorum_by_its_stop_timeout,
    run::sam_run_shows_its_state_in_cmap,
    run::planned_restart_neither_outlasts_quorum_nor_starts_without_it,
    slow_start::first_callback_comes_an_interval_after_sam_start_has_returned,
    slow_start::callback_that_fails_after_a_slow_start_is_reported,
    watchdog::programs_that_need_not_send_heartbeats_are_not_reported,
    watchdog::program_that_stops_and_starts_health_checking_is_not_reported,
    watchdog::program_that_recovers_after_its_warning_is_not_reported,
    watchdog::silent_shutdown_under_quit_is_not_reported,
    watchdog::hang_or_crash_under_quit_and_mark_failed_are_reported,
];
