"""The data types of generated columns, their values, and the objects that generated statements refer to."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Type:
    name: str
    make: str               # a value computed from the integer expression "@k"
    edges: tuple = ()       # literals that are easily mangled
    methods: tuple = ("btree", "hash")
    long: str = None        # a value that contains the text expression "@s"
    distinct: bool = True   # different integers give different values

    def value(self, key):
        return f"({self.make.replace('@k', f'({key})')})::{self.name}"


BUILT_IN = [
    Type("bigint", "@k * 7", ("-9223372036854775808", "0"), ("btree", "hash", "brin")),
    Type("numeric", "@k / 7.0", ("NaN", "-Infinity", "1.0", "1.00", "1e-300")),
    Type("float8", "@k / 7.0", ("-0", "0", "NaN", "5e-324", "1.7976931348623157e308")),
    Type("real", "@k / 3.0", ("-0", "Infinity", "1e-45")),
    Type("money", "@k / 4.0", ("-92233720368547758.08",), ("btree",)),
    Type("text", "'v' || @k", ("", " ", "NULL", "ß€😀", "it''s \"so\""), ("btree", "hash", "spgist"), "@s"),
    Type("text", "md5(@k::text)", long="@s"),
    Type("char(12)", "@k", ("", "a ")),
    Type("bytea", "int8send(@k)", ("",), long="convert_to(@s, 'UTF8')"),
    Type("varbit", "@k::bit(35)", ("", "0"), ("btree",)),
    Type("uuid", "md5(@k::text)"),
    Type("date", "date '2001-02-03' + @k::int", ("infinity", "0044-03-15 BC", "01/02/03")),
    Type("timestamptz", "'2026-01-05 12:00:00.' || @k || '1 IST'", ("-infinity", "1883-11-18 12:00", "04/05/06 EST")),
    Type("timestamptz", "to_timestamp(@k * 3601.5)", ("2026-01-05 12:00 EST",)),
    Type("interval", "'-1 2:03:04.' || @k || '1'", ("1 day", "24 hours", "-1 year +2 days -3 s")),
    Type("inet", "inet '10.0.0.0' + @k", ("::ffff:1.2.3.4/100",), ("btree", "hash", "spgist")),
    Type("json", "json_build_object('k', @k)", ('{"a":1,  "a":2}', "null"), (), "to_json(@s)"),
    Type("jsonb", "jsonb_build_object('k', @k)", ("1.0", "1.00", "[]"), ("btree", "hash", "gin"), "to_jsonb(@s)"),
    Type("xml", "xmlelement(name a, int8send(@k))", ("text <b/>", '<?xml version="1.0"?><a/>'), ()),
    Type("point", "point(@k / 7.0, 1)", ("(-0,1e-300)",), ("gist", "spgist")),
    Type("tsvector", "to_tsvector('the running dogs ' || @k)", ("", "a:1A"), ("btree", "gin", "gist")),
    Type("tsquery", "'a & (b & c' || @k || ')'", ("", "!a <2> b:*"), ("btree",)),
    Type("text[]", "'{NULL,' || @k || '}'", ("{}", "[-1:0]={a,b}", "{{a},{b}}"), ("btree", "hash", "gin"), "ARRAY[@s]"),
    Type("numrange", "numrange(@k, @k + 0.5)", ("empty", "(,)"), ("btree", "hash", "gist")),
    Type("int8multirange", "int8range(@k, @k + 1)", ("{}",), ("btree", "hash", "gist")),
    Type("regclass", "(ARRAY['app.audit', 'pg_class', 'app.tally'])[@k % 3 + 1]", distinct=False),
]

MOOD = "(ARRAY['sad', 'ok', 'glad', 'so so'])[@k % 4 + 1]"
USER_DEFINED = [
    Type("lib.mood", MOOD, distinct=False),
    Type("lib.mood[]", f"ARRAY[{MOOD}, NULL]", ("{}",), distinct=False),
    Type("lib.temper", MOOD, methods=("hash",), distinct=False),
    Type("lib.pair", f"ROW(@k / 7.0, {MOOD}, 'x')", ("(,,)", '(-0,ok,"")'), long="ROW(0, 'ok', @s)"),
    Type("lib.positive", "@k + 1", ("1.50",)),
    Type("lib.positive[]", "ARRAY[@k + 1]", ("{}",)),
    Type("lib.label", "'L' || @k", ("",), long="@s"),
    Type("lib.caseless_text", "'Ab' || @k", ("straße", "STRASSE", "a", "A"), long="@s"),
    Type("lib.span", "lib.span(@k / 7.0, (@k + 0.5) / 7.0)", ("empty",), ("btree", "hash", "gist")),
]

CONTRIB = [
    Type("ext.citext", "'Key' || @k", ("a", "A"), long="@s"),
    Type("ext.citext[]", "ARRAY['Key' || @k]", ("{a,NULL}",), long="ARRAY[@s]"),
    Type("ext.hstore", "'k=>' || @k", ("", 'a=>NULL,""=>""'), ("btree", "hash", "gin", "gist"), "ext.hstore('k', @s)"),
    Type("ext.ltree", "'top.n' || @k", ("",), ("btree", "gist")),
    Type("ext.cube", "ext.cube(@k / 7.0::float8, @k::float8)", ("(1),(1)", "(-0,1e-300)"), ("btree", "gist")),
    Type("ext.seg", "(@k / 7.0)::real::text", ("~5", "1.50 .. 2.5", "5(+-)0.3"), ("btree", "gist")),
    Type("ext.seg[]", "ARRAY[(@k / 7.0)::real::text]", methods=("btree",)),
    Type("ext.ean13", "'40' || lpad(@k::text, 10, '0') || '?'", ("4000000000001!",)),
]


def function(signature, returns, body, attributes=""):
    return f"CREATE FUNCTION {signature} RETURNS {returns} LANGUAGE plpgsql {attributes} AS $$BEGIN {body}; END$$"


# The statements that create an object.  They are added to a history before the first step that mentions it.
OBJECTS = {
    **{f"ext.{name}": [f"CREATE EXTENSION {name} SCHEMA ext"]
       for name in ("citext", "hstore", "ltree", "cube", "seg", "unaccent", "autoinc")},
    "ext.ean13": ["CREATE EXTENSION isn SCHEMA ext"],
    "lib.mood": ["CREATE TYPE lib.mood AS ENUM ('sad', 'ok', 'glad', 'so so')"],
    "lib.temper": ["CREATE DOMAIN lib.temper AS lib.mood"],
    "lib.pair": ["CREATE TYPE lib.pair AS (x float8, m lib.mood, t text)"],
    "lib.positive": ["CREATE DOMAIN lib.positive AS numeric CHECK (VALUE > 0)"],
    "lib.label": ["CREATE DOMAIN lib.label AS text CHECK (lib.by_path(VALUE) <> 'bad')"],
    "lib.caseless": ["CREATE COLLATION lib.caseless (provider = icu, locale = 'und-u-ks-level1', deterministic = off)"],
    "lib.caseless_text": ["CREATE DOMAIN lib.caseless_text AS text COLLATE lib.caseless"],
    "lib.span": ["CREATE TYPE lib.span AS RANGE (subtype = float8)"],
    "lib.counter": ["CREATE SEQUENCE lib.counter", "GRANT ALL ON lib.counter TO PUBLIC"],
    "lib.noise": [function("lib.noise(size int, seed bigint)", "text",
                           "RETURN (SELECT left(string_agg(md5(seed || ':' || i), ''), size) "
                           "FROM generate_series(0, size / 32) i)", "IMMUTABLE")],
    "lib.by_path": [function("lib.fold(t text)", "text", "RETURN lower(t)", "IMMUTABLE"),
                    function("lib.by_path(t text)", "text", "RETURN fold(t)", "IMMUTABLE")],
    "lib.by_setting": [function("lib.by_setting(t text)", "text",
                                "RETURN t || left(current_setting('app.tenant')::int::text, 0)", "IMMUTABLE")],
    "lib.by_extension": [function("lib.by_extension(t text)", "text", "RETURN ext.unaccent(t)", "IMMUTABLE")],
    "lib.restricted": [function("lib.restricted(t text)", "text", "RETURN upper(t)", "IMMUTABLE")],
    "lib.port": [function("lib.port()", "text", "RETURN current_setting('port')", "IMMUTABLE")],
    "app.audit": ["CREATE TABLE app.audit (what text, id bigint)", "GRANT ALL ON app.audit TO PUBLIC"],
    "app.tally": ["CREATE TABLE app.tally AS SELECT 0 AS total", "GRANT ALL ON app.tally TO PUBLIC"],
    "app.receipt": ["CREATE TABLE app.receipt (number int PRIMARY KEY)", "GRANT ALL ON app.receipt TO PUBLIC"],
}
