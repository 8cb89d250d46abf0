# See docs/kubernetes.md for the routines that use these values.

# Nodes: 1, or 3 to 9.  0 stops the cluster and keeps its volumes.
replicaCount: 3

# Built from packaging/container/Containerfile.  The proxies and the hook run from the same image.
image:
  repository: multimaster
  # Defaults to the chart's appVersion and postgresqlVersion, such as 2.0.0-pg18
  tag: ""
  # Takes precedence over the tag
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The major version in the default tag.  Changing it does not upgrade existing data.
postgresqlVersion: 18

nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local
# Added to all objects and pods
commonLabels: {}

# The application's role, and the database that it owns.  They are created with the cluster.
app:
  user: app
  database: app
  # A Secret with the key "password".  By default, the chart creates NAME-app, which also has the URI.
  existingSecret: ""

superuser:
  # A Secret with the key "password".  By default, the chart creates NAME-superuser.
  existingSecret: ""

# The database that holds the cluster's own state.  It cannot change later, and must match a restored backup.
homeDatabase: multimaster

# Server settings, such as "shared_buffers: 2GB".  A change is reloaded, or restarts the nodes one at a time if it must.
settings: {}

# Lines of pg_hba.conf, which follow the rules for the nodes.  By default, every role can log in with its password.
accessRules: []

# SQL scripts by name.  They run once, in that order, as a superuser in the application's database of a new, empty cluster.
# Begin with "SET ROLE app;" for objects that the application owns.  A script that fails runs again from its beginning.
initScripts: {}

persistence:
  size: 20Gi
  # Empty for the default class
  storageClass: ""
  annotations: {}

tls:
  enabled: false
  # Rejects connections without TLS, and makes the nodes verify each other.  To turn TLS on or off for a
  # running cluster, first upgrade with "enabled: true" and "required: false".
  required: true
  # A Secret with tls.crt, tls.key and ca.crt.  The certificate must be valid for *.NAMESPACE.svc, or for each of the chart's Services.
  existingSecret: ""
  # Or let cert-manager issue it, for example {name: my-ca, kind: ClusterIssuer}.  The issuer must provide ca.crt.
  issuerRef: {}

backup:
  # Archives the WAL of every node, and takes backups
  enabled: false
  everyHours: 24
  # The [global] section of pgbackrest.conf.  Also used for a restore.
  config:
    repo1-path: /var/lib/pgbackrest
    repo1-retention-full: 2
    start-fast: "y"
  # A Secret whose key "pgbackrest.conf" has a [global] section with further options, such as the keys of an object store
  existingSecret: ""
  # A ReadWriteMany claim, which is mounted at /var/lib/pgbackrest
  existingClaim: ""

# The data of a new cluster.  It is only used while no node has data.
restore:
  # "latest", a time with its zone, or "none" for an empty cluster although the repository has backups
  from: ""
  # Options of "mtm backup restore", such as "--allow-online"
  options: ""
  # Or the name of a VolumeSnapshot of one node's volume, in this namespace
  volumeSnapshot: ""
  # SQL that runs as a superuser in the application's database, before clients can connect
  script: ""

# NAME leads to the writer, and NAME-any to any node.
service:
  type: ClusterIP
  port: 5432
  annotations: {}

podDisruptionBudget:
  enabled: true

# "hard" needs a machine for each node.  "soft" is for trying things out.
podAntiAffinity: hard
# Replaces the rule above
affinity: {}
# By default, the nodes are spread over zones if possible.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
# For the nodes, for example if its identity gives access to the backup repository
serviceAccountName: ""
podAnnotations: {}
podLabels: {}
resources:
  requests: {cpu: 500m, memory: 1Gi}
sharedMemorySize: 256Mi
terminationGracePeriodSeconds: 120
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# For all pods.  Any user ID works.  On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# HAProxy
proxy:
  replicaCount: 2
  maxConnections: 2000
  resources:
    requests: {cpu: 100m, memory: 64Mi}
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}

# PgBouncer in front of the writer, at NAME-pooler, for the application's role
pooler:
  enabled: false
  replicaCount: 2
  # The [pgbouncer] section of pgbouncer.ini
  config:
    pool_mode: transaction
    default_pool_size: 20
    max_client_conn: 1000
  resources:
    requests: {cpu: 100m, memory: 64Mi}
  nodeSelector: {}
  tolerations: []
  podAnnotations: {}

# Objects for the Prometheus Operator and for Grafana's sidecar.  The labels must match their selectors.
monitoring:
  podMonitor:
    enabled: false
    interval: 5s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}
