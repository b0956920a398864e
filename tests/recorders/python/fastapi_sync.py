"""FastAPI with endpoints and dependencies in its thread pool. The argument is the driver."""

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
from sqlalchemy import create_engine
from sqlalchemy.orm import Session
from starlette.middleware.sessions import SessionMiddleware
from texts import FIRST_TEAM, LATE_WRITE, REPORT, own_statements, start_worker
from tidings import asgi
from tidings.asgi import LiveMiddleware, script_tag

engine = create_engine(database_url(sys.argv[1]), **POOL)
templates = Jinja2Templates(env=Environment(loader=DictLoader({"page": PAGE}), autoescape=True))
app = FastAPI()
app.add_middleware(SessionMiddleware, secret_key="scenarios")
app.add_middleware(LiveMiddleware, engine=engine)
templates.env.globals["tidings_script"] = script_tag


def open_session():
    with Session(engine) as session:
        yield session


Database = Annotated[Session, Depends(open_session)]


def read_team(session, team_id, *conditions):
    team = session.get(Team, team_id)
    if team is None:
        raise HTTPException(404)
    titles = session.scalars(titles_of(team_id, *conditions))
    return {"name": team.name, "titles": titles.all()}


@app.api_route("/teams/{team_id}", methods=["GET", "POST"])
def team(team_id: int, session: Database):
    return read_team(session, team_id)


@app.post("/search")
def search(body: dict, session: Database):
    return read_team(session, body["team"])


@app.get("/transaction/{team_id}")
def transaction(team_id: int, session: Database):
    with session.begin():
        return read_team(session, team_id)


@app.api_route("/stream/{team_id}", methods=["GET", "POST"])
def stream(team_id: int, session: Database):
    def chunks():
        yield " "
        yield json.dumps(read_team(session, team_id))

    return StreamingResponse(chunks())


@app.get("/error/{team_id}")
def error(team_id: int, session: Database):
    read_team(session, team_id)
    raise RuntimeError("on purpose")


@app.get("/caught/{team_id}")
def caught(team_id: int, session: Database):
    return try_draft(session, team_id)


@app.get("/many/{team_id}")
def many(team_id: int, session: Database):
    for note_id in range(1, 1101):
        session.get(Note, note_id)
    return read_team(session, team_id)


@app.get("/values/{team_id}")
def values(team_id: int, session: Database):
    return read_team(session, team_id, *WITH_VALUES)


@app.api_route("/write/{team_id}", methods=["GET", "POST", "PUT"])
def write(team_id: int, session: Database):
    session.execute(SET_SECRET)
    session.commit()
    return read_team(session, team_id)


@app.get("/late/{team_id}")
def late(team_id: int, session: Database, tasks: BackgroundTasks) -> object:
    def write_late() -> None:
        with engine.begin() as connection:
            connection.exec_driver_sql(LATE_WRITE)

    tasks.add_task(write_late)
    return read_team(session, team_id)


@app.api_route("/own/{encoded}", methods=["GET", "POST"])
def own(encoded: str) -> None:
    for sql in own_statements(encoded):
        asgi.record(sql)


@app.get("/literal/{team_id}")
def literal(team_id: int, session: Database):
    write_literals(session)
    return read_team(session, team_id)


@app.api_route("/undone/{team_id}", methods=["GET", "POST"])
def undone(team_id: int, session: Database):
    undo_writes(session)
    return read_team(session, team_id)


@app.post("/refused/{team_id}")
def refused(team_id: int, session: Database) -> object:
    refuse_writes(session)
    return read_team(session, team_id)


@app.post("/partly/{team_id}")
def partly(team_id: int, session: Database) -> object:
    undo_to_savepoint(session)
    return read_team(session, team_id)


@app.get("/counted/{team_id}")
def counted(team_id: int, session: Database):
    return count_view(session, team_id)


@app.get("/run/{encoded}")
def run(encoded: str, session: Database, request: Request) -> object:
    def respond() -> object:
        run_encoded(session, encoded, "caught" in request.query_params)
        return read_team(session, FIRST_TEAM)

    def chunks():
        yield " "
        yield json.dumps(respond())

    return StreamingResponse(chunks()) if "stream" in request.query_params else respond()


@app.get("/effect/worker")
def effect(session: Database) -> object:
    start_worker()
    return read_team(session, FIRST_TEAM)


@app.get("/report/{team_id}")
def report(team_id: int, session: Database):
    return HTMLResponse(REPORT.format(**read_team(session, team_id)))


@app.get("/tenant/{team_id}")
def tenant(team_id: int, session: Database):
    session.execute(USE_TENANT)
    return read_team(session, team_id)


@app.get("/page/{team_id}")
def page(team_id: int, session: Database, request: Request):
    response = templates.TemplateResponse(request, "page", read_team(session, team_id))
    if "header" in request.query_params:
        response.headers[request.query_params["header"]] = request.query_params["value"]
    return response


@app.get("/fragment/{team_id}")
def fragment(team_id: int, session: Database):
    team = read_team(session, team_id)
    return HTMLResponse(team["name"], media_type="text/vnd.turbo-stream.html")


@app.api_route("/account/{action}", methods=["GET", "POST"])
def account_route(action: str, request: Request, user: str = ""):
    return HTMLResponse(*account.respond(action, request, request.scope["session"], user))


uvicorn.run(app, host="127.0.0.1", port=int(os.environ["PORT"]), access_log=False)
