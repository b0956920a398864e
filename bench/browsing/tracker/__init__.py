"""A small issue tracker in Django. It uses Tidings if `TIDINGS_URL` is set."""
