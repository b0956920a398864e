"""The fixture fails a test whose server logs a repair or an unexpected warning."""

import pytest
from live import only
from server_log import REPAIR


@only("sqlite")
def test_an_unexpected_warning_or_a_repair_fails_the_stop(app):
    app.start("[serve]\nlog = 'off'\nlog_format = 'json'")
    app.http.get("/v1/whoami", headers={"Origin": "https://other.example"})
    with pytest.raises(AssertionError, match="is not allowed on host"):
        app.stop()
    app.expected_warnings += ["is not allowed on host", "repaired"]
    app.stop()

    with (app.folder / "log").open("a") as log:
        print(f"00:00:00Z  WARN rows: {REPAIR}", file=log)
    with pytest.raises(AssertionError, match=REPAIR):
        app.stop()
    app.expected_warnings.append(REPAIR)
