"""A subscriber of one channel topic."""

from live import Client, bearer


class Member(Client):
    """One WebSocket. `events` and `records` have everything that it has received."""

    def __init__(self, app, topic, **claims):
        self.scope = f"channel:{topic}"
        self.events = []
        self.records = set()
        self.gaps = 0
        super().__init__(app, **claims)

    def join(self):
        """Subscribes from its cursor, and returns `ack` or the error's code."""
        self.subscribe(self.scope)
        return self.next("ack", "error").get("code", "ack")

    def apply(self, frame):
        super().apply(frame)
        if frame["t"] == "events":
            self.events += [event["data"] for event in frame["events"]]
        elif frame["t"] == "records":
            self.records |= {entry["row"]["id"] for entry in frame["adopt"]}
        elif frame["t"] == "gap":
            self.gaps += 1


def emit(app, topic, data, **claims):
    """Publishes the event `note`, and returns the HTTP status."""
    body = {"event": "note", "data": data}
    return app.http.post(f"/v1/channels/{topic}", json=body, headers=bearer(claims)).status_code
