"""Checks the rules about conflicts against what the clients have seen, without predicting which change wins."""

import json

from history import Failure
from servers import mtm, wait_until

TAGGED_TABLES = """SELECT relname FROM pg_class JOIN pg_attribute ON attrelid = oid AND attname = 'tag'
    WHERE relnamespace = to_regnamespace('app') AND relkind IN ('r', 'p') AND NOT relispartition ORDER BY 1"""

# A merge may compute these
DERIVED = {"n", "twice"}


def snapshot_query(server):
    """A query for (table, row) of all tagged rows."""
    return " UNION ALL ".join(["SELECT '', NULL::jsonb WHERE false"] + [
        f"SELECT '{table}', to_jsonb(t) FROM {table} t" for table, in server.admin.rows(TAGGED_TABLES)])


def by_tag(rows):
    """Two nodes can move a row to different keys, so a tag may have several rows."""
    result = {}
    for table, row in rows:
        result.setdefault((table, row["tag"]), []).append(row)
    return result


def insert_statement(table, rows):
    columns = ", ".join(column for column in rows[0] if column != "twice")
    return (f"INSERT INTO {table} ({columns}) SELECT {columns}"
            f" FROM json_populate_recordset(NULL::{table}, $j${json.dumps(rows)}$j$)")


def copy_to_stock(node, stock):
    """Gives the stock server the merged rows, and lets it check all constraints on them."""
    tables = [table for table, in stock.admin.rows(TAGGED_TABLES)]
    statements = ["BEGIN", "SET LOCAL session_replication_role = replica", "SET LOCAL app.loading = on"]
    for table in tables:
        rows = [row for row, in node.admin.rows(f"SELECT to_jsonb(t) FROM {table} t")]
        statements += [f"DELETE FROM {table}"] + ([insert_statement(table, rows)] if rows else [])
    statements += ["COMMIT", "BEGIN"] + [statement for statement, in stock.admin.rows(
        "SELECT format('ALTER TABLE %s ADD %s', conrelid::regclass, pg_get_constraintdef(oid)) FROM pg_constraint"
        " WHERE contype = 'f' AND conparentid = 0")]
    if error := stock.admin.run(statements).error:
        raise Failure(f"the merged rows violate a constraint: {error.message}", error.sqlstate)


def repeat_upsert(stock, statement, born):
    """The value "born" identifies the row that the node wrote to.  Of conflicting rows, the one that was inserted last is kept."""
    stock.admin.execute(statement.replace(
        "note = excluded.note",
        f"note = CASE WHEN {born} >= tally.born THEN excluded.note ELSE tally.note END, born = greatest(tally.born, {born})"))


class Conflicts:
    """What the clients have done in one round of conflicting transactions."""

    def __init__(self, cluster, disconnected):
        self.cluster = cluster
        self.disconnected = disconnected
        self.query = snapshot_query(cluster.nodes[1])
        self.base = by_tag(cluster.nodes[1].admin.rows(self.query))
        self.deleted = set()
        self.seen = set(self.base)
        self.last_view = {}

    def committed(self, n, before, after):
        before, after = by_tag(before), by_tag(after)
        self.deleted |= before.keys() - after.keys()
        # Of several rows with one tag, each node may delete another.
        self.deleted |= {tag for tag in after if len(after[tag]) < len(before.get(tag, []))}
        self.seen |= after.keys()
        self.last_view[n] = after

    def check(self, stock, counts):
        """The stock server must have the merged rows."""
        final = by_tag(stock.admin.rows(self.query))
        entries = [(node, entry) for node in self.cluster.running()
                   for entry, in node.admin.rows("SELECT to_jsonb(h) FROM mtm.conflict_history h")]
        counts.update(f"resolved by {entry['resolution']}" for _, entry in entries)
        recorded = by_tag((entry["relname"].split("_")[0], row) for _, entry in entries
                          for row in (entry["local_row"], entry["remote_row"]) if row and "tag" in row)

        for tag in sorted(self.seen - self.deleted - final.keys()):
            if tag in self.base:
                self._check_loss(tag, entries, stock)
                counts["old rows lost and reported"] += 1
            if tag not in recorded:
                raise Failure("rule three: a discarded row is not in the history", str(tag))
            self._check_restore(tag, counts)
        if self.disconnected:
            for n, view in self.last_view.items():
                self._check_changes(n, view, final, recorded)

    def _check_loss(self, tag, entries, stock):
        if not any(entry["resolution"] == "row_lost" and entry["local_row"]["tag"] == tag[1] for _, entry in entries):
            raise Failure("rule two: a row that nobody deleted is gone", f"{tag[0]} {self.base[tag]}")
        if not stock.admin.run(["BEGIN", "SET CONSTRAINTS ALL IMMEDIATE", insert_statement(tag[0], self.base[tag])]).error:
            raise Failure("rule two: a row is reported as lost, but could have stayed", f"{tag[0]} {self.base[tag]}")
        wait_until("rule two: the status does not report a lost row", lambda: "mtm.differences" not in mtm(
            "status", "-d", self.cluster.nodes[1].conninfo, check=False).stdout and str(tag))

    def _check_restore(self, tag, counts):
        if not self.cluster.nodes[1].admin.value("SELECT to_regclass('mtm.discarded_rows')"):
            return
        found = [(node, entry) for node in self.cluster.running() for entry, in node.admin.rows(
            f"SELECT to_jsonb(d) FROM mtm.discarded_rows d WHERE discarded_row ->> 'tag' = '{tag[1]}'")]
        if not found:
            raise Failure("rule three: no entry of the history would restore a discarded row", str(tag))
        node, entry = found[-1]
        outcome = node.admin.run(["BEGIN", f"SELECT mtm.restore_row('{entry['id']}', overwrite => true)",
                                  f"SELECT note FROM {tag[0]} WHERE tag = {tag[1]}"])
        if outcome.error and outcome.error.sqlstate.startswith("23"):
            return
        if outcome.error or outcome.results[-1][1] != [(entry["discarded_row"]["note"],)]:
            raise Failure("rule three: a discarded row does not come back", f"{tag}: {outcome}")
        counts["rows restored"] += 1

    def _check_changes(self, n, view, final, recorded):
        for tag in sorted(self.base.keys() - view.keys()):
            if any(row["id"] == old["id"] for row in final.get(tag, []) for old in self.base[tag]) and tag not in recorded:
                raise Failure("rule three: an undone deletion is not in the history", f"node {n} deleted {tag}")
        for tag, rows in view.items():
            kept = final.get(tag, []) + recorded.get(tag, [])
            for row in rows:
                for column in sorted(row.keys() - DERIVED):
                    if all(other[column] != row[column] for other in self.base.get(tag, []) + kept):
                        raise Failure("rule three: a discarded value is not in the history",
                                      f"node {n} wrote {column} of {tag[0]} {row}")
