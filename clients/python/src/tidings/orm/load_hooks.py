"""Reports a model whose own code can change an instance, which the page's rows bypass."""

import logging
from functools import cache


@cache
def warn_of_load_hook(model: type, hook: str) -> None:
    """Only warns, because most such code keeps the values, as when it tracks changes."""
    logging.getLogger("tidings").warning(
        "the page receives the stored values of %s, even one that %s would change or hide; "
        "select the page's fields by name",
        model.__name__,
        hook,
    )
