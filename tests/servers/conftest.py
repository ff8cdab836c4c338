import pytest
from harness import packages


@pytest.fixture(scope="session", autouse=True)
def unpacked_packages(static_server):
    """Unpacks Debian's servers, and makes them appear under /usr if this user may mount file systems."""
    with packages.exclusively():
        packages.unpack()
    packages.is_merged = packages.merge()
