# Alert rules for Prometheus. They take a job for a datacenter, and need all its servers among the targets.
groups:
  - name: quorate
    rules:
      - alert: QuorateAgentDown
        expr: up == 0 and on (job, instance) last_over_time(consul_version[1d])
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
      - alert: QuorateNoLeader
        expr: max by (job) (consul_server_isLeader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No server of {{ $labels.job }} leads. Run console doctor."
      - alert: QuorateNoFailureTolerance
        expr: min by (job) (consul_autopilot_failure_tolerance and consul_raft_peers > 1) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} loses its quorum with the next server."
      - alert: QuorateServerUnhealthy
        expr: min by (job) (consul_autopilot_healthy) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A server of {{ $labels.job }} has failed or lags. Run console status."
      - alert: QuorateFrequentElections
        expr: max by (job) (changes(quorate_raft_term[15m])) > 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} keeps changing its leader. Run console doctor."
      - alert: QuorateSlowCommits
        expr: rate(consul_raft_commitTime_sum[5m]) / rate(consul_raft_commitTime_count[5m]) > 200
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Writes at {{ $labels.instance }} take over 200 ms on average. Check disks and network."
      - alert: QuorateDiskFull
        expr: increase(quorate_raft_refused_no_space[5m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses writes. Make room in its data directory."
      - alert: QuorateDiskHangs
        expr: increase(quorate_raft_disk_hangs[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} has stalled."
      - alert: QuorateSnapshotsFail
        expr: increase(quorate_raft_snapshots_failed[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot write a Raft snapshot. Make room in its data directory."
      - alert: QuorateStateDiffers
        expr: max by (job, server, table) (quorate_raft_digest_differs) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The table {{ $labels.table }} of {{ $labels.server }} differs from other servers'. Run console doctor."
      - alert: QuorateOverloaded
        expr: rate(quorate_rpc_reads_refused[2m]) + rate(quorate_rpc_writes_refused[2m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses requests that found no turn."
      - alert: QuorateMembersFailed
        expr: max by (job) (quorate_members_lan{status="failed"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has failed members. Start them, or remove them with force-leave."
      # Instances that warn still serve, and those in maintenance count for neither rule.
      - alert: QuorateServiceDown
        expr: >-
          max by (job, service_name) (quorate_service_instances{status="critical"}) > 0
          unless on (job, service_name) quorate_service_instances{status=~"passing|warning"} > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No instance of {{ $labels.service_name }} in {{ $labels.job }} serves. Run console doctor."
      - alert: QuorateServiceDegraded
        expr: >-
          max by (job, service_name) (quorate_service_instances{status=~"warning|critical"}) > 0
          and on (job, service_name) quorate_service_instances{status=~"passing|warning"} > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Instances of {{ $labels.service_name }} in {{ $labels.job }} warn or fail. See their checks."
      # The servers have the conditions of all agents, also of those that Prometheus does not scrape.
      - alert: QuorateAgentCondition
        expr: max by (job, type, severity) (quorate_conditions_agents{severity!="advice"}) > 0
        for: 5m
        annotations:
          summary: "{{ $value }} agents of {{ $labels.job }} have the condition {{ $labels.type }}. Run console doctor."
      - alert: QuorateFileDescriptors
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) consul_version
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses over 80 % of its file descriptors."
      # The second series includes the certificate of auto_encrypt, which has only 72 hours.
      - alert: QuorateCertificateExpires
        expr: (quorate_tls_files_expiry or consul_agent_tls_cert_expiry) < 14 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 14 days. Replace it and reload."
      - alert: QuorateCertificateNotRenewed
        expr: quorate_tls_auto_encrypt_renewal < 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "auto_encrypt has not renewed the certificate of {{ $labels.instance }}. Check its agent token."
      - alert: QuorateCaRootExpires
        expr: min by (job) (consul_mesh_active_root_ca_expiry) < 30 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The root of the built-in CA of {{ $labels.job }} expires within 30 days. Rotate it."
      - alert: QuorateAclReplicationFails
        expr: quorate_acl_replication_failing == 1 and consul_server_isLeader == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} cannot copy the primary datacenter's ACLs."
      # Also fires if no server has a good backup, and so none has an age.
      - alert: QuorateBackupOverdue
        expr: max by (job) (quorate_backup_interval) unless on (job) quorate_backup_age <= 2 * quorate_backup_interval
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has no good backup from the last two intervals. Run console doctor."
      - alert: QuorateBackupFails
        expr: quorate_backup_failing == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot save or ship its backups. Its log has the cause."
      - alert: QuorateAuditEventsLost
        expr: quorate_audit_failing > 0 or delta(quorate_audit_dropped[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} loses events of its audit log. Check the disks of its sinks."
