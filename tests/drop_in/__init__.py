"""Runs one daemon with many combinations of habits on libsam-rs and on corosync's libsam, and compares the results."""
