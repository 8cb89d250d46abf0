"""psycopg 3, and pg_dump.  Payments continue during the failover."""

import itertools
import os
import select
import subprocess
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import psycopg
from psycopg.types.composite import CompositeInfo, register_composite
from psycopg.types.enum import EnumInfo, register_enum

from scenario import check, in_parallel, report, run_checks, wait_for_failover


def connect():
    return psycopg.connect(autocommit=True)


def rows(sql, **options):
    with connect() as connection:
        return connection.execute(sql, **options).fetchall()


@check
def registered_types():
    return [rows("SELECT (5, 'eur')::price, '{usd}'::currency[]", binary=binary) for binary in (False, False, True, True)]


@check
def copy_and_server_side_cursor():
    with psycopg.connect() as connection, connection.cursor().copy("COPY numbers FROM STDIN") as copy:
        for n in range(2000):
            copy.write_row([n])
    with psycopg.connect() as connection, connection.cursor("numbers") as cursor:
        return sum(n for n, in cursor.execute("TABLE numbers"))


@check
def pipeline():
    def insert(_):
        with connect() as connection, connection.pipeline():
            connection.cursor().executemany("UPDATE counter SET n = n + %s", [[n] for n in range(10)])
    in_parallel(insert)
    return rows("SELECT n FROM counter")


@check
def notifications():
    received = []
    with connect() as listener:
        listener.add_notify_handler(lambda notification: received.append(notification.payload))
        listener.execute("LISTEN news")
        for n in range(4):
            rows(f"SELECT pg_notify('news', '{n}')")
        while len(received) < 4 and select.select([listener], [], [], 20)[0]:
            listener.execute("")
    return received


@check
def cancel():
    def attempt():
        started = threading.Event()
        with connect() as connection, ThreadPoolExecutor() as pool:
            connection.add_notice_handler(lambda _: started.set())
            statement = pool.submit(connection.execute, "DO $$BEGIN RAISE NOTICE 'started'; PERFORM pg_sleep(4); END$$")
            started.wait(60)
            connection.cancel()
            return type(statement.exception()).__name__
    return [attempt() for _ in range(2)]


def two_serializable_transactions(*pairs):
    """Runs one statement of each pair on each connection, and returns how many of the two commit."""
    committed = 0
    with connect() as first, connect() as second:
        try:
            for pair in (["BEGIN ISOLATION LEVEL SERIALIZABLE; SET LOCAL enable_seqscan = off"] * 2, *pairs):
                first.execute(pair[0])
                second.execute(pair[1])
            for connection in first, second:
                connection.commit()
                committed += 1
        except psycopg.errors.SerializationFailure:
            pass
    return committed


@check
def write_skew():
    return two_serializable_transactions(["SELECT sum(visits) FROM person"] * 2,
                                         [f"UPDATE person SET visits = visits + 1 WHERE id = {n}" for n in (1, 2)])


@check
def serializable_with_an_expression_index():
    return two_serializable_transactions([f"SELECT * FROM person WHERE lower(mail) = 'm{n}'" for n in (100, 900)],
                                         [f"UPDATE person SET visits = visits + 1 WHERE id = {n}" for n in (100, 900)])


@check
def parallel_dump():
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run([f"{os.environ['PGBIN']}/pg_dump", "-Fd", "-j3", "-n", "public", "-f", directory], check=True)
        return len(os.listdir(directory))


def pay_until(stop):
    """Returns the payments that were acknowledged."""
    acknowledged = set()
    numbers = itertools.count()
    while not stop.wait(0.1):
        try:
            with connect() as connection:
                while not stop.is_set():
                    with connection.transaction():
                        connection.execute("INSERT INTO payment VALUES (%s)", [number := next(numbers)])
                        connection.execute("UPDATE counter SET payments = payments + 1")
                    acknowledged.add(number)
                    time.sleep(0.05)
        except psycopg.Error as error:
            print("during the failover:", error.sqlstate, error, flush=True)
    return acknowledged


def payments_during_the_failover():
    stop = threading.Event()
    with ThreadPoolExecutor() as pool:
        payer = pool.submit(pay_until, stop)
        time.sleep(0.5)
        wait_for_failover()
        stop.set()
    stored = {number for number, in rows("TABLE payment")}
    assert payer.result(), "no payment was acknowledged"
    return {"lost": payer.result() - stored, "not counted": len(stored) - rows("SELECT payments FROM counter")[0][0]}


with connect() as setup:
    setup.execute("""
        CREATE TYPE currency AS ENUM ('eur', 'usd');
        CREATE TYPE price AS (amount int, currency currency);
        CREATE TABLE numbers (n int);
        CREATE TABLE payment (id int PRIMARY KEY);
        CREATE TABLE counter (id int PRIMARY KEY, n int, payments int);
        INSERT INTO counter VALUES (1, 0, 0);
        CREATE TABLE person (id int PRIMARY KEY, mail text, visits int) WITH (fillfactor = 50);
        INSERT INTO person SELECT n, 'M' || n, 0 FROM generate_series(1, 2000) n;
        CREATE UNIQUE INDEX ON person (lower(mail))""")
    register_enum(EnumInfo.fetch(setup, "currency"))
    register_composite(CompositeInfo.fetch(setup, "price"))
run_checks()
report(payments_during_the_failover)
run_checks()
