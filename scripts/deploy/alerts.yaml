# Alert rules for Prometheus: rule_files: [/etc/prometheus/upstart-alerts.yaml]. docs/tasks/monitoring.md says how to scrape peers, under the job name
# upstart-peer. A fleet-wide alert fires once, however many peers report it. "upstart status" shows the peers, the cause and the fix.
groups:
  - name: upstart-peer
    rules:
      - alert: UpstartPeerDown
        # The last scrape of a peer with the setting may-be-off says when the peer has to be back.
        expr: >-
          up{job="upstart-peer"} == 0
          unless on (job, instance) last_over_time(upstart_may_be_off_until_seconds[30d]) > time()
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'The peer at {{ $labels.instance }} does not respond'
          description: >-
            Start the peer, or run upstart doctor --data DIR on its host to find the cause. If the peer is permanently gone, run
            upstart exclude PEER --group GROUP. For a peer without a group, run upstart leave PEER instead. In a group of two,
            restore the peer from a backup, because the group needs both members.

      - alert: UpstartPeerRestarts
        expr: changes(process_start_time_seconds{job="upstart-peer"}[1h]) >= 3
        labels: { severity: warning }
        annotations:
          summary: 'The peer at {{ $labels.instance }} started {{ $value }} times within an hour'
          description: 'Look for the reason in the log of the peer. Run upstart doctor --data DIR on its host to check the disk, the clock and the settings.'

      - alert: UpstartVersionUnwell
        expr: max by (job, object, version) (sum without (symptom) (upstart_fleet_unwell{symptom!="slow"})) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'Version {{ $labels.version }} of {{ $labels.object }} has a fault on {{ $value }} peers'
          description: >-
            The version is down, is crashing, or is failing requests. upstart status lists the peers, says whether a host or the version is the likely
            cause, and shows the fix.

      - alert: UpstartVersionSlow
        expr: max by (job, object, version) (upstart_fleet_unwell{symptom="slow"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Version {{ $labels.version }} of {{ $labels.object }} is slow on {{ $value }} peers'
          description: >-
            The median or p99 latency is at least three times its usual value, or its value before the upgrade. upstart status lists the
            peers and shows the fix.

      - alert: UpstartRolloutHalted
        expr: max by (job) (upstart_concerns{kind="halt"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: 'A guard has halted a roll-out, because calls are failing or slow'
          description: 'upstart status says whether the old version is affected too, and shows the fix.'

      - alert: UpstartUpgradeFailed
        expr: max by (job) (upstart_concerns{kind="failed"}) > 0
        labels: { severity: critical }
        annotations:
          summary: 'Peers failed to install a new version'
          description: >-
            These peers serve the old version. upstart status shows the reason, and what to do.

      - alert: UpstartLongMigration
        expr: max by (job) (upstart_problems{kind="long-migration"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'A service is down during a long migration or first start'
          description: 'upstart status shows the host, and the command that stops the migration if it hangs.'

      - alert: UpstartSharedMigrationRuns
        expr: max by (job) (upstart_problems{kind="migration-running"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'The migration of a shared database is still running'
          description: 'upstart status shows the host, and the command that ends the migration if it hangs.'

      - alert: UpstartOldCodeFails
        expr: max by (job) (upstart_problems{kind="old-code-fails"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'The old code fails on the new schema of a shared database'
          description: 'upstart status shows the command that hastens the roll-out, or that replaces the release.'

      - alert: UpstartUpgradeStuck
        expr: upstart_object_phase{phase!~"idle|fetching|waiting"} == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.object }} at {{ $labels.instance }} has been {{ $labels.phase }} for an hour'
          description: >-
            Migrating a large state can take this long. The dashboard of the peer shows the progress. If the upgrade does not finish,
            upstart abort {{ $labels.target }} returns the peer to its old version.

      - alert: UpstartPeerUnreachable
        expr: max by (job) (upstart_concerns{kind=~"peer|isolated"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'Some peers are unreachable'
          description: 'upstart status lists the peers. upstart explain PEER shows whether the peer is down, has a wrong address, or is behind a firewall.'

      - alert: UpstartDisk
        expr: max by (job, grade) (upstart_concerns{kind="disk"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'A disk is full or almost full'
          description: 'upstart status shows the host. Free up disk space on that host. The peer then continues within a minute.'

      # All other failures: two upgrades of one version, the root, a ticket, a clock, a listener, or another setting.
      - alert: UpstartFault
        expr: max by (job, kind) (upstart_concerns{grade="bad", kind!~"version|failed|halt|peer|isolated|disk"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: 'A component failed: {{ $labels.kind }}'
          description: 'upstart status shows the cause and the command that fixes it.'

      - alert: UpstartWarning
        expr: max by (job, kind) (upstart_concerns{grade="poor", kind!~"version|disk"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: 'A component will fail soon: {{ $labels.kind }}'
          description: 'upstart status shows the cause and the command that fixes it.'

      - alert: UpstartWaitsForOperator
        expr: max by (job, kind) (upstart_concerns{grade="asks"}) > 0
        for: 12h
        labels: { severity: info }
        annotations:
          summary: 'An upgrade has waited 12 hours for an operator: {{ $labels.kind }}'
          description: 'Approve the upgrade, lift the pause, or inject a version that replaces the aborted version. upstart status shows the command.'

      - alert: UpstartCallsFail
        expr: >-
          sum by (job, class, version) (rate(upstart_calls_total{outcome=~"ApplicationError|DeadlineExceeded|OutcomeUnknown|Unavailable"}[5m]))
          / sum by (job, class, version) (rate(upstart_calls_total[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: '{{ $value | humanizePercentage }} of the calls at version {{ $labels.version }} of {{ $labels.class }} are failing'
          description: 'docs/reference/signals.md explains each outcome, and whether callers may retry. upstart logs {{ $labels.class }} shows stack traces.'
