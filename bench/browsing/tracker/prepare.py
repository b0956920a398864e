"""Creates the tables and their rows: `python -m tracker.prepare PROJECTS`."""

import sys
from datetime import timedelta

import django
from django.core.management import call_command
from django.db import connection
from django.utils import timezone

from .keys import ISSUES_PER_PROJECT, TENANTS, session_key, tenant_slug, tenant_uuid

# The ORM would take several times as long for these rows.
STATEMENTS = f"""
create table numbers (n integer primary key);
insert into numbers values {", ".join(f"({number})" for number in range(1000))};
insert into tracker_project (id, name) select id, concat('Project ', id) from auth_user;
insert into tracker_issue (id, project_id, assignee_id, title, is_done, priority)
    select p.id * {ISSUES_PER_PROJECT} + n, p.id, p.id, concat('Issue ', n), mod(n, 3) = 0,
        mod(n, 5)
    from tracker_project p cross join numbers where n < {ISSUES_PER_PROJECT} order by 1;
insert into tracker_comment (issue_id, author_id, body)
    select id, assignee_id, concat('Comment ', n, ' on ', title)
    from tracker_issue cross join numbers where n < 2 order by 1;
insert into tracker_label (issue_id, name) select id, concat('Label ', priority) from tracker_issue;
insert into tracker_notice (body) select concat('Notice ', n) from numbers where n < 5;
alter table tracker_note add foreign key (tenant_id) references tracker_tenant (id)
    on delete cascade
"""


def create_users(count: int) -> None:
    from django.contrib import auth
    from django.contrib.auth.models import User
    from django.contrib.sessions.backends.db import SessionStore
    from django.contrib.sessions.models import Session

    def session(user: User) -> Session:
        data = {
            auth.SESSION_KEY: str(user.pk),
            auth.BACKEND_SESSION_KEY: "django.contrib.auth.backends.ModelBackend",
            auth.HASH_SESSION_KEY: user.get_session_auth_hash(),
        }
        expiry = timezone.now() + timedelta(days=14)
        return Session(session_key(user.pk), SessionStore().encode(data), expiry)

    users = [User(pk=number, username=f"user{number}") for number in range(1, count + 1)]
    User.objects.bulk_create(users)
    Session.objects.bulk_create(map(session, users))


def create_notes() -> None:
    from .models import Note, Tenant

    tenants = range(1, TENANTS + 1)
    Tenant.objects.bulk_create(Tenant(tenant, f"Tenant {tenant}") for tenant in tenants)
    Note.objects.bulk_create(
        Note(None, tenant, tenant_uuid(tenant), tenant_slug(tenant), f"Note {number}")
        for tenant in tenants
        for number in range(10)
    )


def main(projects: int) -> None:
    django.setup()
    call_command("migrate", run_syncdb=True, verbosity=0)
    create_users(projects)
    create_notes()
    with connection.cursor() as cursor:
        for statement in STATEMENTS.split(";"):
            cursor.execute(statement)
        analyze = "analyze table" if connection.vendor == "mysql" else "vacuum analyze"
        cursor.execute(f"{analyze} {', '.join(connection.introspection.table_names())}")


if __name__ == "__main__":
    main(int(sys.argv[1]))
