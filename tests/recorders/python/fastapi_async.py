"""FastAPI with an `AsyncSession` and a `BaseHTTPMiddleware`. The argument is the driver."""

import json
import os
import sys
from typing import Annotated

import account
import uvicorn
from fastapi import BackgroundTasks, Depends, FastAPI, HTTPException, Request
from fastapi.responses import HTMLResponse, StreamingResponse
from fastapi.templating import Jinja2Templates
from jinja2 import DictLoader, Environment
from models import (
    PAGE,
    POOL,
    SET_SECRET,
    USE_TENANT,
    WITH_VALUES,
    Note,
    Team,
    count_view,
    database_url,
    refuse_writes,
    run_encoded,
    titles_of,
    try_draft,
    undo_to_savepoint,
    undo_writes,
    write_literals,
)
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from starlette.middleware.sessions import SessionMiddleware
from texts import FIRST_TEAM, LATE_WRITE, REPORT, own_statements, start_worker
from tidings.asgi import LiveMiddleware, record, script_tag

engine = create_async_engine(database_url(sys.argv[1]), **POOL)
templates = Jinja2Templates(env=Environment(loader=DictLoader({"page": PAGE}), autoescape=True))
templates.env.globals["tidings_script"] = script_tag
app = FastAPI()
app.add_middleware(SessionMiddleware, secret_key="scenarios")


@app.middleware("http")
async def pass_on(request, call_next):
    return await call_next(request)


app.add_middleware(LiveMiddleware, engine=engine)


async def open_session():
    async with AsyncSession(engine) as session:
        yield session


Database = Annotated[AsyncSession, Depends(open_session)]


async def read_team(session, team_id, *conditions):
    team = await session.get(Team, team_id)
    if team is None:
        raise HTTPException(404)
    titles = await session.scalars(titles_of(team_id, *conditions))
    return {"name": team.name, "titles": titles.all()}


@app.api_route("/teams/{team_id}", methods=["GET", "POST"])
async def team(team_id: int, session: Database):
    return await read_team(session, team_id)


@app.post("/search")
async def search(body: dict, session: Database):
    return await read_team(session, body["team"])


@app.get("/transaction/{team_id}")
async def transaction(team_id: int, session: Database):
    async with session.begin():
        return await read_team(session, team_id)


@app.api_route("/stream/{team_id}", methods=["GET", "POST"])
async def stream(team_id: int, session: Database):
    async def chunks():
        yield " "
        yield json.dumps(await read_team(session, team_id))

    return StreamingResponse(chunks())


@app.get("/error/{team_id}")
async def error(team_id: int, session: Database):
    await read_team(session, team_id)
    raise RuntimeError("on purpose")


@app.get("/caught/{team_id}")
async def caught(team_id: int, session: Database):
    return await session.run_sync(try_draft, team_id)


@app.get("/many/{team_id}")
async def many(team_id: int, session: Database):
    for note_id in range(1, 1101):
        await session.get(Note, note_id)
    return await read_team(session, team_id)


@app.get("/values/{team_id}")
async def values(team_id: int, session: Database):
    return await read_team(session, team_id, *WITH_VALUES)


@app.api_route("/write/{team_id}", methods=["GET", "POST", "PUT"])
async def write(team_id: int, session: Database):
    await session.execute(SET_SECRET)
    await session.commit()
    return await read_team(session, team_id)


@app.get("/late/{team_id}")
async def late(team_id: int, session: Database, tasks: BackgroundTasks) -> object:
    async def write_late() -> None:
        async with engine.begin() as connection:
            await connection.exec_driver_sql(LATE_WRITE)

    tasks.add_task(write_late)
    return await read_team(session, team_id)


@app.api_route("/own/{encoded}", methods=["GET", "POST"])
def own(encoded: str) -> None:
    for sql in own_statements(encoded):
        record(sql)


@app.get("/literal/{team_id}")
async def literal(team_id: int, session: Database):
    await session.run_sync(write_literals)
    return await read_team(session, team_id)


@app.api_route("/undone/{team_id}", methods=["GET", "POST"])
async def undone(team_id: int, session: Database):
    await session.run_sync(undo_writes)
    return await read_team(session, team_id)


@app.post("/refused/{team_id}")
async def refused(team_id: int, session: Database) -> object:
    await session.run_sync(refuse_writes)
    return await read_team(session, team_id)


@app.post("/partly/{team_id}")
async def partly(team_id: int, session: Database) -> object:
    await session.run_sync(undo_to_savepoint)
    return await read_team(session, team_id)


@app.get("/counted/{team_id}")
async def counted(team_id: int, session: Database):
    return await session.run_sync(count_view, team_id)


@app.get("/run/{encoded}")
async def run(encoded: str, session: Database, request: Request) -> object:
    async def respond() -> object:
        await session.run_sync(run_encoded, encoded, "caught" in request.query_params)
        return await read_team(session, FIRST_TEAM)

    async def chunks():
        yield " "
        yield json.dumps(await respond())

    return StreamingResponse(chunks()) if "stream" in request.query_params else await respond()


@app.get("/effect/worker")
async def effect(session: Database) -> object:
    start_worker()
    return await read_team(session, FIRST_TEAM)


@app.get("/report/{team_id}")
async def report(team_id: int, session: Database):
    return HTMLResponse(REPORT.format(**await read_team(session, team_id)))


@app.get("/tenant/{team_id}")
async def tenant(team_id: int, session: Database):
    await session.execute(USE_TENANT)
    return await read_team(session, team_id)


@app.get("/page/{team_id}")
async def page(team_id: int, session: Database, request: Request):
    response = templates.TemplateResponse(request, "page", await read_team(session, team_id))
    if "header" in request.query_params:
        response.headers[request.query_params["header"]] = request.query_params["value"]
    return response


@app.get("/fragment/{team_id}")
async def fragment(team_id: int, session: Database):
    team = await read_team(session, team_id)
    return HTMLResponse(team["name"], media_type="text/vnd.turbo-stream.html")


@app.api_route("/account/{action}", methods=["GET", "POST"])
async def account_route(action: str, request: Request, user: str = ""):
    return HTMLResponse(*account.respond(action, request, request.scope["session"], user))


uvicorn.run(app, host="127.0.0.1", port=int(os.environ["PORT"]), access_log=False)
