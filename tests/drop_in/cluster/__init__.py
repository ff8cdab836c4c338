"""Compares the two libraries under the policies QUORUM and CMAP, with each fault in each phase."""
