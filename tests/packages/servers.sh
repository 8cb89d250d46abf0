#!/bin/bash
# What an administrator does who has the packages, in /packages, and servers as Debian
# makes them; run.sh starts this in a new system.
#
#	servers.sh VERSION		of PostgreSQL
#
# No systemd runs there.  Services are started and stopped by the lines of their units, in the
# environment that systemd gives them.
set -euo pipefail

version=$1
. "$(dirname "$0")/common.sh"

# unit_lines UNIT KEY: its values, without the dash that allows a failure
unit_lines()
{
	local unit=$1 file

	for file in "/etc/systemd/system/$unit" "/lib/systemd/system/${unit/@*./@.}"; do
		[ ! -e "$file" ] || break
	done
	sed -n "s/^$2=-\?//p" "$file" | sed "s/%i/$(sed 's/.*@//; s/\.service$//' <<<"$unit")/g"
}

# service UNIT start|stop
service()
{
	local unit=$1 key=Exec${2^} lines line user said

	user=$(unit_lines "$unit" User)
	said=$(mktemp)
	mapfile -t lines < <(unit_lines "$unit" "$key")
	[ ${#lines[@]} -gt 0 ] || fail "$unit has no $key"
	for line in "${lines[@]}"; do
		eval "setpriv --reuid=${user:-root} --regid=${user:-root} --init-groups env -i PATH='$PATH' LANG=C.UTF-8 $line" \
			</dev/null >"$said" 2>&1 || { cat "$said" >&2; fail "$unit: $line failed"; }
	done
	[ "$2" = stop ] || kill -0 "$(head -n 1 "$(unit_lines "$unit" PIDFile)")" || fail "$unit: its PIDFile names no process"
}

# reboot UNIT...: all of them at the same time, as the system does it
reboot()
{
	local verb unit jobs job

	for verb in stop start; do
		jobs=()
		for unit in "$@"; do
			service "$unit" $verb &
			jobs+=($!)
		done
		for job in "${jobs[@]}"; do
			wait "$job"
		done
	done
}

sql()
{
	runuser -u postgres -- psql -X -q -A -t -v ON_ERROR_STOP=1 -d "port=$1 dbname=${3:-mydb}" -c "$2"
}

# cluster_is PORT DATABASE NODES: waits until all are online
cluster_is()
{
	local began=$SECONDS

	until (cd / && runuser -u postgres -- mtm status -d "port=$1 dbname=$2") >/tmp/status 2>&1; do
		[ $((SECONDS - began)) -lt 300 ] || { cat /tmp/status >&2; fail "the cluster of port $1 does not come back"; }
		sleep 0.5
	done
	grep -q "^$3 of $3 nodes are online" /tmp/status || { cat /tmp/status >&2; fail "these are not $3 nodes"; }
}

# --- three new servers, one of them with data of its own -----------------------

began=$SECONDS
apt install /packages/*.deb
installed=$((SECONDS - began))
for i in 1 2 3; do
	pg_createcluster "$version" "s$i" --port $((5440 + i)) >/dev/null
	service "postgresql@$version-s$i.service" start
done
sql 5441 "CREATE ROLE app LOGIN PASSWORD 'of the application'" postgres
sql 5441 "CREATE DATABASE other OWNER app" postgres
sql 5441 "CREATE TABLE kept AS SELECT generate_series(1, 1000) AS a" other

mtm cluster create one="port=5441 dbname=mydb" two=port=5442 three=port=5443 --yes >/tmp/said 2>&1 ||
	{ cat /tmp/said >&2; fail "mtm cluster create"; }
cluster_is 5441 mydb 3
ok "a cluster of Debian's servers in $((SECONDS - began)) s, $installed of them for the installation"

# --- the system ends, and starts again ------------------------------------------------

sql 5442 "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)"
reboot "postgresql@$version-"{s1,s2,s3}.service
cluster_is 5441 mydb 3
sql 5443 "INSERT INTO t VALUES (2)"
[ "$(sql 5442 "SELECT count(*) FROM t")" = 2 ] || fail "after a reboot a row is missing"
[ "$(sql 5441 "SELECT count(*) FROM kept" other)" = 1000 ] || fail "the data of one server are not what they were"
ok "all is back by itself when the services are started again"
for i in 1 2 3; do
	pg_dropcluster --stop "$version" "s$i"
done

# --- a server with data, and copies of it ---------------------------------------------

pg_createcluster --start "$version" shop1 --port 5441 >/dev/null
sql 5441 "CREATE DATABASE shop" postgres
sql 5441 "CREATE TABLE t AS SELECT generate_series(1, 1000) AS a" shop
began=$SECONDS
{
	mtm cluster create main="port=5441 dbname=shop" --yes
	for i in 2 3; do
		mtm node add --from "port=5441 dbname=shop" --dir "/var/lib/postgresql/$version/shop$i" --host 127.0.0.1 --port "544$i"
	done
} >/tmp/said 2>&1 || { cat /tmp/said >&2; fail "a server with data becomes no cluster"; }
cluster_is 5441 shop 3
ok "a cluster of a server with data and two copies in $((SECONDS - began)) s"
reboot "postgresql@$version-"{shop1,shop2,shop3}.service
cluster_is 5443 shop 3
[ "$(sql 5443 "SELECT count(*) FROM t" shop)" = 1000 ] || fail "a copy has not all rows"
ok "the copies are Debian's servers, and start with the system, too"
for i in 1 2 3; do
	pg_dropcluster --stop "$version" "shop$i"
done

# --- elsewhere: the unit that is offered -----------------------------------------------

mtm sandbox create /srv/box --quiet
mtm node add --from "$(mtm sandbox uri /srv/box 1)" --dir /srv/four --host 127.0.0.1 --port 5444 >/tmp/said 2>&1 ||
	{ cat /tmp/said >&2; fail "no copy of a sandbox's node"; }
unit=mtm_four.service
cp "/srv/four.mtm/$unit" /etc/systemd/system/
said=$(systemd-analyze verify --man=no "/etc/systemd/system/$unit" 2>&1) && [ -z "$said" ] || fail "systemd-analyze: $said"
reboot "$unit"
until mtm status -d "$(mtm sandbox uri /srv/box 1)" >/tmp/status 2>&1; do
	[ $((SECONDS - began)) -lt 300 ] || { cat /tmp/status >&2; fail "the node of $unit does not come back"; }
	sleep 0.5
done
ok "the unit that mtm offers for other servers works"
service "$unit" stop
mtm sandbox destroy /srv/box --quiet
