"""Holds each state that can last indefinitely, and checks that nothing grows meanwhile."""
