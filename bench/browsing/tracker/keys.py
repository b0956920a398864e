"""How the rows are numbered. User, project and tenant `n` belong together, and start at 1."""

from uuid import NAMESPACE_URL, UUID, uuid5

ISSUES_PER_PROJECT = 20
TENANTS = 100
# Its dashboard takes a hundred times as long as the others.
SLOW_PROJECT = 1


def first_issue(project: int) -> int:
    """Each page of the project shows this one."""
    return project * ISSUES_PER_PROJECT


def session_key(user: int) -> str:
    return tenant_uuid(user).hex


def tenant_uuid(tenant: int) -> UUID:
    return uuid5(NAMESPACE_URL, str(tenant))


def tenant_slug(tenant: int) -> str:
    return f"tenant-{tenant}"
