"""Compares the two libraries on daemons that restrict themselves, at each position among their calls."""
