"""Tests of sam-status. The Rust files beside these have those that need C programs."""
