"""Disconnects, reconnects and replaces the nodes of an asynchronous cluster.

The nodes reach each other over TCP and the tester uses Unix sockets, so pg_hba.conf can cut them off from each other.
"""

from history import Failure
from servers import Server, mtm, wait_until
from session import PATIENCE, SqlError

CUT = "host all all all reject\n"

# Node IDs are not reused, and a history must not run out of them.
LAST_ID_BEFORE_RENEWAL = 10

MAX_MERGE_ROUNDS = 50

NEWEST_ENTRY = "SELECT greatest(" + ", ".join(f"(SELECT max(place) FROM mtm.journal{g})" for g in (1, 2, 3)) + ")"


def create(cluster):
    cluster.nodes = {n: Server(f"node {n}", cluster.sandbox, cluster.port + n - 1) for n in cluster.nodes}
    cluster.cut_off = set()
    cluster.create("--mode", "eventual")


def tcp_conninfo(cluster, n):
    return f"{cluster.nodes[n].conninfo} host=127.0.0.1"


def set_reachable(cluster, n, reachable):
    """Decides whether other nodes can fetch from node n."""
    if reachable == (n not in cluster.cut_off):
        return
    cluster.cut_off ^= {n}
    node = cluster.nodes[n]
    path = cluster.sandbox / f"node{n}" / "pg_hba.conf"
    rules = path.read_text().removeprefix(CUT)
    path.write_text(rules if reachable else CUT + rules)
    loaded = node.admin.value("SELECT pg_conf_load_time()")
    node.admin.execute("SELECT pg_reload_conf()")
    wait_until("a node does not reload", lambda: node.admin.value("SELECT pg_conf_load_time()") == loaded and node.name)
    if not reachable:
        wait_until("connections of other nodes do not end", lambda: node.admin.rows(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE client_port > 0"))


def start(cluster, n):
    def obstacle():
        try:
            return cluster.nodes[n].admin.rows("SELECT status_text FROM mtm.status() WHERE status <> 'online'")
        except SqlError as error:
            return str(error)

    cluster.start(n)
    wait_until("a node does not come online", obstacle)


def catch_up(cluster, node):
    """Waits until the node has merged what all reachable nodes have written."""
    for n, other in cluster.nodes.items():
        if other is not node and n not in cluster.down | cluster.cut_off:
            (origin, position), = other.admin.rows("SELECT mtm.my_node_id(), mtm.journal_position()")
            if not node.admin.value(f"SELECT mtm.wait_for_node({origin}, {position}, '{PATIENCE // 2} s')"):
                raise Failure("the merge has stopped", node.admin.value("SELECT status_text FROM mtm.status()"))


def converge(cluster):
    """Waits until the running nodes have merged everything, including each other's repairs."""
    def journals():
        return [node.admin.value(NEWEST_ENTRY) for node in cluster.running()]

    for _ in range(MAX_MERGE_ROUNDS):
        before = journals()
        for node in cluster.running():
            catch_up(cluster, node)
        if journals() == before:
            return
    raise Failure("the nodes do not stop repairing", f"after {MAX_MERGE_ROUNDS} rounds")


def heal(cluster):
    for n in sorted(cluster.down):
        start(cluster, n)
    for n in cluster.nodes:
        set_reachable(cluster, n, True)
    converge(cluster)


def replace(cluster, n):
    """Removes node n, and lets its server join again with an empty database."""
    source = 1 if n != 1 else 2
    node, member = cluster.nodes[n], cluster.nodes[source]
    old_id = node.admin.value("SELECT mtm.my_node_id()")
    name = member.admin.value(f"SELECT name FROM mtm.members WHERE id = {old_id}")
    member.admin.execute(f"SELECT mtm.part_node('{name}')")
    wait_until("a removed node does not notice", lambda: node.admin.rows(
        "SELECT status_text FROM mtm.status() WHERE status = 'online'"))
    node.admin.execute("SELECT mtm.node_forget(cluster_id) FROM mtm.status()")
    node.admin.close()
    node.admin.execute("DROP SCHEMA IF EXISTS app CASCADE")
    node.admin.execute(f"SELECT mtm.join_cluster('{tcp_conninfo(cluster, source)}', 'after{old_id}',"
                       f" '{tcp_conninfo(cluster, n)}')")
    node.admin.close()
    converge(cluster)


def clear_records(node):
    node.admin.execute("DELETE FROM mtm.conflict_history")
    if node.admin.value("SELECT to_regclass('mtm.differences')"):
        node.admin.execute("DELETE FROM mtm.differences; DELETE FROM mtm.discarded_rows")


def reset(cluster):
    heal(cluster)
    cluster.nodes[1].wipe()
    converge(cluster)
    for node in cluster.running():
        clear_records(node)
    if cluster.nodes[1].admin.value("SELECT max(id) FROM mtm.members") > LAST_ID_BEFORE_RENEWAL:
        cluster.check_logs()
        for node in cluster.running():
            node.admin.close()
        mtm("sandbox", "destroy", cluster.sandbox, "--quiet")
        cluster.log_positions.clear()
        create(cluster)
