#!/bin/bash
# Types the commands of the guide as they are printed, on new Debian machines that have only the packages;
# run.sh starts this in a new system.
#
#	guide.sh VERSION		of PostgreSQL, which replaces the guide's 18
#
# The steps between them, with "on", are those that the pages describe in words.  A block of commands
# that is neither typed nor listed at the end fails the test.
set -euo pipefail

version=$1
. "$(dirname "$0")/common.sh"
. "$(dirname "$0")/machines.sh"
main=/var/lib/postgresql/$version/main
hba=/etc/postgresql/$version/main/pg_hba.conf
writer='host=10.0.0.11,10.0.0.12 port=5434 dbname=mydb connect_timeout=5'
rows=0

# query MACHINE CONNINFO SQL
query()
{
	on "$1" "psql -XAtq -v ON_ERROR_STOP=1 -d ${2@Q} -c ${3@Q}" </dev/null
}

# Adds a row, and counts it if the commit is acknowledged
write()
{
	query lb1 "$1" 'INSERT INTO payees DEFAULT VALUES' && rows=$((rows + 1))
}

# has_rows CONNINFO [COUNT]
has_rows()
{
	[ "$(query lb1 "$1" 'SELECT count(*) FROM payees')" = "${2:-$rows}" ]
}

all_have_rows()
{
	local host

	for host in "$@"; do
		eventually "$host has all $rows rows" has_rows "host=$host dbname=mydb"
	done
}

# database_machine NAME ADDRESS
database_machine()
{
	new_machine "$1" "$2"
	types "$1" install.md 'apt-get install ./postgresql'
	on "$1" "apt-get install pgbackrest >/dev/null 2>&1; systemctl start postgresql@$version-main"
	types "$1" install.md .pgpass
	find_block backup.md repo1-path
	commands | on "$1" 'cat >/etc/pgbackrest.conf'
}

# copy FROM TO DIRECTORY FILE...
copy()
{
	on "$1" "tar -c -C $3 ${*:4}" | on "$2" 'mkdir -p pki; tar -x -C pki'
}

# Unpacking these once saves each machine the time.
apt satisfy "$(apt-cache show "postgresql-$version" | sed -n '0,/^Depends: /s/^Depends: //p')"
make_network
extract_blocks

# --- a standby of an ordinary server ---

for i in 1 2 3; do
	database_machine db$i 10.0.0.$i
	ANSWER=PASSWORD types db$i install.md '\password'
done
database_machine spare 10.0.0.4
types db1 standby.md 'cert init-ca'
on db1 'cat /etc/mtm/pki/ca.crt' | on spare 'mkdir /etc/mtm; cat >/etc/mtm/ca.crt'
types spare standby.md '--tls --ca'
EDIT='/pg_dropcluster/d; s/--slot/& --if-not-exists/' types spare standby.md '--tls --ca'
sees '^nothing changed'
on spare "mtm standby verify --dir ${main%main}standby" >/root/said || fail "the standby does not verify"
on db1 "systemctl stop postgresql@$version-main"
EDIT="s,DIR,${main%main}standby," types spare standby.md 'promote --dir DIR'
lose_machine spare
on db1 "pg_dropcluster $version main; rm -r /etc/mtm; pg_createcluster --start $version main >/dev/null"
ANSWER=PASSWORD types db1 install.md '\password'

# --- the cluster ---

: >/root/said
restarts=()
for server in b:db2 c:db3; do
	(
		until line=$(grep -a "^${server%:*}: restart it now" /root/said); do sleep 0.3; done
		on "${server#*:}" "$(sed 's/.*machine: //; s/ (or .*//' <<<"$line")"
	) &
	restarts+=($!)
done
types db1 install.md 'cluster create a='
sees 'c: node 3 is online'
wait "${restarts[@]}"
on db1 "$(sed -n 's/\r//; s/^ready: //p' /root/said)" >/dev/null
query db1 'host=10.0.0.1 dbname=mydb' "CREATE ROLE app LOGIN PASSWORD 'PASSWORD'; CREATE TABLE payees (id serial PRIMARY KEY)"
types db2 monitoring.md 'mtm status'
sees '^3 of 3 nodes are online'
types db2 install.md 'cluster standardize'
sees '^nothing changed'
types db2 configuration.md 'config set work_mem'
types db3 security.md 'hba show'
types db3 security.md 'hba restore'
types db1 verify.md 'mtm cluster verify'
EDIT='s/$/ -d mydb/' types db1 verify.md 'repair payees'
EDIT='s/$/ -d mydb/' types db1 verify.md 'repair payees --from'
types db1 jobs.md preferred_writer
on db1 'mtm config reset multimaster.preferred_writer -d mydb' >/dev/null 2>&1
on db1 "echo 'host all app 10.0.0.0/24 scram-sha-256' >>$hba; pg_ctlcluster $version main reload; echo '*:*:*:app:PASSWORD' >>.pgpass"
types db1 applications.md 'cluster uri'
types db1 tuning.md max_log_size
ANSWER='\q' types db1 operations.md allow_stale_reads

# --- proxies ---

new_machine lb1 10.0.0.11
new_machine lb2 10.0.0.12
for lb in lb1 lb2; do
	types $lb install.md .pgpass
	# Under systemd, the package would have started it.
	EDIT='/^apt-get/a systemctl start haproxy' types $lb proxies.md 'apt-get install haproxy'
done
eventually 'HAProxy leads to the writer' write "$writer"
EDIT='/^apt-get/a systemctl start pgbouncer' types lb1 proxies.md 'apt-get install pgbouncer'
types lb1 proxies.md userlist.txt
types lb1 proxies.md 'proxy check'
types lb1 proxies.md '--haproxy /run/haproxy/admin.sock --disconnect-idle'
on lb1 'mtm node undrain 1 -d "host=10.0.0.1 dbname=mydb" --haproxy /run/haproxy/admin.sock --quiet'
types lb1 operations.md 'restart --pending'
[ "$(query lb1 'host=10.0.0.3 dbname=mydb' 'SHOW max_connections')" = 300 ] || fail "the nodes were not restarted"
types_with_proxy lb1 db2 operations.md 'systemctl restart'
types lb1 upgrade.md 'apt-get install ./multimaster-cli'
types_with_proxy lb1 db2 upgrade.md 'mtm switchover'

for lb in lb1 lb2; do
	types $lb proxies.md --peer
done
eventually 'the proxies are peers' on lb1 "ss -Htn state established '( sport = :10000 or dport = :10000 )' | grep -F 10.0.0.12"
on lb2 'apt-get install openssh-server; systemctl start ssh; mkdir -p .ssh' >/dev/null 2>&1
on lb1 'apt-get install openssh-client; ssh-keygen -N "" -f .ssh/id_rsa; ssh-keyscan lb2 >.ssh/known_hosts' >/dev/null 2>&1
on lb1 'cat .ssh/id_rsa.pub' | on lb2 'cat >.ssh/authorized_keys'
types lb1 proxies.md 'ssh -fN'
for lb in 11 12; do
	[ "$(query db1 "host=10.0.0.$lb port=5434 dbname=mydb" 'SELECT mtm.my_node_id()')" != 1 ] || fail "10.0.0.$lb still uses node 1"
done
on lb1 'mtm node undrain 1 -d "host=10.0.0.1 dbname=mydb" --haproxy /run/haproxy/admin.sock --haproxy /run/haproxy/lb2.sock --quiet'
on lb1 'systemctl stop haproxy' >/dev/null
write "$writer" || fail "the second proxy does not take over"

# --- TLS, with the CA on another machine ---

served_certificate()
{
	on lb2 'openssl s_client -starttls postgres -connect 10.0.0.1:5432 </dev/null 2>/dev/null | openssl x509 | cmp - /etc/mtm/pki/db1.crt'
}

types lb2 tls.md 'cert init-ca'
copy lb2 db1 /etc/mtm/pki db1.key db1.crt ca.crt
types db1 tls.md 'cert install'
types_sql db1 tls.md 'ssl = on'
eventually 'the server uses the certificate' served_certificate
query lb2 'host=db1.example.com dbname=mydb sslmode=verify-full sslrootcert=/etc/mtm/pki/ca.crt' 'SELECT' >/dev/null
types lb2 tls.md 'cert list'
types lb2 tls.md 'cert rotate'
copy lb2 db1 /etc/mtm/pki db1.key db1.crt ca.crt
types db1 tls.md 'cert install'
eventually 'the server uses the new certificate' served_certificate

# --- backups ---

types lb1 backup.md pg_dumpall
types lb1 backup.md 'pg_restore --clean'
all_have_rows 10.0.0.3
on db1 "echo 'host replication postgres 10.0.0.1/32 scram-sha-256' >>$hba; pg_ctlcluster $version main reload"
EDIT="1i PATH=\$PATH:/usr/lib/postgresql/$version/bin" types db1 backup.md pg_verifybackup
on db1 'rm -r /srv/backup/node1'
for i in 1 2 3; do
	types_sql db$i backup.md pgbackrest-push
done
on db1 'mtm cluster restart --pending -d mydb --quiet' >/dev/null
eventually 'a backup' on db1 "mtm backup run --dir $main"
write "$writer"
all_have_rows 10.0.0.1
then=$(query lb1 "$writer" 'SELECT now()')
rows_then=$rows
write "$writer"
all_have_rows 10.0.0.1
segment=$(query db1 'host=10.0.0.1 dbname=postgres' 'SELECT pg_walfile_name(pg_switch_wal())')
eventually 'the WAL is archived' on db1 "test -e $main/pg_wal/archive_status/$segment.done"
EDIT="s/'2026[^']*'/'$then'/" types db1 backup.md '--scratch'
sees 'To remove the scratch server, as root'
on db1 "$(sed -n 's/\r//; /^To remove the scratch/{n; s/\r//; p}' /root/said); test ! -e /srv/scratch" >/dev/null 2>&1 ||
	fail "the printed command does not remove the scratch server"

# --- members ---

database_machine db4 10.0.0.4
types db4 members.md 'node add'
all_have_rows 10.0.0.4
EDIT='/pg_dropcluster/d; s/--host 10.0.0.4/& --if-not-exists/' types db4 members.md 'node add'
sees '^nothing changed'
on db3 "systemctl stop postgresql@$version-main"
types db3 members.md 'node rebuild --dir'
eventually 'a write' write "$writer"
all_have_rows 10.0.0.3

database_machine remote 10.0.0.20
on remote "pg_dropcluster --stop $version main; ip address add 10.1.0.1/8 dev eth0"
types remote standby.md '--dir /srv/standby2 --slot'
all_have_rows 10.0.0.20

lose_machine db2
database_machine db5 10.0.0.5
on db5 "pg_dropcluster --stop $version main"
types db5 members.md 'node rebuild 2'
all_have_rows 10.0.0.5
lose_machine db3
types db1 members.md 'node drop'

# --- disasters ---

lose_machine db4
lose_machine db5
eventually 'node 1 notices' on db1 "runuser -u postgres -- env PGOPTIONS=-cmultimaster.allow_stale_reads=on psql -Atd mydb -c 'SELECT status FROM mtm.status()' | grep isolated"
EDIT='s/$/ --assume-down/' types db1 operations.md force-quorum
eventually 'the survivor accepts writes' write 'host=10.0.0.1 dbname=mydb'
all_have_rows 10.0.0.1
lose_machine db1
types remote standby.md '--new-cluster'
eventually "the standby has what it had received" has_rows 'host=10.1.0.1 dbname=mydb' $((rows - 1))
lose_machine remote

database_machine restored 10.0.0.1
on restored "pg_dropcluster --stop $version main"
EDIT="s/'2026[^']*'/'$then'/" types restored backup.md '--dir /srv/new --host'
eventually 'the restored cluster has the rows of that time' has_rows 'host=10.0.0.1 dbname=mydb' "$rows_then"
on restored "runuser -u postgres -- /usr/lib/postgresql/$version/bin/pg_ctl -s -D /srv/new stop; cp -a /srv/new /srv/node1; ip address add 10.9.0.1/8 dev eth0" 2>/dev/null
types restored backup.md 'cluster clone'
[ "$(on restored "cd /; runuser -u postgres -- psql -XAtd mydb -c 'SELECT count(*) FROM payees'")" = "$rows_then" ] || fail "its clone has other rows"
lose_machine restored

# --- a server with data, and a sandbox ---

database_machine shop1 10.0.0.1
database_machine shop2 10.0.0.2
ANSWER=PASSWORD types shop1 install.md '\password'
query shop1 'host=10.0.0.1' 'CREATE DATABASE shop'
query shop1 'host=10.0.0.1 dbname=shop' 'CREATE TABLE payees AS SELECT generate_series(1, 7)'
on shop2 "pg_dropcluster --stop $version main"
EDIT='/node add/d' types shop1 install.md 'cluster create main='
EDIT='/cluster create/d' types shop2 install.md 'cluster create main='
eventually 'the second node has the data' has_rows 'host=10.0.0.2 dbname=shop' 7

for node in "1 $main" '2 /srv/node2'; do
	i=${node% *}
	on lb2 "mtm cert issue /etc/mtm/pki shop$i --host 10.0.0.$i --quiet"
	copy lb2 "shop$i" /etc/mtm/pki "shop$i.key" "shop$i.crt" ca.crt
	on "shop$i" "mtm cert install pki shop$i ${node#* } --quiet; install -D -m 644 pki/ca.crt /etc/mtm/ca.crt"
done
DATABASE=shop types_sql shop1 tls.md alter_node
on shop1 "sed -i '/^# BEGIN mtm cluster/,/^# END mtm cluster/s/^host /hostssl /' $hba; systemctl restart postgresql@$version-main"
on shop1 'mtm status -d shop --wait --timeout 180' >/root/said || { cat /root/said >&2; fail "the nodes do not connect with TLS"; }
[ "$(query shop1 'host=10.0.0.2 dbname=shop' "SELECT count(*) FROM mtm.nodes() WHERE conninfo ~ 'verify-full'")" = 2 ] || fail "the nodes do not verify each other"

on shop2 "runuser -u postgres -- /usr/lib/postgresql/$version/bin/pg_ctl -s -D /srv/node2 stop; apt-get install haproxy pgbouncer" >/dev/null 2>&1
on shop1 "systemctl stop postgresql@$version-main"
on shop1 "mtm config set huge_pages=on --dir $main" >/dev/null
types shop1 configuration.md 'shared_preload_libraries=multimaster --dir'
ANSWER='\q' types shop2 proxies.md 'sandbox create'
on shop2 'mtm sandbox destroy /tmp/demo --quiet'
types shop2 uninstall.md 'apt-get purge'

# --- what is not typed here ---

not_here tutorial.md		# tutorial.sh
not_here kubernetes.md		# pods/lifetime.py
not_here containers.md		# t/long/node_run.t; no container engine can run here
not_here migrate.md			# t/long/migration_guide.t
not_here major-upgrade.md	# t/major; each Debian release has one version of PostgreSQL
not_here cdc.md				# cdc/
not_here asynchronous.md	# manual/asynchronous.t
not_here backup.md 'pg_ctl -D /srv/new' 'cluster create main=' 'node add'	# t/long/backup_guide.t
not_here upgrade.md 'multimaster-referee' 'ALTER EXTENSION'				# upgrade/
not_here install.md 'make deb'		# run.sh has built the packages, with the script that this calls
not_here install.md 'pgdg'			# needs the internet
check_all_accounted
ok "the guide works as it is written"
