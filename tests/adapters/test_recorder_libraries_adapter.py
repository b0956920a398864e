"""Django's recorder with django-cachalot, each kind of session, and Django's test runner."""

import pytest
from test_recorder_adapter import RECORD, REFETCH, VARIANTS, markers, page_id, running_site


def test_the_queries_that_cachalot_answers_are_recorded(tmp_path):
    with running_site(tmp_path, None, *VARIANTS["sqlite-asgi"], apps=["cachalot"]) as site:
        miss = site.record("/page")
        # Until cachalot learns of a write, as just after its commit, the cache has the old rows.
        site.app.sql("update note set title = 'coffee'")
        assert site.get("/page").text.endswith("tea")
        hit = site.record("/page")
        assert (markers(hit), hit["statements"]) == (["page"], miss["statements"])
        assert not hit.keys() & {"cache_hits", "max_age_s", "warnings"}
        site.mock.overrides = {"bypass_cache": False}
        assert site.record("/page", REFETCH)["cache_hits"] == 1
        site.mock.overrides = {"bypass_cache": True}
        assert site.get("/page", REFETCH).text.endswith("coffee")


@pytest.mark.parametrize("engine", ["db", "signed_cookies"])
def test_a_refetch_saves_changes_but_neither_ends_nor_revives_a_login(tmp_path, engine):
    settings = {"SESSION_ENGINE": f"django.contrib.sessions.backends.{engine}"}
    with running_site(tmp_path, None, *VARIANTS["sqlite-asgi"], settings=settings) as site:
        site.get("/login/ann")
        assert "Set-Cookie" not in site.get("/account/plain", REFETCH).headers
        assert site.get("/count_visit", REFETCH, cycle=1).text.endswith(">1")
        assert site.get("/count_async", REFETCH).text == "2"
        assert site.get("/count_visit").text.endswith(">3")
        assert page_id(site.get("/account/plain"))

        # The response to the tab that changed the password would have a newer cookie.
        site.app.sql("update auth_user set password = 'changed'")
        refused = site.get("/account/plain", REFETCH)
        assert refused.is_redirect
        assert "Set-Cookie" not in refused.headers

        dead = REFETCH | {"Cookie": f"sessionid={'a' * 32}"}
        assert "Set-Cookie" not in site.get("/count_visit", dead, cycle=1).headers
        site.mock.overrides = {"allow_writes": [["*", "auth_user", "*"]]}
        site.get("/login/bob", dead)
        assert page_id(site.get("/account/plain"))


def test_the_tests_of_an_application_do_not_call_the_default_server(tmp_path):
    with running_site(tmp_path, None, *VARIANTS["sqlite-wsgi"], is_under_test=True) as site:
        assert page_id(site.get("/page")) == "unavailable"
        assert site.mock.starts == []
        assert markers(site.record("/page", RECORD)) == ["page"]
