"""Tests that need real daemons, other Debian packages or the static build. `make check-programs` runs them."""
