"""FastAPI streams a model's answer. The guide to streaming answers quotes this file."""

import json
from collections.abc import AsyncIterator
from typing import Annotated
from uuid import UUID

from fastapi import Body, Depends, FastAPI, Header, Response
from fastapi.responses import StreamingResponse
from openai import AsyncOpenAI
from tidings import AsyncClient

app = FastAPI()
model = AsyncOpenAI()
tidings = AsyncClient()


def current_user(user: Annotated[int, Header()]) -> int:
    """Stands for an application's login."""
    return user


async def events(question: str) -> AsyncIterator[str]:
    messages = [{"role": "user", "content": question}]
    chunks = await model.chat.completions.create(model="scripted", messages=messages, stream=True)
    async with chunks:
        async for chunk in chunks:
            yield f"data: {json.dumps(chunk.choices[0].delta.content or '')}\n\n"
    yield "event: done\ndata: end\n\n"


def stream_name(key: UUID, user_id: Annotated[int, Depends(current_user)]) -> str:
    return f"answer-{user_id}-{key}"


StreamName = Annotated[str, Depends(stream_name)]


@app.post("/answers/{key}")
async def ask(name: StreamName, question: Annotated[str, Body(embed=True)]) -> Response:
    headers = {"Tidings-Resumable": name, "Tidings-Final-Event": "done"}
    return StreamingResponse(events(question), media_type="text/event-stream", headers=headers)


@app.get("/answers/{key}")
async def resume(name: StreamName) -> Response:
    return Response(headers={"M0-Hold": "finite", "M0-Channel": name})


@app.delete("/answers/{key}", status_code=204)
async def stop(name: StreamName) -> None:
    await tidings.close_stream(name, "stopped", event="done")
