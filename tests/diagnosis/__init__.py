"""The diagnosis of a hang. `make check` runs these tests."""
