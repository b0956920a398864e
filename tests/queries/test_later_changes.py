"""`recording:later/ID`, for a page that has been signalled and does not refetch."""

from live import any_database, only
from recorder import Page, Socket
from test_recorded_statements import TEAM, Site, rename
from test_recording_modes import SESSIONS, is_notified, route, send_report


def decline(site, page, write):
    """Has `write` end the page's subscription, and returns its report."""
    site.app.sql(write)
    assert page.last_reason() == "changed"
    return send_report(site, "declined", page)


def counts(app):
    names = ['refetches_total{reason="changed"}', 'refetches_total{reason="expired"}']
    return [app.metric(f"recordings_{name}") for name in names]


@any_database
def test_each_subscription_gets_the_next_change(app):
    site = Site(app)
    page = site.open(site.statement(TEAM, 1))
    report = decline(site, page, rename(1))
    for _ in range(2):
        app.sql(rename(2))
        later = send_report(site, "later", page)
        app.sql(rename(4))
        site.settle()
        assert later.reasons() == []
        before = counts(app)
        app.sql(rename(1))
        assert later.reason() == "changed"
        assert counts(app) == before != [0, 0]
    assert report.reasons() == []


@only("sqlite")
def test_a_part_follows_its_statements_without_waiting_for_the_budget(app):
    site = Site(app)
    statements = [site.statement(TEAM, team, part=str(team)) for team in [1, 2]]
    recording_id = site.recorder.record(*statements, duration_ms=3_600_000)
    page = Page(app, f"{recording_id}/1")
    later = send_report(site, "later", page)
    other = Page(app, f"later/{recording_id}/2")
    assert other.reason() == "expired"
    site.reload("[recordings]\nrefetch_budget = 0.001")
    for _ in range(3):
        app.sql(rename(4))
        probe = send_report(site, "later", page)
        assert later.reasons() == []
        app.sql(rename(1))
        assert [later.reason(), probe.reason()] == ["changed", "changed"]
        later = send_report(site, "later", page)


@only("sqlite")
def test_a_write_that_may_be_a_refetchs_own_is_unsure(app):
    site = Site(app)
    page = site.open(site.statement(TEAM, 1), {"sql": "update tasks set title = null"})
    later = send_report(site, "later", page)
    app.sql(rename(1))
    assert later.reason() == "unsure"


@only("sqlite")
def test_the_mode_of_the_route_applies(app):
    site = Site(app)
    page = site.open(site.statement(TEAM, 1))
    site.reload("[recordings]\n" + route(site.route, 'mode = "notify"'))
    later = send_report(site, "later", page)
    app.sql(rename(1))
    assert is_notified(later)

    waiting = send_report(site, "later", page)
    site.reload("[recordings]\n" + route(site.route, 'mode = "off"'))
    pages = [waiting, send_report(site, "later", page)]
    app.sql(rename(1))
    site.settle()
    assert [(later.mode(), later.reasons()) for later in pages] == [("off", [])] * 2
    site.reload("[recordings]")
    assert [later.reason() for later in pages] == ["expired"] * 2


@only("sqlite")
def test_an_unknown_or_old_or_signed_out_recording_is_expired(app):
    site = Site(app, schema=f"{SESSIONS} insert into django_session values ('a', '', null);")
    session = site.open(site.statement("select * from django_session where session_key = ?", "a"))
    report = decline(site, session, "delete from django_session")
    old = site.recorder.view(TEAM, 1, max_age_s=1)
    assert old.last_reason() == "expired"

    before = counts(app)
    pages = [send_report(site, "later", page) for page in [session, old]]
    pages += [Page(app, f"later/{unknown}") for unknown in [site.recorder.post(), "unavailable"]]
    assert [later.reason() for later in pages] == ["expired"] * 4
    assert (counts(app), report.reasons()) == (before, [])


@only("sqlite")
def test_each_subscription_counts_as_a_recording(app):
    site = Site(app, "[limits.queries]\nrecordings = 2")
    page = site.recorder.view(TEAM, 1)
    later = send_report(site, "later", page)
    assert Socket(app).request("subscribe", scope=later.scope)["code"] == "subscription-limit"
