"""`{% tidings_script %}`, which needs no request in the template's context."""

from django.template import Library

from ..script import script_tag

register = Library()
register.simple_tag(script_tag, name="tidings_script")
