#!/bin/bash
# Runs PgBouncer for one role, and reloads it when that role's password or the certificate changes.
#
#	pooler.sh ROLE
set -euo pipefail

role=$1

write_users()
{
	local password

	password=$(head -n 1 /run/secrets/app/password)
	printf '"%s" "%s"\n' "$role" "${password//\"/\"\"}" >/tmp/users
}

secrets()
{
	cat /run/secrets/app/password /run/secrets/tls/* 2>/dev/null | cksum || true
}

loaded=$(secrets)
write_users
while sleep 5; do
	[ "$(secrets)" != "$loaded" ] || continue
	loaded=$(secrets)
	write_users
	kill -HUP $$
done &
exec /usr/sbin/pgbouncer /etc/pgbouncer/pgbouncer.ini
