"""A help desk: an ordinary Django application whose pages are live."""
