"""Runs the two programs for uvicorn that users copy: the guide's model server and the FastAPI example."""

import os
from pathlib import Path

import pytest
from harness.network import free_port
from harness.paths import REPOSITORY
from harness.python_package import guide_program, run_python

from .test_fastapi import install_fastapi
from .test_python_development import SENTENCE_TRANSFORMERS

SERVERS = pytest.mark.parametrize("source", [
    pytest.param(guide_program("SentenceTransformer"), id="model server"),
    pytest.param((REPOSITORY / "examples/fastapi_service.py").read_text(), id="example"),
])

MAIN = 'if __name__ == "__main__":'


def replace_once(source, old, new):
    assert source.count(old) == 1, f"the recipe must contain {old!r} exactly once"
    return source.replace(old, new)


def start(source, additions, overrides=()):
    """Runs a recipe with `additions` before its main part. Packages in the directories `overrides` replace the pinned ones."""
    port = free_port()
    source = replace_once(source.replace("8000", str(port)), MAIN, additions + MAIN)
    Path("sentence_transformers.py").write_text(SENTENCE_TRANSFORMERS)

    run = run_python(source, {"PYTHONPATH": os.pathsep.join(map(str, [*overrides, install_fastapi()]))})
    run.shown(state="running")
    return run, port
