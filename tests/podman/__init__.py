"""The containers of docs/containers.md under a real engine. `make check-podman` runs these tests."""
