"""The settings of the Python package that pyproject.toml cannot express."""

import re
from pathlib import Path

from setuptools import setup

manifest = Path("Cargo.toml").read_text(encoding="utf-8")

setup(
    version=re.findall(r'^version = "(.*)"', manifest, re.MULTILINE)[0],
    # ctypes loads the library, which uses no part of Python's ABI. One wheel therefore serves Python 3.9 and later.
    options={"bdist_wheel": {"py_limited_api": "cp39"}},
)
