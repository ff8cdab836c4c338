"""Tests of sam-status. Those that need C programs are in tests/operations/status.rs."""
