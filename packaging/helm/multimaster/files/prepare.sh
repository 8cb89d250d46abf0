#!/bin/bash
# The chart's hook.  It generates the passwords, because a template would render new ones every time,
# and it drops the nodes that are about to be scaled away, while the others still have a majority.
#
# NAME is that of the StatefulSet, and REPLICAS its new size.  TLS is off, optional or required.  SUPERUSER_SECRET and
# APP_SECRET are Secrets in JSON, with @BASE64@ for the password, and @PASSWORD@ for it in a URI.  libpq's variables lead to the nodes that stay.
set -euo pipefail

account=/var/run/secrets/kubernetes.io/serviceaccount
namespace=$(<$account/namespace)

fail()
{
	printf '%s\n' "$@" >&2
	exit 1
}

# api PATH [OPTION...]: prints the answer, or nothing if the object does not exist
api()
{
	local answer

	answer=$(curl -sS --max-time 20 --retry 3 --noproxy '*' --cacert $account/ca.crt -H @<(echo "Authorization: Bearer $(<$account/token)") \
		-w '\n%{http_code}' "${@:2}" "https://kubernetes.default.svc$1") || return
	case ${answer##*$'\n'} in
		20?) printf '%s' "$answer" | tr -d ' \n' ;;
		404) ;;
		*) fail "The API server has refused the request for $1: $answer" ;;
	esac
}

# The key $2 of the Secret $1, in base64
field()
{
	[[ ! $1 =~ \"data\":\{[^}]*\"$2\":\"([^\"]+)\" ]] || echo "${BASH_REMATCH[1]}"
}

# The first line of the input, as a part of a URI
percent_encoded()
{
	local LC_ALL=C line i

	IFS= read -r line || true
	for ((i = 0; i < ${#line}; i++)); do
		case ${line:i:1} in
			[A-Za-z0-9._~-]) printf '%s' "${line:i:1}" ;;
			*) printf '%%%02X' "$(($(printf '%d' "'${line:i:1}") & 255))" ;;
		esac
	done
}

# An existing Secret keeps its password.  Its URIs follow that and the values.
apply_secret()
{
	local path=/api/v1/namespaces/$namespace/secrets/$1 wanted=$2 existing password key former

	existing=$(api "$path")
	if [ -z "$existing" ]; then
		echo "creating the Secret $1"
		password=$(od -An -N24 -tx1 /dev/urandom | tr -d ' \n' | base64 -w0)
	else
		password=$(field "$existing" password)
	fi
	[ -n "$password" ] || fail "The Secret $1 exists, but has no key \"password\"."
	for key in username dbname; do
		former=$(field "$existing" $key | base64 -d)
		[[ -z $former || $wanted = *"\"$key\":\"$former\""* ]] ||
			fail "The values change the $key \"$former\", but the chart creates roles and databases only with the cluster." \
				"Create or rename it with SQL, and change the key \"$key\" of the Secret $1 first.  If the volumes are gone, delete that Secret."
	done
	wanted=${wanted//@PASSWORD@/$(base64 -d <<<"$password" | percent_encoded)}
	api "$path?fieldManager=multimaster&force=true" -X PATCH -H 'Content-Type: application/apply-patch+yaml' --data-binary @- \
		<<<"${wanted//@BASE64@/$password}" >/dev/null
}

# During the rollout, old and new pods must be able to connect to each other.
check_tls()
{
	if [[ $statefulset = *'"readyReplicas":'* ]] &&
		[[ ($TLS = off && $statefulset = *'"name":"PGSSLMODE"'*) || ($TLS = required && $statefulset != *'"mountPath":"/run/secrets/tls"'*) ]]; then
		fail "TLS cannot be turned on or off in one step while the cluster runs.  Upgrade with tls.enabled=true and tls.required=false first."
	fi
}

# Also without a change of size, because a cluster may have been stopped and started with fewer pods.
drop_surplus_nodes()
{
	local surplus node id successor

	[[ $statefulset =~ \"spec\":\{\"replicas\":([0-9]+) ]] || return 0
	if ! surplus=$(psql -XAt -v ON_ERROR_STOP=1 -v pattern="\\m$NAME-([0-9]+)\\.$namespace\\.svc\\M" -v replicas="$REPLICAS" \
		<<<"SELECT id, pod FROM mtm.nodes(), substring(conninfo, :'pattern') pod WHERE pod::int >= :replicas ORDER BY state = 'online', id DESC"); then
		# Any other upgrade may be what repairs the cluster.
		[ "${BASH_REMATCH[1]}" -gt "$REPLICAS" ] || return 0
		fail "The cluster cannot be scaled down, because none of the nodes that stay accepts the login."
	fi
	[ "$REPLICAS" != 1 ] || [ -z "$surplus" ] || fail "A cluster cannot be scaled down to one node.  Restore or clone it with replicaCount=1 instead."
	for node in $surplus; do
		id=${node%|*}
		# The leader cannot be dropped, and only it can hand over.
		successor=$(psql -XAtc "SELECT my_node_id FROM mtm.status() WHERE leader_id = $id")
		[ -z "$successor" ] || psql -XAt -h "$NAME-${node#*|}.$namespace.svc" -c "SELECT 'node $successor takes over: ' || mtm.set_leader($successor)"
		mtm node drop "$id"
	done
}

# Like the nodes, use only the first line of the password.
PGPASSWORD=${PGPASSWORD:-}
export PGPASSWORD=${PGPASSWORD%%[$'\r\n']*} PGCONNECT_TIMEOUT=3

statefulset=$(api "/apis/apps/v1/namespaces/$namespace/statefulsets/$NAME")
[ "$REPLICAS" = 0 ] || check_tls
[ -z "${APP_SECRET:-}" ] || apply_secret "$NAME-app" "$APP_SECRET"
[ -z "${SUPERUSER_SECRET:-}" ] || apply_secret "$NAME-superuser" "$SUPERUSER_SECRET"
[ "$REPLICAS" = 0 ] || drop_surplus_nodes
