"""The session keys that a refetch must keep, and the mode of a page whose refetch rotates one."""

from live import App, only
from recorder import Page, Recorder
from waiting import wait_for

CONFIG = "[recordings]\nrefetch_budget = 1000\n"


def start_refetch(recorder: Recorder, replaces: str | None) -> tuple[str, list[str] | None]:
    body = {"refetch": True, "replaces": replaces}
    response = recorder.app.http.post("/v1/recordings", json=body, headers=recorder.headers)
    started = response.raise_for_status().json()
    return started["id"], started.get("keep_session_keys")


@only("sqlite")
def test_a_refetch_keeps_the_unlisted_keys_that_its_page_has_added(app: App) -> None:
    allowed = '["$session.filter", "$session.step in /wizard/*"]'
    recorder = Recorder.start(app, f"{CONFIG}allow_writes = {allowed}")
    for name, added, kept in [
        ("/tiles", ["filter", "step", "token"], ["step", "token"]),
        ("/wizard/1", ["filter", "step", "token"], ["token"]),
        ("/tiles", ["filter"], None),
        ("/tiles", [], None),
    ]:
        view = recorder.record(name=name, session_additions=added)
        assert start_refetch(recorder, view)[1] == kept, (name, added)
    # A reload names no recording.
    assert start_refetch(recorder, None)[1] is None


@only("sqlite")
def test_a_refetch_that_may_write_anything_keeps_no_key(app: App) -> None:
    recorder = Recorder.start(app, f'{CONFIG}allow_writes = ["*"]')
    view = recorder.record(name="/tiles", session_additions=["token"])
    assert start_refetch(recorder, view)[1] is None


@only("sqlite")
def test_a_page_becomes_notify_once_its_refetch_has_replaced_a_kept_key(app: App) -> None:
    recorder = Recorder.start(app, CONFIG)
    views = [recorder.record(name="/tiles", session_additions=["token"]) for _view in range(3)]
    pages = [Page(app, view) for view in views]
    assert [page.mode() for page in pages] == ["live"] * 3
    for view, replaced in zip(views, [[], ["other"], ["token"]], strict=True):
        refetch, _kept = start_refetch(recorder, view)
        recorder.put(refetch, name="/tiles", refetch=True, session_writes=replaced)
    wait_for(lambda: pages[2].mode() == "notify")
    assert [page.mode() for page in pages[:2]] == ["live"] * 2
    assert Page(app, f"failed/{views[2]}").mode() == "notify"
