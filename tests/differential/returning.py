"""For the lock oracle: a node that replays the statements afterwards must take no stronger locks than their origin held.

The node is down while they run.  Each transaction ends with a row whose replica trigger holds the applier for as long
as a file exists in the data directory.  Its locks are read meanwhile.
"""

import itertools
from pathlib import Path

from lock_oracle import STRONGER, Difference, Observer, differences, error_of
from servers import wait_until

SETUP = """
    CREATE TABLE public.replay_stop (n int PRIMARY KEY);
    GRANT INSERT ON public.replay_stop TO PUBLIC;
    CREATE FUNCTION public.replay_stop() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
    BEGIN
        WHILE (pg_stat_file('replay_stop_' || NEW.n, true)).size IS NOT NULL LOOP
            PERFORM pg_advisory_xact_lock_shared(NEW.n), pg_sleep(0.005);
        END LOOP;
        RETURN NULL;
    END $$;
    CREATE TRIGGER replay_stop AFTER INSERT ON public.replay_stop FOR EACH ROW EXECUTE FUNCTION public.replay_stop();
    ALTER TABLE public.replay_stop ENABLE REPLICA TRIGGER replay_stop"""
HELD_APPLIER = "SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND objid = {}"
BATCH = "SELECT objid FROM pg_locks WHERE locktype = 'advisory' AND pid = {}"


class ReturningNode:
    def __init__(self, cluster, n):
        self.cluster, self.n, self.node = cluster, n, cluster.nodes[n]
        self.directory = Path(self.node.admin.value("SHOW data_directory"))
        self.origin = Observer(cluster.nodes[1], "$1")
        self.numbers = itertools.count(1)
        self.transactions = {}      # by number: place, statement, the origin's locks
        cluster.nodes[1].admin.execute(SETUP)

    def leave(self):
        self.cluster.stop(self.n)
        wait_until("no commit with one node down", lambda: self.cluster.nodes[1].admin.run(["NOTIFY failover"]).error)

    def before_commit(self, session, place, statement):
        """Notes the locks of the origin's open transaction."""
        number = next(self.numbers)
        self.transactions[number] = place, statement, self.origin.locks(session.connection.info.backend_pid)
        # A read-only transaction refuses the row.
        if error_of(session, f"SAVEPOINT replay_stop; INSERT INTO public.replay_stop VALUES ({number})"):
            session.execute("ROLLBACK TO replay_stop")

    def come_back(self, oracle):
        """Adds what it finds to the oracle's results."""
        committed = [n for n, in self.cluster.nodes[1].admin.rows("TABLE public.replay_stop ORDER BY n") if n in self.transactions]
        for number in committed:
            (self.directory / f"replay_stop_{number}").touch()
        self.cluster.start(self.n)
        wait_until("the returning node refuses stale reads", lambda: self.node.admin.run(["SELECT"]).error)
        observer = Observer(self.node, "$1")
        for number in committed:
            place, statement, _ = self.transactions[number]
            query = HELD_APPLIER.format(number)
            wait_until("the returning node does not replay", lambda: not observer.session.rows(query) and statement)
            pid = observer.session.value(query)
            actual, expected = observer.locks(pid), {}
            # The applier commits consecutive entries without DDL together.
            for member, in observer.session.rows(BATCH.format(pid)):
                for relation, modes in self.transactions[member][2].items():
                    expected[relation] = expected.get(relation, frozenset()) | modes
            (self.directory / f"replay_stop_{number}").unlink()
            oracle.counts["compared, with a lock on the returning node"] += bool(actual)
            oracle.found += [(place, statement, ReplayDifference(**vars(found)))
                             for found in differences(expected, actual) if found.verdict == STRONGER]
        observer.session.close()
        self.transactions.clear()


class ReplayDifference(Difference):
    def __str__(self):
        return f"stronger in replay: {self.relation_kind} {self.relation}: origin {self.expected}, applier {self.actual}"
