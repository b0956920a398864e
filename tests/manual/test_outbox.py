"""The worker of `docs/guide/outbox.md` beside a second one."""

import re
import sqlite3
import sys
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import httpx
from ports import free_port
from standardwebhooks import Webhook
from terminal import Terminal
from waiting import PATIENCE_S, wait_for

GUIDE = Path(__file__).resolve().parents[2] / "docs/guide/outbox.md"
SECRET = "whsec_" + "A" * 32
# Takes the second row after the worker has read its batch, as another worker would.
OTHER_WORKER = """create trigger other_worker after delete on outbox when old.id = 1
    begin delete from outbox where id = 2; end;"""


def test_a_row_that_another_worker_has_taken_is_not_handled_again(tmp_path: Path) -> None:
    files = dict(re.findall(r"(?s)<!-- test: file (\S+) -->\n```\w+\n(.*?)```", GUIDE.read_text()))
    with closing(sqlite3.connect(tmp_path / "shop.db")) as db:
        orders = "insert into orders values (1, 'new'), (2, 'new'), (3, 'new');"
        db.executescript(files["schema.sql"] + orders + OTHER_WORKER)
    port = free_port()
    env = {"HOME": str(tmp_path), "PWD": str(tmp_path), "TIDINGS_WEBHOOKS_OUTBOX_SECRET": SECRET}
    worker = Terminal([sys.executable, "-c", files["worker.py"].replace("8000", str(port))], env)
    try:
        wait_for(lambda: "Listening" in worker.text(), worker.text)
        now = datetime.now(UTC)
        headers = {
            "webhook-id": "1",
            "webhook-timestamp": str(int(now.timestamp())),
            "webhook-signature": Webhook(SECRET).sign("1", now, "{}"),
        }
        url = f"http://127.0.0.1:{port}"
        httpx.post(url, content="{}", headers=headers, timeout=PATIENCE_S).raise_for_status()
    finally:
        worker.stop()
    assert re.findall(r"Order (\d)", worker.text()) == ["1", "3"]
