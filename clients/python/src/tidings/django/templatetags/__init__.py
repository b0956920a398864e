"""The template library `tidings`."""
