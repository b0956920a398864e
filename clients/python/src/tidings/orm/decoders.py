"""Builds the decoders with which a page prints a column as Python would.

Each is a list of steps in the format of docs/protocol/live-mapping.md. Patterns are JavaScript's.
"""

from ..errors import UnsupportedQuery
from ..transport import Json

Decoder = list[object]

FLOAT_TYPES = ("float4", "float8")
_UNCHANGED_TYPES = {
    *("bool", "int2", "int4", "date", "json", "jsonb", "uuid", *FLOAT_TYPES),
    *("text", "varchar", "bpchar", "name", "citext", "inet", "cidr", "macaddr", "tsvector"),
}


def replace(pattern: str, text: str = "") -> Decoder:
    """Replaces the first match."""
    return [{"replace": [pattern, text]}]


# Prints a float's binary value exactly, unless it is below 1e-14.
ALL_DIGITS: Decoder = [{"fixed": 100}]
TRUNCATE: Decoder = [*ALL_DIGITS, *replace(r"^-0\..*|\.\d*$"), "number"]
HYPHENATE_UUID = replace(r"^(\w{8})(\w{4})(\w{4})(\w{4})", "$1-$2-$3-$4-")


def round_half_even(places: int) -> Decoder:
    """Rounds a string of digits to a `Decimal`. JavaScript alone would round a tie up.

    With two places, the tie 0.125 is cut to 0.12, and the tie 0.135 becomes 0.136 and then 0.14.
    """

    def tie(last_digit: str) -> str:
        kept = rf"\.\d{{{places - 1}}}{last_digit}" if places else rf"{last_digit}\."
        return f"({kept})50*$"

    ties = [*replace(tie("[02468]"), "$1"), *replace(tie("[13579]"), "$016")]
    return [*ties, {"fixed": places}, "decimal"]


def iso_time(digits: int) -> Decoder:
    """Prints a time or a timestamp with a fraction of this length, or without one if it is 0."""
    fraction = rf"\.0{{6,}}|(\.\d{{{digits}}})\d*"
    return [*replace(" ", "T"), *replace(r"\.\d+", "$&00000"), *replace(fraction, "$1")]


def elementwise(decoder: Decoder, column: Json) -> Decoder:
    """Applies a decoder to a column, or to its elements if it is an array."""
    return [{"leaves": decoder}] if decoder and column["type"] == "array" else decoder


def postgres_value(column: Json, digits: int, utc: str) -> Decoder:
    """Prints what a Postgres driver returns for a column, or for the elements of an array.

    Times have a fraction of `digits`, and aware timestamps end with `utc`.
    """
    match column["db_type"]:
        case "int8":
            return ["number"]
        case "numeric":
            return ["decimal"]
        case "time" | "timestamp":
            return [*iso_time(digits), *replace("Z$")]
        case "timestamptz":
            return [*iso_time(digits), *replace("Z$", utc)]
        case name if name in _UNCHANGED_TYPES or column["type"] == "enum":
            return []
    raise unsupported_type(column["db_type"])


def sqlite_value(column: Json) -> Decoder:
    """Prints what `sqlite3` returns for a column that the ORM does not convert."""
    if column["type"] == "json":
        raise UnsupportedQuery("it is JSON, but the ORM reads it as text; give it a JSON type")
    return ["number"] if column["type"] in ("bool", "float", "int") else []


def unsupported_type(name: str) -> UnsupportedQuery:
    """The error for a type that no decoder prints."""
    return UnsupportedQuery(
        f"the page cannot convert the type {name}; cast it to text or a number, or leave it out"
    )
