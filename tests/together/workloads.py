"""The application: its schema, and one function for each kind of client.

On a single server these clients cannot deadlock, and get only the errors that WORKLOADS expects.  The stock topology
checks that.
"""

import contextlib
import re
import select
import time

import psycopg2.errors
import psycopg2.extras

from clients import Client, Workload
from commands import CommandFailed, attempt, mtm, mtm_program
from deployment import DATABASES, HOME, PGBOUNCER, SHOP, Deployment, route_to

ACCOUNTS, BALANCE, AMOUNT = 50, 1000, 3
BULK_ROWS = 2500
MIGRATED_TABLES = ("account", "ledger", "job", "bulk")
STREAMING_SECONDS = 4
EXIT_DIFFERENT = 8
TOKEN = re.compile(rb"<[a-z]+\.[\w.]+-\d+>")

FEED = "CREATE TABLE feed (n int NOT NULL)"
SCHEMA = f"""
    CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL);
    INSERT INTO account SELECT generate_series(1, {ACCOUNTS}), {BALANCE};
    CREATE TABLE movement (token text PRIMARY KEY, source int NOT NULL, target int NOT NULL);
    CREATE TABLE ledger (id bigserial PRIMARY KEY, token text NOT NULL, account int REFERENCES account);
    CREATE TABLE job (id bigserial PRIMARY KEY, token text NOT NULL);
    CREATE TABLE done (token text NOT NULL);
    CREATE TABLE ticket (n int NOT NULL, token text NOT NULL);
    CREATE TABLE bulk (batch text, n int, payload text, PRIMARY KEY (batch, n));
    CREATE TABLE probe (id bigserial PRIMARY KEY);
    {FEED}"""


def create_schema(deployment: Deployment) -> None:
    node, publisher = deployment.nodes[0], deployment.publisher
    for database in DATABASES:
        node.query(database, f"GRANT ALL ON SCHEMA public TO app; SET ROLE app; {SCHEMA}")
    publisher.query(SHOP, f"{FEED}; CREATE PUBLICATION feed FOR TABLE feed")
    node.query(SHOP, f"CREATE SUBSCRIPTION feed CONNECTION '{publisher.conninfo(SHOP)}' PUBLICATION feed")
    node.query(SHOP, "CREATE PUBLICATION ledger FOR TABLE ledger")
    node.query(SHOP, "SELECT pg_create_logical_replication_slot('ledger', 'pgoutput')")


def move_money(client: Client, begin: str, end: str = "COMMIT") -> None:
    # Locking the rows in order prevents deadlocks.
    source, target = sorted(client.random.sample(range(1, ACCOUNTS + 1), 2))
    with client.recording("movement") as token:
        client.sql(begin)
        client.sql(f"UPDATE account SET balance = balance - {AMOUNT} WHERE id = {source}")
        client.sql(f"UPDATE account SET balance = balance + {AMOUNT} WHERE id = {target};"
                   f"INSERT INTO movement VALUES ('{token}', {source}, {target})")
        client.sql(end)


def transfer(client: Client) -> None:
    move_money(client, "BEGIN")


def serializable(client: Client) -> None:
    move_money(client, "BEGIN ISOLATION LEVEL SERIALIZABLE")


def audit(client: Client) -> None:
    """A report.  Its snapshot and locks make migrations wait, so that faults hit them halfway."""
    total = client.sql("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT sum(balance) FROM account")[0][0]
    client.check(total == ACCOUNTS * BALANCE, f"a snapshot has a total balance of {total}")
    client.sql(f"SELECT count(*) FROM {client.random.choice(MIGRATED_TABLES)}")
    time.sleep(client.random.uniform(0, 1.5))
    client.sql("COMMIT")


def ledger(client: Client) -> None:
    """Sequence values ascend, and a commit is visible everywhere at once."""
    greatest = client.context.history.greatest_id
    floor = greatest[client.database]
    with client.recording("ledger") as token:
        account = client.random.randint(1, ACCOUNTS)
        key = client.sql(f"INSERT INTO ledger (token, account) VALUES ('{token}', {account}) RETURNING id")[0][0]
    client.check(key > floor, f"the sequence went back from {floor} to {key}")
    greatest[client.database] = max(key, greatest[client.database])
    client.check(client.sql(f"SELECT token FROM ledger WHERE id = {key}", client.any_route()) == [(token,)], "stale read")


def enqueue(client: Client) -> None:
    with client.recording("job") as token:
        client.sql(f"INSERT INTO job (token) VALUES ('{token}')")


def dequeue(client: Client) -> None:
    client.sql("BEGIN")
    for key, token in client.sql("SELECT id, token FROM job ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED"):
        client.sql(f"DELETE FROM job WHERE id = {key}; INSERT INTO done VALUES ('{token}')")
    client.sql("COMMIT")


def advisory(client: Client) -> None:
    """Only the session's advisory lock keeps the numbers of the tickets unique."""
    client.sql("SELECT pg_advisory_lock(1)")
    with client.recording("ticket") as token:
        client.sql(f"INSERT INTO ticket SELECT coalesce(max(n), 0) + 1, '{token}' FROM ticket")
    client.check(client.sql("SELECT pg_advisory_unlock(1)") == [(True,)], "an advisory lock was lost without an error")


def notify(client: Client) -> None:
    token, sender = client.new_token(), client.any_route()
    client.sql("LISTEN news")
    client.sql(f"NOTIFY news, '{token}'", sender)
    listener = client.connections[client.route]
    deadline = time.monotonic() + client.context.options.patience / 2
    client.doing = f"{client.route.name}: waiting for {token}, sent through {sender.name} at {time.strftime('%T')}"
    while not (arrived := any(n.payload == token for n in listener.notifies)) and time.monotonic() < deadline:
        select.select([listener], [], [], 1)
        listener.poll()
    client.check(arrived, "a notification was lost")
    listener.notifies.clear()


def prepared(client: Client) -> None:
    gid, preparing = client.new_token(), client.context.history.preparing
    preparing.add(gid)
    try:
        with client.recording("ledger") as token:
            move_money(client, f"BEGIN; INSERT INTO ledger (token) VALUES ('{token}')", f"PREPARE TRANSACTION '{gid}'")
        time.sleep(client.random.uniform(0, 0.6))   # the other resource managers prepare
        client.sql(f"COMMIT PREPARED '{gid}'", client.any_route())
    finally:
        preparing.remove(gid)


def resolver(client: Client) -> None:
    """The recovery of a transaction manager: commits what prepared() has abandoned."""
    for gid, in client.sql("SELECT gid FROM pg_prepared_xacts WHERE database = current_database()"):
        if gid not in client.context.history.preparing:
            with contextlib.suppress(psycopg2.errors.UndefinedObject):
                client.sql(f"COMMIT PREPARED '{gid}'")


def large(client: Client) -> None:
    batch = client.new_token()
    insert = f"INSERT INTO bulk SELECT '{batch}', n, repeat(md5(n::text), 25) FROM generate_series(1, {BULK_ROWS}) n"
    client.sql(client.random.choice([insert, f"BEGIN; {insert}; COMMIT"]))
    client.sql(client.random.choice([f"DELETE FROM bulk WHERE batch <> '{batch}'",
                                     f"UPDATE bulk SET payload = upper(payload) WHERE batch = '{batch}'"]))


def migrate(client: Client) -> None:
    """One client per database, because a concurrent build and other DDL can deadlock on a single server too."""
    table = client.random.choice(MIGRATED_TABLES)
    index = [f"DROP INDEX CONCURRENTLY IF EXISTS {table}_more", f"CREATE INDEX CONCURRENTLY {table}_more ON {table} ((1))"]
    statements = client.random.choice([
        index, index,
        [f"REINDEX INDEX CONCURRENTLY {table}_pkey"],
        [f"ALTER TABLE {table} ADD IF NOT EXISTS extra int DEFAULT 1", f"ALTER TABLE {table} DROP extra"],
        [f"VACUUM FULL {table}"],
        ["TRUNCATE bulk"],
        ["DROP TABLE IF EXISTS draft; CREATE TABLE draft (id serial PRIMARY KEY); INSERT INTO draft DEFAULT VALUES"]])
    for statement in statements:
        client.sql(statement)


def tenant(client: Client) -> None:
    """Creates a database, uses it at once on any node, and drops it the next time."""
    for name, in client.sql("SELECT datname FROM pg_database WHERE datname LIKE 'tenant%'"):
        client.sql(f"DROP DATABASE IF EXISTS {name}")
    name = f"tenant{client.random.randrange(10 ** 9)}"
    client.sql(f"CREATE DATABASE {name}")
    # Not through PgBouncer, whose idle connection would prevent the drop
    route = client.random.choice(client.context.deployment.direct_routes)
    client.doing = f"{route.name}: first use of {name}"
    with contextlib.closing(client.connect(route, name)) as connection:
        connection.cursor().execute("CREATE TABLE t (id serial PRIMARY KEY); INSERT INTO t DEFAULT VALUES")
        connection.commit()


def publish(client: Client) -> None:
    client.sql("INSERT INTO feed SELECT count(*) FROM feed", route_to(client.context.deployment.publisher), "postgres")


def consume(client: Client) -> None:
    """Streams the slot for a while.  It keeps its own position, so it must receive each row exactly once."""
    history, tokens = client.context.history, []
    route = client.random.choice([route for route in client.context.deployment.routes if route != PGBOUNCER])
    client.doing = f"{route.name}: START_REPLICATION"
    with contextlib.closing(client.connect(route, client.database, "postgres",
                                           connection_factory=psycopg2.extras.LogicalReplicationConnection)) as connection:
        cursor = connection.cursor()
        cursor.start_replication("ledger", start_lsn=history.consumed_lsn, status_interval=1,
                                 options={"proto_version": "1", "publication_names": "ledger"})
        deadline = time.monotonic() + STREAMING_SECONDS
        while time.monotonic() < deadline:
            message = cursor.read_message()
            if message is None:
                select.select([cursor], [], [], 0.5)
            elif message.payload[:1] == b"I":
                tokens += [token.decode() for token in TOKEN.findall(message.payload)]
            elif message.payload[:1] == b"C":
                history.consumed.update(tokens)
                tokens, history.consumed_lsn = [], message.data_start
                cursor.send_feedback(flush_lsn=history.consumed_lsn)


def administered_node(client: Client, command: str) -> str:
    node = client.random.choice(client.context.deployment.nodes)
    client.doing = f"{node.name}: {command}"
    return node.conninfo(HOME)


def configure(client: Client) -> None:
    setting = f"{client.random.randint(5, 99)}MB"
    client.context.history.work_mem = None
    mtm("config", "set", f"work_mem={setting}", "-d", administered_node(client, "mtm config set"))
    client.context.history.work_mem = setting


def verify(client: Client) -> None:
    """A fault may leave a comparison incomplete, but must not make it report a difference."""
    code, output = attempt(mtm_program(), "cluster", "verify", "--quiet", "-d", administered_node(client, "mtm cluster verify"))
    client.check(code != EXIT_DIFFERENT, f"the nodes differ: {output[-1500:]}")
    if code not in (0, EXIT_DIFFERENT):
        raise CommandFailed(f"exit code {code}: {output[-600:]}")


SERIALIZATION_FAILURE = "40001"
# Another client still has a session in the database, or the previous WAL sender has not yet released the slot.
OBJECT_IN_USE = "55006"
# A rebuilt node refuses the consumer until that has passed the beginning of the node's WAL.
NOT_IN_PREREQUISITE_STATE = "55000"

WORKLOADS = (
    Workload(transfer, 0.6, DATABASES, 2),
    Workload(serializable, 1, DATABASES, expected=(SERIALIZATION_FAILURE,)),
    Workload(audit, 1, DATABASES),
    Workload(ledger, 0.6, DATABASES, 2),
    Workload(enqueue, 0.8, DATABASES),
    Workload(dequeue, 1.2, DATABASES, 2),
    Workload(advisory, 1.5, DATABASES, 2),
    Workload(notify, 2, DATABASES),
    Workload(prepared, 1, DATABASES, 2),
    Workload(resolver, 2, DATABASES),
    Workload(large, 8, DATABASES),
    Workload(migrate, 2, DATABASES),
    Workload(tenant, 12, (HOME,), expected=(OBJECT_IN_USE,)),
    Workload(publish, 0.5, (SHOP,)),
    Workload(consume, 1, (SHOP,), expected=(OBJECT_IN_USE,), expected_during_faults=(NOT_IN_PREREQUISITE_STATE,)),
    Workload(configure, 10, (HOME,), needs_cluster=True),
    Workload(verify, 20, (HOME,), needs_cluster=True),
)
BY_NAME = {workload.name: workload for workload in WORKLOADS}
