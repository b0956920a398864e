"""The console's view of live pages, in Chromium."""

import json

import chromium
from live import only
from test_recording_console import NOT_FOLLOWED, USER, Console
from waiting import wait_for


@only("sqlite")
def test_the_page_leads_from_the_overview_to_the_fix_and_shows_names_as_text(app):
    app.expected_warnings.append(NOT_FOLLOWED)
    console = Console(app, 'tables = ["tasks", "users"]')
    pages = [console.follow(console.recorder.statement(USER, 1))]
    console.refetch("/profile", "name = 'bo'", is_shown=False)
    for _ in range(4):
        pages.append(console.visit())
        assert pages[-1].reason() == "unsure"
    name = "/<b id=markup>tickets</b>"
    pages.append(console.recorder.view('select id as "<i id=markup>" from hidden', name=name))

    with chromium.browser(app.folder) as devtools:
        tab = chromium.Tab(devtools, f"{app.url}/console/pages")

        def expect(*texts):
            wait_for(lambda: all(text in tab.text() for text in texts), tab.text)
            assert tab.evaluate("document.querySelector('#markup')") is None

        def run(script):
            tab.navigate("Runtime.evaluate", expression=script)

        def click(text):
            run(f"[...document.links].find((link) => link.text === {json.dumps(text)}).click()")

        expect("Sign in to the console")
        token = console.headers["Authorization"].removeprefix("Bearer ")
        run(f"sessionStorage.token = {json.dumps(token)}; location.reload()")
        expect("/me", name, "Not fully followed")
        expect('ignore = ["users.name in /profile"]', "Changed nothing", "100%")
        click(name)
        expect(name, "Not followed", "<i id=markup>")
        click("Overview")
        expect("/me: Does not come to rest", f"{name}: Not fully followed")
        click("See the cause and the fix")
        expect('ignore = ["users.visits"]', "A write to a table that the route itself writes")
