# Prometheus alerting rules for multimaster.  Name this file under rule_files in prometheus.yml.
# The job that scrapes the nodes must be called "multimaster".

groups:
  - name: multimaster
    rules:
      - alert: NoMajority
        expr: max by (cluster) (mtm_quorum) == 0 or absent(mtm_quorum)
        for: 10s
        annotations: {summary: "The cluster has lost quorum and accepts no writes."}
      # Keep "for": nodes are scraped at different times, so two can appear to be the writer while that role moves.
      - alert: TwoWriters
        expr: sum by (cluster) (mtm_writer == 1) > 1
        for: 10s
        annotations: {summary: "More than one node claims to be the designated writer."}
      - alert: NoWriter
        expr: max by (cluster) (mtm_writer) == 0
        for: 30s
        annotations: {summary: "No node is the designated writer."}
      - alert: NodeNotOnline
        expr: mtm_node_state_code < 4 or up{job="multimaster"} == 0
        for: 1m
        annotations: {summary: "A node is down or not online. Run mtm status."}
      - alert: LinkBroken
        expr: max by (cluster) (mtm_broken_links) > 0
        for: 1m
        annotations: {summary: "Two running nodes are not connected, so stopping another can stop all writes. Run mtm status."}
      - alert: LoginFails
        expr: mtm_failing_logins > 0
        for: 1m
        annotations: {summary: "A node cannot open new connections to another, so a restart would break their link. Run mtm status."}
      - alert: StartObstacle
        expr: mtm_start_obstacle == 1
        for: 5m
        annotations: {summary: "A node would not start or replicate after a restart. Run mtm status."}
      - alert: ApplyLag
        expr: mtm_apply_lag_seconds > 10
        for: 1m
        annotations: {summary: "Replication lag exceeds 10 seconds."}
      - alert: WritesThrottled
        expr: mtm_throttled == 1
        for: 5m
        annotations: {summary: "Writes are throttled because a node cannot keep up."}
      - alert: WritesStopped
        expr: mtm_throttle_stopped == 1
        for: 10s
        annotations: {summary: "Commits are stopped until the replication backlog shrinks."}
      - alert: CannotApply
        expr: mtm_apply_error_seconds > 30
        annotations: {summary: "An error blocks replication on a node. Run mtm status."}
      - alert: NodesDiffer
        expr: max by (cluster) (mtm_unresolved_differences) > 0
        annotations: {summary: "The nodes hold different data. Run mtm cluster verify."}
      - alert: RowsOverwritten
        expr: mtm_unacknowledged_differences > 0
        annotations: {summary: "Replication overwrote rows, skipped changes or could not resolve a conflict. Review mtm.differences."}
      - alert: TriggerOrIndexFailed
        expr: mtm_apply_failures > 0
        annotations: {summary: "A trigger or an invalid index failed in the applier. Review mtm.apply_failures()."}
      - alert: NodeNeedsResume
        expr: mtm_quarantined == 1 or mtm_apply_stopped == 1
        annotations: {summary: "A node has stopped applying or is quarantined. Run mtm status."}
      - alert: NotFoundEqual
        expr: time() - max by (cluster) (mtm_last_equal_timestamp_seconds and mtm_members > 1) > 15 * 86400
        for: 1d
        annotations: {summary: "The nodes have not been found equal recently. Run mtm cluster verify."}
      - alert: ArchivingFailed
        expr: mtm_archiving_failed == 1
        for: 5m
        annotations: {summary: "A node is not archiving its WAL. Run mtm status."}
      - alert: BackupFailed
        expr: mtm_backup_failed == 1
        for: 15m
        annotations: {summary: "The last backup of a node has failed. Run mtm status."}
      - alert: BackupOld
        expr: mtm_backup_overdue == 1
        for: 15m
        annotations: {summary: "A backup of a node is more than a day overdue. Run mtm status."}
      - alert: CertificateExpiring
        expr: mtm_certificate_valid_seconds > 0 and mtm_certificate_valid_seconds < 30 * 86400
        for: 5m
        annotations: {summary: "A certificate expires within 30 days. Run mtm status."}
      - alert: CertificateExpired
        expr: mtm_certificate_valid_seconds <= 0
        for: 10s
        annotations: {summary: "A certificate has expired, so new connections can fail. Run mtm status."}
      - alert: CertificateNotLoaded
        expr: mtm_certificate_reload_failed == 1
        for: 1m
        annotations: {summary: "A node could not reload its TLS files, and would not start with them. See its server log."}
      - alert: DiskLow
        expr: mtm_disk_low == 1 unless mtm_disk_full == 1
        for: 5m
        annotations: {summary: "A node is running out of disk space. Run mtm status."}
      - alert: DiskFull
        expr: mtm_disk_full == 1
        for: 10s
        annotations: {summary: "A disk of a node is full. Run mtm status."}
      - alert: DiskUnresponsive
        expr: mtm_disk_unresponsive == 1
        for: 1m
        annotations: {summary: "A file system of a node does not respond. Check its mounts."}
      - alert: DamagedPages
        expr: mtm_checksum_failures > 0
        annotations: {summary: "A node has read pages with wrong checksums. Run mtm status."}
      - alert: NearWraparound
        expr: mtm_near_wraparound == 1
        for: 5m
        annotations: {summary: "A node is running out of transaction IDs or multixact IDs. Run mtm status."}
      # Keep "for": every update of PostgreSQL passes through this state.
      - alert: MinorVersionsDiffer
        expr: max by (cluster) (mtm_minor_versions_differ) == 1
        for: 1d
        annotations: {summary: "The nodes have run different minor releases of PostgreSQL for a day. Finish the update."}
      - alert: SlotStalled
        expr: mtm_stalled_slots > 0
        for: 15m
        annotations: {summary: "A replication slot is holding back WAL or has lost it. Run mtm status."}
      - alert: SlotCannotFailOver
        expr: mtm_failover_slot_copies < 2
        for: 15m
        annotations: {summary: "Fewer than two nodes can serve a failover slot. Run mtm status."}
      - alert: SubscriptionDown
        expr: mtm_subscription_up == 0
        for: 5m
        annotations: {summary: "A subscription is not streaming, or a node cannot reach its publisher. Run mtm status."}
      - alert: LogicalReplicationLags
        expr: mtm_failover_slot_lag_bytes > 1e9 or mtm_subscription_lag_bytes > 1e9 or mtm_subscription_retained_bytes > 1e10
        for: 15m
        annotations: {summary: "A failover slot or a subscription is falling behind."}
      - alert: StandbyFailing
        expr: max by (cluster) (mtm_failing_standbys) > 0
        for: 5m
        annotations: {summary: "A registered standby does not follow the cluster."}
      - alert: RebuildUnfinished
        expr: max by (cluster) (mtm_unfinished_rebuilds) > 0
        for: 1h
        annotations: {summary: "A node is missing because its rebuild has not finished."}
      - alert: ManyConflicts
        expr: rate(mtm_commits_total{outcome="conflict"}[5m]) > ignoring (outcome) 0.1 * rate(mtm_commits_total{outcome="committed"}[5m])
        for: 10m
        annotations: {summary: "Many transactions fail with serialization failures."}
      - alert: SlowCommits
        expr: histogram_quantile(0.99, sum by (le, cluster) (rate(mtm_commit_latency_seconds_bucket{phase="total"}[5m]))) > 0.5
        for: 5m
        annotations: {summary: "The 99th percentile of commit latency exceeds 0.5 seconds."}
