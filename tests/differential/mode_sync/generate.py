"""Turns a seed into a history: a schema, serial operations, and sometimes concurrent ones after them."""

import os
import re

from . import database, dml, tables
from .databases import spread_over_databases
from .model import Generator

# The share of histories that have each feature
FEATURES = {
    "arbitrary_values": 0.4, "compression": 0.5, "concurrency": 0.4, "concurrent_indexes": 0.5, "contrib": 0.6,
    "derived_tables": 0.4, "event_triggers": 0.2, "extensions": 0.25, "foreign_keys": 0.4, "generated_columns": 0.5,
    "hidden_writes": 0.15, "large": 0.08, "large_objects": 0.2, "long_values": 0.6, "looping_triggers": 0.04,
    "maintenance": 0.6, "many_rows": 0.4, "many_tables": 0.15, "outages": 0.35, "partitions": 0.5, "prepared": 0.3,
    "privileges": 0.4, "replica_triggers": 0.6, "row_security": 0.4, "sequences": 0.4, "settings": 0.8,
    "stored_settings": 0.25, "strict": 0.4, "triggers": 0.6, "user_types": 0.6, "databases": 0.6,
    "database_kills": 0.6,
}
SLOW_FEATURES = ("large", "looping_triggers", "database_kills")

OPERATIONS = dml.OPERATIONS + tables.OPERATIONS + database.OPERATIONS

# The role keeper owns the tables, and clerk only uses them.
PREAMBLE = [
    "BEGIN", "CREATE ROLE keeper", "CREATE ROLE clerk", "CREATE SCHEMA app", "CREATE SCHEMA ext", "CREATE SCHEMA lib",
    "GRANT ALL ON SCHEMA app, ext, lib TO PUBLIC",
    "ALTER DEFAULT PRIVILEGES FOR ROLE keeper GRANT ALL ON TABLES TO clerk",
    "ALTER DEFAULT PRIVILEGES FOR ROLE keeper GRANT ALL ON SEQUENCES TO clerk", "COMMIT",
]


def operate(g, count, operations, outage=False):
    down, up = sorted(g.sample(range(count), 2)) if outage else (None, None)
    for i in range(count):
        if i == down:
            g.add(g.one_of("stop", "kill"))
        g.weighted(operations)(g)
        if i == up:
            g.add("start")


def phase_with_node_away(g, how):
    """One node misses many concurrent index changes, each with transactions prepared across it."""
    actions = {"down": "stop", "paused": "pause"}
    if how not in actions:
        raise SystemExit(f'unknown value "{how}" in MTM_TEST_AWAY: use down or paused')
    g.features.add("concurrent_indexes")
    first = len(g.steps)
    g.add(actions[how])
    operate(g, 40, OPERATIONS + [(40, None, tables.create_index), (15, None, tables.drop_index), (10, None, tables.maintain)])
    g.add("start")
    for step in g.steps[first:]:
        if any(re.search(r"(INDEX|TABLE) CONCURRENTLY", line) for line in step.sql):
            step.options["prepared"] = "across"


def concurrent_phase(g):
    """Three clients write, mostly to one table, while two others do anything."""
    g.add("compare")
    g.concurrent_from, g.hot_table = len(g.steps), g.choice(g.tables)
    for g.client in (1, 2, 3):
        operate(g, 10, dml.OPERATIONS, outage=g.client == 1 and g.has("outages") and g.chance(0.5))
    for g.client in (4, 5):
        operate(g, 10, OPERATIONS + [(20, "concurrent_indexes", tables.create_index)])
    g.concurrent_from = g.client = g.hot_table = None


def generate(seed, without):
    g = Generator(seed, {name: 0 if name in without else share for name, share in FEATURES.items()})
    g.add("sql", PREAMBLE)
    for _ in range(g.randint(2, 3)):
        tables.create_table(g)
    tables.skew(g)
    operate(g, 7, tables.DEFINITIONS)
    if how := os.environ.get("MTM_TEST_AWAY"):
        phase_with_node_away(g, how)
    operate(g, 25 if g.has("concurrency") else 60, OPERATIONS + [(1, None, tables.create_table)], g.has("outages"))
    if g.has("concurrency"):
        concurrent_phase(g)
    return spread_over_databases(g.steps, seed, g.has("database_kills")) if g.has("databases") else g.steps
