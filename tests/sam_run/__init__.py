"""Tests of sam-run that need only the base system. `make check` runs them."""
