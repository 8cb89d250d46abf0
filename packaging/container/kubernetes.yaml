# A standard cluster of three nodes; see docs/containers.md.  It needs the secret "multimaster" with the key "password".
# This manifest has been validated against the API's schema, but never run.

# Gives each pod a name.  The nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: multimaster-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: multimaster}
  ports:
    - {name: postgresql, port: 5432}
    - {name: http, port: 8008}
---
# For applications.  Process IDs and exported snapshots are local, so a client stays on one node.
apiVersion: v1
kind: Service
metadata:
  name: multimaster
spec:
  sessionAffinity: ClientIP
  selector: {app: multimaster}
  ports:
    - {name: postgresql, port: 5432}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: multimaster
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: multimaster}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: multimaster
spec:
  serviceName: multimaster-nodes
  replicas: 3
  # No node becomes ready alone.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: multimaster}
  template:
    metadata:
      labels: {app: multimaster}
    spec:
      securityContext: {runAsNonRoot: true, fsGroup: 999, fsGroupChangePolicy: OnRootMismatch}
      terminationGracePeriodSeconds: 120
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: multimaster}
      containers:
        - name: node
          image: registry.example.com/multimaster
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - {name: MTM_HOST, value: "$(POD_NAME).multimaster-nodes"}
            - {name: MTM_PEERS, value: "multimaster-0.multimaster-nodes,multimaster-1.multimaster-nodes,multimaster-2.multimaster-nodes"}
            - {name: MTM_STANDARD, value: "on"}
            - {name: MTM_DATABASE, value: mydb}
            - {name: MTM_PASSWORD_FILE, value: /run/secrets/multimaster/password}
          ports:
            - {name: postgresql, containerPort: 5432}
            - {name: http, containerPort: 8008}
          # There is no liveness probe, because an empty node serves no HTTP while it waits or copies.
          readinessProbe:
            httpGet: {path: "/readiness?lag=10s", port: http}
            periodSeconds: 2
          volumeMounts:
            - {name: data, mountPath: /var/lib/multimaster}
            - {name: password, mountPath: /run/secrets/multimaster, readOnly: true}
            - {name: shm, mountPath: /dev/shm}
      volumes:
        - name: password
          secret: {secretName: multimaster, defaultMode: 0440}
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: 256Mi}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
