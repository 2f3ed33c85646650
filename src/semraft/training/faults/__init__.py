"""Faults that are injected into training, including the bugs of the original study."""
