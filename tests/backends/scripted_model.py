"""An HTTP server whose streamed responses a test writes, event by event."""

import json
import select
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from queue import Queue
from threading import Event, Thread
from typing import Any

from waiting import PATIENCE_S

# Far more than an ordinary hold channel replays, with characters of one to four bytes.
TOKENS = [f"{number}é→🙂 " for number in range(400)]


def openai_chunk(text: str | None, finish_reason: str | None = None) -> str:
    choice = {"index": 0, "delta": {"content": text}, "finish_reason": finish_reason}
    chunk = {"id": "1", "object": "chat.completion.chunk", "created": 1, "model": "scripted"}
    return json.dumps(chunk | {"choices": [choice]}, ensure_ascii=False)


class Completion(BaseHTTPRequestHandler):
    """One request. Its thread only keeps the connection open, until the test ends the response."""

    protocol_version = "HTTP/1.1"
    server: Model

    def do_POST(self) -> None:
        self.body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.stream({})

    def stream(self, headers: dict[str, str]) -> None:
        self.respond(
            headers | {"Content-Type": "text/event-stream", "Transfer-Encoding": "chunked"}
        )
        self.ended = Event()
        self.server.completions.put(self)
        self.ended.wait()

    def respond(self, headers: dict[str, str]) -> None:
        self.send_response(200)
        for name, value in (headers | {"Connection": "close"}).items():
            self.send_header(name, value)
        self.end_headers()

    def send(self, events: list[dict[str, str]]) -> None:
        fields = (
            "".join(f"{name}: {value}\n" for name, value in event.items()) for event in events
        )
        if data := "".join(f"{lines}\n" for lines in fields).encode():
            self.wfile.write(b"%x\r\n%s\r\n" % (len(data), data))

    def send_tokens(self, tokens: list[str]) -> None:
        self.send([{"data": openai_chunk(token)} for token in tokens])

    def send_finish(self) -> None:
        events = f"data: {openai_chunk(None, 'stop')}\n\ndata: [DONE]\n\n".encode()
        # One write, because a client may disconnect as soon as it has the first event.
        self.wfile.write(b"%x\r\n%s\r\n0\r\n\r\n" % (len(events), events))
        self.ended.set()

    def close(self) -> None:
        self.wfile.write(b"0\r\n\r\n")
        self.ended.set()

    def fail(self) -> None:
        """Closes the connection in the middle of the body."""
        self.ended.set()

    def is_cancelled(self) -> bool:
        """The request has been read, so the socket becomes readable only when the client leaves."""
        return bool(select.select([self.connection], [], [], 0)[0])

    def log_message(self, *_: Any) -> None:
        pass


class Model(ThreadingHTTPServer):
    def __init__(self, handler: type[Completion]) -> None:
        super().__init__(("127.0.0.1", 0), handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.environment = {
            "OPENAI_BASE_URL": self.url,
            "OPENAI_API_KEY": "dummy",
            "OPENAI_MODEL": "scripted",
        }
        self.completions: Queue[Completion] = Queue()

    def next_completion(self) -> Completion:
        return self.completions.get(timeout=PATIENCE_S)


@contextmanager
def serving(handler: type[Completion] = Completion) -> Iterator[Model]:
    with Model(handler) as model:
        Thread(target=model.serve_forever).start()
        try:
            yield model
        finally:
            model.shutdown()
