"""Tests of sam-stop."""
