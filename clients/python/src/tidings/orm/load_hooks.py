"""Refuses a model whose own code can change an instance, which the page's rows bypass."""

from ..errors import UnsupportedQuery


def load_hook_refusal(model: type, hook: str, alternative: str) -> UnsupportedQuery:
    """`alternative` shows how to select fields in place of instances."""
    return UnsupportedQuery(
        f"the page would receive the stored values of {model.__name__}, even one that {hook} "
        f"changes or hides; select the page's fields with {alternative} or, if that code hides "
        "nothing, pass `allow_load_hooks=True`"
    )
