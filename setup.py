"""The settings of the Python package that pyproject.toml cannot express."""

import re
import subprocess
import sys
from pathlib import Path

from setuptools import setup
from setuptools.command.bdist_wheel import bdist_wheel
from setuptools.command.build_ext import build_ext


class BuildLibrary(build_ext):
    """setuptools-rust extends this command, and runs cargo after it."""

    def run(self) -> None:
        # The script has explained the problem, which a traceback would only hide.
        if subprocess.call(["sh", "scripts/build/check-rust"]) != 0:
            sys.exit(1)
        super().run()

    def get_ext_filename(self, fullname: str) -> str:
        """Leaves the interpreter's tag out of the name, because ctypes loads the library."""
        return fullname.replace(".", "/") + ".so"


class BuildWheel(bdist_wheel):
    def get_tag(self) -> tuple[str, str, str]:
        """The library uses no ABI of Python, so one wheel serves every interpreter, including free-threaded ones."""
        _, _, platform = super().get_tag()
        return "py3", "none", platform


manifest = Path("Cargo.toml").read_text(encoding="utf-8")

setup(
    version=re.findall(r'^version = "(.*)"', manifest, re.MULTILINE)[0],
    cmdclass={"build_ext": BuildLibrary, "bdist_wheel": BuildWheel},
)
