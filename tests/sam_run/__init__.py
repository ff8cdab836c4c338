"""Tests of sam-run and sam-status that need only the base system. `make check` runs them."""
