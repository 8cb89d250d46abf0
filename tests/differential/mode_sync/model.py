"""The state of the generator: its random choices, the steps so far, and the schema that they should have produced.

The model only serves to make most statements valid.  If it is wrong, a statement fails on the stock server too.

Results must not depend on the physical order of rows.  Every table therefore has the columns "id", which selects
rows, and "n", which is the only one computed from its old value and is never part of a unique index.
"""

import itertools
import random
import re
from dataclasses import dataclass, field

from datatypes import BUILT_IN, CONTRIB, OBJECTS, USER_DEFINED, Type
from history import Step

# Lengths of values at which PostgreSQL or the product changes its method:
BYTE_LIMITS = [
    127,                # one-byte varlena header
    2000,               # LONG_VALUE_BYTES, and the TOAST threshold
    2704,               # largest B-tree entry
    8192,               # a page, FIRST_MEMORY_BYTES, MTM_COMPRESS_FROM_BYTES
    64 * 1024,          # FIRST_BUFFER_BYTES, KEPT_BYTES, a small multimaster.writeset_mem
    256 * 1024,         # WIRE_MAX_PAYLOAD, ALONE_BYTES
]
LARGE_BYTE_LIMITS = [
    1024 * 1024,        # BATCH_MAX_BYTES, MAX_IO_BYTES, WIRE_MAX_LOGGED
    4 * 1024 * 1024,    # the default multimaster.writeset_mem
    8 * 1024 * 1024,    # WIRE_MAX_FRAME
]
# The same for the number of rows in a statement:
ROW_LIMITS = [
    32,                 # FIRST_BLOCK_VALUES, WIRE_MAX_FENCE_KEYS
    64,                 # FIRST_JOURNAL_SIZE
    1000,               # KEPT_ROWS, HASH_MIN_ROWS
    1024,               # MAX_COARSE_ROWS, KEEP_JOURNAL_SIZE
]
LARGE_ROW_LIMITS = [
    32768,              # MAX_RELATION_KEYS, MAX_ROWS
    65536,              # MAX_KEYS, MAX_KEY_SHARE
]
# And for the number of tables in a transaction:
TABLE_LIMITS = [
    16,                 # BATCH_MANY_TABLES
    32,                 # FIRST_RELATIONS, KNOWN_RELATIONS
]

STRICT = ["SET multimaster.lock_waits = always", "SET multimaster.read_consistency = strong",
          "SET multimaster.serializable = cluster"]

SETTINGS = {
    "DateStyle": ["'SQL, DMY'", "'Postgres, YMD'", "German"],
    "IntervalStyle": ["sql_standard", "iso_8601", "postgres_verbose"],
    "TimeZone": ["'Asia/Kolkata'", "'Pacific/Chatham'", "-3.5"],
    "timezone_abbreviations": ["'India'", "'Australia'"],
    "extra_float_digits": ["-10", "0", "3"],
    "bytea_output": ["escape"],
    "xmlbinary": ["hex"],
    "array_nulls": ["off"],
    "standard_conforming_strings": ["off"],
    "quote_all_identifiers": ["on"],
    "transform_null_equals": ["on"],
    "check_function_bodies": ["off"],
    "search_path": ["app, lib", "app, pg_temp, lib, ext, pg_catalog"],
    "default_toast_compression": ["lz4"],
    "default_text_search_config": ["'pg_catalog.german'"],
    "default_transaction_isolation": ["'repeatable read'", "serializable"],
    "session_replication_role": ["replica", "local"],
    "synchronous_commit": ["off"],
    "work_mem": ["'64kB'"],
    "enable_seqscan": ["off"],
    "app.tenant": ["2", "3"],
    "multimaster.writeset_mem": ["'64kB'"],
    "multimaster.writeset_compression": ["off"],
    "multimaster.stream_inserts": ["off"],
    "multimaster.monotonic_sequences": ["on"],
    "multimaster.commit_wait": ["'all'"],
}

# These are drawn separately, so that a seed has the same statements with and without them.
LATER_FEATURES = ("strict", "databases", "database_kills")

# Expressions whose value depends on the node or the moment
ARBITRARY = ["random()", "gen_random_uuid()", "now()", "clock_timestamp()", "pg_backend_pid()", "txid_current()",
             "current_setting('port')", "current_setting('maintenance_work_mem')", "'app.audit'::regclass::oid",
             "nextval('lib.counter')", "lib.port()", "timestamptz 'now'"]


@dataclass(eq=False)
class Column:
    name: str
    type: Type
    pinned: bool = False    # something depends on its name and type
    in_key: bool = False
    unique: bool = False


@dataclass(eq=False)
class Table:
    name: str
    columns: list                                   # those that statements assign, other than id and n
    key: str = None
    pinned: bool = False                            # a foreign key refers to it
    partitions: dict = field(default_factory=dict)  # bounds by name
    arbitrary: list = field(default_factory=list)   # text columns named any_*
    indexes: list = field(default_factory=list)
    triggers: list = field(default_factory=list)
    ids: list = field(default_factory=list)         # the first and last id of each insert


class Generator(random.Random):
    def __init__(self, seed, features):
        super().__init__(seed)
        # Each history has only some features, types and settings, so that those meet often.
        self.features = {name for name, share in features.items() if name not in LATER_FEATURES and self.chance(share)}
        self.features |= {name for name in LATER_FEATURES if random.Random(f"{name} {seed}").random() < features[name]}
        self.types = self.sample(BUILT_IN, 4)
        self.types += self.sample(USER_DEFINED, 2) if self.has("user_types") else []
        self.types += self.sample(CONTRIB, 2) if self.has("contrib") else []
        self.setting_names = self.sample(list(SETTINGS), 8) if self.has("settings") else []
        self.steps = []
        self.tables = []
        self.created = set()
        self.numbers = itertools.count(1)
        self.next_id = 1
        self.concurrent_from = None     # the index of the first step of the concurrent phase being generated
        self.client = None
        self.hot_table = None

    def has(self, feature):
        return feature is None or feature in self.features

    def chance(self, probability):
        return self.random() < probability

    def maybe(self, text, probability=0.5):
        return text if self.chance(probability) else ""

    def one_of(self, *choices):
        return self.choice(choices)

    def some_of(self, choices, most):
        return self.sample(choices, min(len(choices), self.randint(1, most)))

    def weighted(self, choices):
        """Picks from (weight, feature, item) among the features of this history."""
        weights, _, items = zip(*(choice for choice in choices if self.has(choice[1])))
        return self.choices(items, weights)[0]

    def name(self, prefix):
        return f"{prefix}{next(self.numbers)}"

    def node(self):
        return self.randint(1, 3)

    def table(self):
        return self.hot_table if self.hot_table in self.tables and self.chance(0.7) else self.choice(self.tables)

    def new_ids(self, count):
        self.next_id += count
        return self.next_id - count, self.next_id - 1

    def long_text(self):
        limits = LARGE_BYTE_LIMITS if self.has("large") and self.chance(0.2) else BYTE_LIMITS
        # Headers of various lengths count towards the limits.
        size = self.choice(limits) + self.one_of(-1, 0, 1, self.randint(-120, 8))
        noise = min(size, self.one_of(size, size, 8, 160, 1100))
        return f"rpad(lib.noise({noise}, {next(self.numbers)}), {size}, '/a')"

    def settings(self):
        return (STRICT if self.has("strict") else []) + [
            f"SET {name} = {self.choice(SETTINGS[name])}" for name in self.setting_names if self.chance(0.25)]

    def require(self, statements):
        """Creates the objects that the statements mention, before any concurrent steps."""
        for name in re.findall(r"\b(?:app|ext|lib)\.\w+", " ".join(statements)):
            if name in OBJECTS and name not in self.created:
                self.created.add(name)
                self.require(OBJECTS[name])
                step = Step("sql", self.node(), tuple(transaction(OBJECTS[name])))
                if self.concurrent_from is None:
                    self.steps.append(step)
                else:
                    self.steps.insert(self.concurrent_from, step)
                    self.concurrent_from += 1

    def add(self, action, statements=(), **options):
        self.require(statements)
        if self.client is not None:
            options["client"] = str(self.client)
        self.steps.append(Step(action, self.node(), tuple(statements), options))

    def sql(self, *statements, role="keeper"):
        """Adds one transaction under random settings.  The role None is the superuser."""
        become = [f"SET {self.one_of('ROLE', 'ROLE', 'SESSION AUTHORIZATION')} {role}"] if role else []
        self.add("sql", self.settings() + become + transaction(statements))


def transaction(statements):
    return list(statements) if len(statements) == 1 or statements[0] == "BEGIN" else ["BEGIN", *statements, "COMMIT"]
