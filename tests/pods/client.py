"""An application that inserts rows through a Service, and remembers which of them were acknowledged."""

import itertools
import threading
import time

import psycopg2


class Client(threading.Thread):
    def __init__(self, connect, log):
        super().__init__(daemon=True)
        self.connect = connect
        self.log = log
        self.acknowledged = []
        self.proxy = None  # the address from which the server sees the connection
        self.last_commit = time.monotonic()
        self.longest = 0

    def take_longest_pause(self):
        """In seconds, since the last call"""
        longest, self.longest = self.longest, 0
        return longest

    def run(self):
        connection = None
        for key in itertools.count(1):
            try:
                if connection is None or connection.closed:
                    connection = self.connect()
                    cursor = connection.cursor()
                    cursor.execute("SELECT host(inet_client_addr())")
                    (self.proxy,) = cursor.fetchone()
                cursor.execute("INSERT INTO acknowledged VALUES (%s)", [key])
                now = time.monotonic()
                self.longest = max(self.longest, now - self.last_commit)
                self.last_commit = now
                self.acknowledged.append(key)
            except psycopg2.Error as e:
                with open(self.log, "a") as file:
                    print(time.strftime("%H:%M:%S", time.gmtime()), e.pgcode, " ".join(str(e).split()), file=file)
            time.sleep(0.05)
