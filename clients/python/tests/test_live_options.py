"""How the options of `live()` are sent."""

from uuid import UUID

import pytest
from tidings.live import request_body


def test_a_tenant_is_sent_as_text_and_only_if_there_is_one():
    for tenant in [7, "acme", UUID(int=1)]:
        assert request_body("select 1", [], {"user": 1, "tenant": tenant})["tenant"] == str(tenant)
    assert "tenant" not in request_body("select 1", [], {"user": 1, "tenant": None})
    with pytest.raises(TypeError, match="`tenant` must be an ID"):
        request_body("select 1", [], {"user": 1, "tenant": object()})


def test_a_name_is_sent_only_if_there_is_one():
    assert request_body("select 1", [], {"user": 1, "name": "board"})["name"] == "board"
    assert "name" not in request_body("select 1", [], {"user": 1, "name": None})
    assert "name" not in request_body("select 1", [], {"user": 1})
