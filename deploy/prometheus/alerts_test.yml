# What the rules of alerts.yml do with some histories: promtool test rules alerts_test.yml
rule_files:
  - alerts.yml
evaluation_interval: 1m
tests:
  - name: an overdue certificate rings once for the cluster
    interval: 1m
    input_series:
      - {series: 'sluice_acme_certificates_overdue{job="sluice",instance="a"}', values: '1x5'}
      - {series: 'sluice_acme_certificates_overdue{job="sluice",instance="b"}', values: '1x5'}
      - {series: 'sluice_acme_certificates_overdue{job="sound",instance="c"}', values: '0x5'}
    promql_expr_test:
      - eval_time: 3m
        expr: 'count by (alertname, job) (ALERTS{alertstate="firing"})'
        exp_samples:
          - {labels: '{alertname="SluiceCertificateOverdue",job="sluice"}', value: 1}
  - name: a served certificate pages at its end, and not while renewals work
    interval: 1m
    input_series:
      - {series: 'sluice_served_certificate_expiry_timestamp_seconds{job="sluice",instance="a",certificate="six-days"}', values: '52440x20'}
      - {series: 'sluice_served_certificate_lifetime_seconds{job="sluice",instance="a",certificate="six-days"}', values: '518400x20'}
      - {series: 'sluice_served_certificate_expiry_timestamp_seconds{job="sluice",instance="b",certificate="six-days"}', values: '52440x20'}
      - {series: 'sluice_served_certificate_lifetime_seconds{job="sluice",instance="b",certificate="six-days"}', values: '518400x20'}
      - {series: 'sluice_served_certificate_expiry_timestamp_seconds{job="sluice",instance="a",certificate="ninety-days"}', values: '259800x20'}
      - {series: 'sluice_served_certificate_lifetime_seconds{job="sluice",instance="a",certificate="ninety-days"}', values: '7776000x20'}
      - {series: 'sluice_served_certificate_expiry_timestamp_seconds{job="sluice",instance="a",certificate="http.tls_cert"}', values: '600x20'}
      - {series: 'sluice_served_certificate_lifetime_seconds{job="sluice",instance="a",certificate="http.tls_cert"}', values: '31536000x20'}
      - {series: 'sluice_served_certificate_expiry_timestamp_seconds{job="sluice",instance="a",certificate="renewed-at-three-quarters"}', values: '130200x10 519000x9'}
      - {series: 'sluice_served_certificate_lifetime_seconds{job="sluice",instance="a",certificate="renewed-at-three-quarters"}', values: '518400x20'}
      - {series: 'sluice_served_certificate_expiry_timestamp_seconds{job="sluice",instance="a",certificate="renewed-hourly"}', values: '1500x10 4200x9'}
      - {series: 'sluice_served_certificate_lifetime_seconds{job="sluice",instance="a",certificate="renewed-hourly"}', values: '3600x20'}
    promql_expr_test:
      - eval_time: 10m
        expr: 'count by (certificate) (ALERTS{alertname="SluiceCertificateAboutToExpire"})'
        exp_samples:
          - {labels: '{certificate="http.tls_cert"}', value: 1}
    alert_rule_test:
      - eval_time: 20m
        alertname: SluiceCertificateAboutToExpire
        exp_alerts:
          - exp_labels: {severity: page, job: sluice, certificate: six-days}
            exp_annotations:
              summary: "The certificate of six-days expires in 14h 14m 0s"
              description: "Clients cannot connect to a node whose certificate has expired."
              action: "For a domain, follow sluice cluster status, then run sluice cert renew NAME. For a setting, replace its files on every node."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-certificate-runs-out"
          - exp_labels: {severity: page, job: sluice, certificate: ninety-days}
            exp_annotations:
              summary: "The certificate of ninety-days expires in 2d 23h 50m 0s"
              description: "Clients cannot connect to a node whose certificate has expired."
              action: "For a domain, follow sluice cluster status, then run sluice cert renew NAME. For a setting, replace its files on every node."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-certificate-runs-out"
          - exp_labels: {severity: page, job: sluice, certificate: http.tls_cert}
            exp_annotations:
              summary: "The certificate of http.tls_cert has expired"
              description: "Clients cannot connect to a node whose certificate has expired."
              action: "For a domain, follow sluice cluster status, then run sluice cert renew NAME. For a setting, replace its files on every node."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-certificate-runs-out"
  - name: a sound cluster rings nothing
    interval: 1m
    input_series:
      - series: 'sluice_storage_level{job="sluice",instance="a",volume="raft"}'
        values: '0x30'
      - series: 'sluice_storage_free_bytes{job="sluice",instance="a",volume="raft"}'
        values: '1e11x30'
      - series: 'sluice_storage_mark_bytes{job="sluice",instance="a",volume="raft",mark="low"}'
        values: '1073741824x30'
      - series: 'sluice_storage_failed{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_storage_pending_seconds{job="sluice",instance="a",operation="append"}'
        values: '0.003x30'
      - series: 'sluice_storage_stalls_total{job="sluice",instance="a"}'
        values: '1x30'
      - series: 'sluice_queue_rejected_total{job="sluice",instance="a",queue="argon2"}'
        values: '7x30'
      - series: 'sluice_backup_age_seconds{job="sluice",instance="a"}'
        values: '86400x30'
      - series: 'sluice_backup_interval_seconds{job="sluice",instance="a"}'
        values: '86400x30'
      - series: 'sluice_backup_age_seconds{job="sluice",instance="b"}'
        values: '0x30'
      - series: 'sluice_backup_interval_seconds{job="sluice",instance="b"}'
        values: '0x30'
      - series: 'sluice_limit_overadmitted_total{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_horizon_ahead_seconds{job="sluice",instance="a"}'
        values: '14x30'
      - series: 'sluice_ready{job="sluice",instance="a"}'
        values: '1x30'
      - series: 'sluice_degraded{job="sluice",instance="a",check="gossip"}'
        values: '0x30'
      - series: 'sluice_clock_skew_seconds{job="sluice",instance="a"}'
        values: '-0.02x30'
      - series: 'sluice_limit_contested_windows_total{job="sluice",instance="a"}'
        values: '0+60x30'
      - series: 'sluice_limit_unused_windows_total{job="sluice",instance="a"}'
        values: '0+1x30'
      - series: 'sluice_limit_refused_packets_total{job="sluice",instance="a"}'
        values: '3x30'
      - series: 'sluice_limit_foreign_packets_total{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_gossip_packets_malformed_total{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_gossip_packets_strange_total{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_gossip_packets_replayed_total{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_gossip_streams_strange_total{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_limit_mark_failing{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_limit_mark_ahead_seconds{job="sluice",instance="a"}'
        values: '4x30'
      - series: 'sluice_limit_records_used{job="sluice",instance="a"}'
        values: '100x30'
      - series: 'sluice_limit_records_max{job="sluice",instance="a"}'
        values: '1024x30'
      - series: 'sluice_limit_overflow_decisions_total{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_limit_crowding_customers{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_limit_wait_seconds_bucket{job="sluice",instance="a",le="0.001"}'
        values: '0+990x30'
      - series: 'sluice_limit_wait_seconds_bucket{job="sluice",instance="a",le="0.002"}'
        values: '0+1000x30'
      - series: 'sluice_limit_wait_seconds_bucket{job="sluice",instance="a",le="+Inf"}'
        values: '0+1000x30'
      - series: 'up{job="sluice",instance="a"}'
        values: '1x30'
    alert_rule_test:
      - {eval_time: 30m, alertname: SluiceLimitExceeded, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceLimitUnused, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceLimitWaitsLong, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceHorizonPassed, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceClockSkew, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceNodeNotReady, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceNodeDown, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceDegraded, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceGossipRefused, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceMarkFailing, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceRecordsFull, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceBucketsFull, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceCustomerFillsRoom, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceBackupOld, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceDiskLow, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceDiskFilling, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceDiskStopsWrites, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceDiskStalls, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceQueueFull, exp_alerts: []}
  - name: a node that finishes slow answers rings only if its stop hangs
    interval: 1m
    input_series:
      - series: 'sluice_ready{instance="stops"}'
        values: '1 0x20'
      - series: 'sluice_check_failing{instance="stops",check="leader"}'
        values: '0x21'
      - series: 'sluice_ready{instance="fails"}'
        values: '1 0x20'
      - series: 'sluice_check_failing{instance="fails",check="leader"}'
        values: '0 1x20'
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="SluiceNodeNotReady",alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{instance="fails"}', value: 1}]
      - expr: count(ALERTS{alertname="SluiceNodeNotReady",alertstate="firing"})
        eval_time: 14m
        exp_samples: [{labels: '{}', value: 2}]
  - name: everything that can go wrong rings
    interval: 1m
    input_series:
      - series: 'sluice_storage_level{job="sluice",instance="a",volume="raft"}'
        values: '2x30'
      - series: 'sluice_storage_level{job="sluice",instance="b",volume="state"}'
        values: '0x30'
      - series: 'sluice_storage_free_bytes{job="sluice",instance="b",volume="state"}'
        values: '3e9-2e6x60'
      - series: 'sluice_storage_mark_bytes{job="sluice",instance="b",volume="state",mark="low"}'
        values: '1073741824x60'
      - series: 'sluice_storage_pending_seconds{job="sluice",instance="c",operation="append"}'
        values: '0+60x30'
      - series: 'sluice_storage_stalls_total{job="sluice",instance="a"}'
        values: '0+1x30'
      - series: 'sluice_queue_rejected_total{job="sluice",instance="a",queue="argon2"}'
        values: '0+60x30'
      - series: 'sluice_backup_age_seconds{job="sluice",instance="a"}'
        values: '172000+60x30'
      - series: 'sluice_backup_interval_seconds{job="sluice",instance="a"}'
        values: '86400x30'
      - series: 'sluice_backup_age_seconds{job="sluice",instance="b"}'
        values: '0x30'
      - series: 'sluice_backup_interval_seconds{job="sluice",instance="b"}'
        values: '0x30'
      - series: 'sluice_limit_overadmitted_total{job="sluice",instance="a"}'
        values: '0x25 2x5'
      - series: 'sluice_limit_overadmitted_total{job="sluice",instance="b"}'
        values: '0x30'
      - series: 'sluice_horizon_ahead_seconds{job="sluice",instance="a"}'
        values: '14x28 -2x2'
      - series: 'sluice_ready{job="sluice",instance="a"}'
        values: '1x25 0x5'
      - series: 'sluice_degraded{job="sluice",instance="a",check="gossip"}'
        values: '0x25 1x5'
      - series: 'sluice_clock_skew_seconds{job="sluice",instance="a"}'
        values: '-0.8x30'
      - series: 'sluice_limit_contested_windows_total{job="sluice",instance="a"}'
        values: '0+60x30'
      - series: 'sluice_limit_unused_windows_total{job="sluice",instance="a"}'
        values: '0+15x30'
      - series: 'sluice_limit_refused_packets_total{job="sluice",instance="a"}'
        values: '0+60x30'
      - series: 'sluice_limit_foreign_packets_total{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_gossip_packets_malformed_total{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_gossip_packets_strange_total{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_gossip_packets_replayed_total{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_gossip_streams_strange_total{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_limit_mark_failing{job="sluice",instance="a"}'
        values: '0x28 1x2'
      - series: 'sluice_limit_mark_ahead_seconds{job="sluice",instance="a"}'
        values: '4x30'
      - series: 'sluice_limit_records_used{job="sluice",instance="a"}'
        values: '1000x30'
      - series: 'sluice_limit_records_max{job="sluice",instance="a"}'
        values: '1024x30'
      - series: 'sluice_limit_overflow_decisions_total{job="sluice",instance="a"}'
        values: '0+60x30'
      - series: 'sluice_limit_crowding_customers{job="sluice",instance="a"}'
        values: '1x30'
      - series: 'sluice_limit_wait_seconds_bucket{job="sluice",instance="a",le="0.01"}'
        values: '0+980x30'
      - series: 'sluice_limit_wait_seconds_bucket{job="sluice",instance="a",le="0.02"}'
        values: '0+1000x30'
      - series: 'sluice_limit_wait_seconds_bucket{job="sluice",instance="a",le="+Inf"}'
        values: '0+1000x30'
      - series: 'up{job="sluice",instance="b"}'
        values: '0x30'
    alert_rule_test:
      - eval_time: 30m
        alertname: SluiceLimitExceeded
        exp_alerts:
          - exp_labels: {job: sluice, severity: page}
            exp_annotations:
              summary: "Units were admitted over a limit"
              description: "2 units were over limits in ten minutes, according to the node that found the most."
              action: "On every node, search the log for 'more was admitted than a limit allows'. If limits.on_isolation is available, end the partition (sluice_horizon_ahead_seconds below 0). Otherwise look for unknown members, keep the logs and report it."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#first-checks"
      - eval_time: 30m
        alertname: SluiceLimitUnused
        exp_alerts:
          - exp_labels: {job: sluice, severity: ticket}
            exp_annotations:
              summary: "Clients are refused while part of their limit is left"
              description: "On average 25% of the limit was left when a client was refused."
              action: "Look for a node that is down, lost packets (sluice_limit_asks_unanswered_total against sluice_limit_asks_sent_total), or a wrong clock."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#gossip-is-cut"
      - eval_time: 30m
        alertname: SluiceLimitWaitsLong
        exp_alerts:
          - exp_labels: {job: sluice, severity: ticket}
            exp_annotations:
              summary: "Requests wait long for shares of other nodes"
              description: "One in a hundred waiting requests waits 15ms or more."
              action: "Look for a busy CPU or a slow network. Small limits on many nodes wait more: sluice_limit_decisions_waited_total names the policy, and sluice_limit_wait_timeouts_total counts the refusals."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-is-slow"
      - eval_time: 30m
        alertname: SluiceHorizonPassed
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: page}
            exp_annotations:
              summary: "a is cut off from the cluster's log"
              description: "Its lease from the leader (the horizon) ends -2s ahead of its clock."
              action: "Check that the cluster has a leader (sluice_raft_has_leader), that this node reaches its peer port (sluice_raft_last_contact_seconds), and that this node's disk works."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-check-fails"
      - eval_time: 30m
        alertname: SluiceClockSkew
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "The clock of a is off"
              description: "It is 800ms away from the median of the cluster's clocks."
              action: "Repair that machine's time service: check its servers, UDP port 123, and a virtual machine's host. sluice_clock_peer_offset_seconds compares the nodes."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-clock-is-off"
      - eval_time: 30m
        alertname: SluiceNodeNotReady
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: page}
            exp_annotations:
              summary: "a is not ready"
              description: "Load balancers skip it, unless it serves in doubt. /readyz?verbose shows why it is not ready."
              action: "Read the lines with [-] in /readyz?verbose (sluice_check_failing). A node that has just started resumes automatically. To see whether it is being stopped, search the log for 'draining'."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-check-fails"
      - eval_time: 30m
        alertname: SluiceNodeDown
        exp_alerts:
          - exp_labels: {instance: b, job: sluice, severity: page}
            exp_annotations:
              summary: "b cannot be scraped"
              description: "It is down, or its admin listener is unreachable."
              action: "If sluice cluster status shows the node as healthy, check the network and certificate between Prometheus and its admin.listen. Otherwise start it. Take a removed node out of the targets."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-dies"
      - eval_time: 30m
        alertname: SluiceDegraded
        exp_alerts:
          - exp_labels: {check: gossip, instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "a is degraded: gossip"
              description: "It continues to serve. /readyz?verbose shows what is wrong."
              action: "Read the lines with [!] in /readyz?verbose."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-check-fails"
      - eval_time: 30m
        alertname: SluiceGossipRefused
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "a refuses packets from other nodes"
              description: "1 packets a second are invalid, or have the wrong sender."
              action: "Search the log for 'gossip' to find the sender, and compare with sluice_gossip_packets_received_total. Close the port to all but your nodes, compare the nodes' versions and secrets, and look for an old node that still runs. If packets are replayed or you find no cause, replace the gossip key, then the cluster secret."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#gossip-is-cut"
      - eval_time: 30m
        alertname: SluiceMarkFailing
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: page}
            exp_annotations:
              summary: "a cannot write limiter/limits.mark"
              description: "The node stops making limit decisions when its clock reaches the time in that file."
              action: "Search the log for 'mark cannot be raised': the disk is full, read-only or stalled. sluice_limit_mark_ahead_seconds is the time left. The node resumes once it can write."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-disk-is-full"
      - eval_time: 30m
        alertname: SluiceRecordsFull
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "The counters file of a is nearly full"
              description: "97.66% of its slots are in use."
              action: "If the disk is full, free some space. Otherwise raise limits.max_buckets, and restart the nodes one at a time."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-limit-refuses-wrongly"
      - eval_time: 30m
        alertname: SluiceBucketsFull
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "a has no capacity for more counters"
              description: "1 decisions a second use shared counters, so clients may be refused early."
              action: "Find the busiest policy in sluice_limit_decisions_total; compare sluice_limit_buckets with sluice_limit_buckets_max, of which one policy may fill a quarter. Block a flood of addresses, or raise limits.max_buckets and restart the nodes one at a time."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-limit-refuses-wrongly"
      - eval_time: 30m
        alertname: SluiceCustomerFillsRoom
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "A customer has reached its maximum of buckets on a"
              description: "Its requests that need more may be refused. Other customers are not affected."
              action: "sluice cluster status names the customer. Stop a flood and run sluice limits free, or raise limits.max_buckets and restart the nodes one at a time."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-customer-fills-the-memory"
      - eval_time: 30m
        alertname: SluiceBackupOld
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "a has no new backup"
              description: "The newest is 2d 0h 16m 40s old."
              action: "Search the log for 'backup failed' (sluice_backup_failures_total). Check backup.dir, backup.key_file and that there is a leader. The node retries within five minutes (sluice_backup_last_success_timestamp_seconds); meanwhile run sluice backup."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#backups-fail"
      - eval_time: 30m
        alertname: SluiceDiskLow
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, volume: raft, severity: ticket}
            exp_annotations:
              summary: "The raft volume of a is nearly full"
              description: "The node gives up the leadership if another node can take it. At the critical threshold, it stops storing writes."
              action: "Free space or enlarge the volume, rather than lowering the thresholds. No restart is needed."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-disk-is-full"
      - eval_time: 31m
        alertname: SluiceDiskFilling
        exp_alerts:
          - exp_labels: {instance: b, job: sluice, volume: state, severity: ticket}
            exp_annotations:
              summary: "The state volume of b is filling up"
              description: "In a day 55.31MiB would be left."
              action: "Find what grows (sluice_state_database_bytes, sluice_raft_log_bytes, other files), and enlarge the volume in time."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-disk-is-full"
      - eval_time: 30m
        alertname: SluiceDiskStopsWrites
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: page}
            exp_annotations:
              summary: "The disk of a stops its writes"
              description: "The disk is full, unresponsive or broken. The node stores no writes, and cannot be the leader."
              action: "Restart no other node. If the disk is full, free space. If sluice_storage_pending_seconds grows, read the kernel's log. If sluice_storage_failed is 1, restart this node, or replace it if the disk is broken."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-disk-is-full"
          - exp_labels: {instance: c, job: sluice, severity: page}
            exp_annotations:
              summary: "The disk of c stops its writes"
              description: "The disk is full, unresponsive or broken. The node stores no writes, and cannot be the leader."
              action: "Restart no other node. If the disk is full, free space. If sluice_storage_pending_seconds grows, read the kernel's log. If sluice_storage_failed is 1, restart this node, or replace it if the disk is broken."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-disk-is-full"
      - eval_time: 30m
        alertname: SluiceDiskStalls
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "The disk of a stalls repeatedly"
              description: "30 times in an hour."
              action: "Search the log for 'this node is fenced'. Move other work off the disk. If it is healthy but slow (sluice_storage_append_seconds), raise storage.append_timeout."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-is-slow"
      - eval_time: 30m
        alertname: SluiceQueueFull
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, queue: argon2, severity: ticket}
            exp_annotations:
              summary: "a has a full queue: argon2"
              description: "1 a second."
              action: "Compare sluice_queue_length with sluice_queue_max. docs/reference/bounds.md describes each queue."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#requests-fail"
  - name: a cluster that is well rings nothing else either
    interval: 1m
    input_series:
      - series: 'sluice_raft_is_leader{job="sluice",instance="a"}'
        values: '1x30'
      - series: 'sluice_raft_leader_changes_total{job="sluice",instance="a"}'
        values: '2x30'
      - series: 'sluice_raft_peer_silent_seconds{job="sluice",instance="a",peer="b"}'
        values: '0x30'
      - series: 'sluice_raft_voters{job="sluice",instance="a"}'
        values: '3x30'
      - series: 'sluice_gossip_members{job="sluice",instance="a"}'
        values: '3x30'
      - series: 'sluice_raft_servers{job="sluice",instance="a"}'
        values: '3x30'
      - series: 'sluice_raft_commit_index{job="sluice",instance="a"}'
        values: '60000x30'
      - series: 'sluice_raft_applied_index{job="sluice",instance="b"}'
        values: '59999x30'
      - series: 'sluice_state_age_seconds{job="sluice",instance="a"}'
        values: '0.2x30'
      - series: 'sluice_config_last_reload_successful{job="sluice",instance="a"}'
        values: '1x30'
      - series: 'sluice_settings_newest_version{job="sluice",instance="a"}'
        values: '4x30'
      - series: 'sluice_settings_version{job="sluice",instance="a"}'
        values: '4x30'
      - series: 'sluice_build_info{job="sluice",instance="a",version="1"}'
        values: '1x30'
      - series: 'sluice_raft_log_append_duration_seconds_bucket{job="sluice",instance="a",le="0.001"}'
        values: '0+1000x30'
      - series: 'sluice_raft_log_append_duration_seconds_bucket{job="sluice",instance="a",le="+Inf"}'
        values: '0+1000x30'
      - series: 'sluice_raft_last_index{job="sluice",instance="a"}'
        values: '9000x40'
      - series: 'sluice_raft_snapshot_index{job="sluice",instance="a"}'
        values: '8000x40'
      - series: 'sluice_proposals_total{job="sluice",instance="a",outcome="unavailable"}'
        values: '3x30'
      - series: 'sluice_http_requests_total{job="sluice",instance="a",route="/api/v1/auth/verify",method="ANY",status="200"}'
        values: '0+90x30'
      - series: 'sluice_http_request_duration_seconds_bucket{job="sluice",instance="a",group="verify",le="0.05"}'
        values: '0+1000x30'
      - series: 'sluice_http_request_duration_seconds_bucket{job="sluice",instance="a",group="verify",le="+Inf"}'
        values: '0+1000x30'
      - series: 'sluice_password_rejections_total{job="sluice",instance="a"}'
        values: '5x30'
      - series: 'sluice_http_connections_refused_total{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_limit_descriptors_unmatched_total{job="sluice",instance="a",reason="domain"}'
        values: '2x30'
      - series: 'sluice_gateway_upstream_up{job="sluice",instance="a",route="orders",upstream="http://u"}'
        values: '1x30'
      - series: 'sluice_gateway_attempts_total{job="sluice",instance="a",route="orders",upstream="http://u",outcome="answered"}'
        values: '0+90x30'
      - series: 'sluice_http_certificate_expiry_timestamp_seconds{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_grpc_certificate_expiry_timestamp_seconds{job="sluice",instance="a"}'
        values: '9000000x30'
      - series: 'sluice_http_certificate_failing{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_grpc_certificate_failing{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'process_open_fds{job="sluice",instance="a"}'
        values: '90x30'
      - series: 'process_max_fds{job="sluice",instance="a"}'
        values: '1000x30'
      - series: 'sluice_trace_spans_dropped_total{job="sluice",instance="a",reason="full"}'
        values: '4x30'
    alert_rule_test:
      - {eval_time: 30m, alertname: SluiceNoLeader, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceLeaderUnstable, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceMemberSilent, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceQuorumAtRisk, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceMembersMissing, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceReplicationLags, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceStateStale, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceSettingsBehind, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceReloadFailed, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceVersionsDiffer, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceLogSlow, exp_alerts: []}
      - {eval_time: 40m, alertname: SluiceNoSnapshot, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceWritesFailing, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceErrors, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceVerifySlow, exp_alerts: []}
      - {eval_time: 30m, alertname: SluicePasswordsRejected, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceConnectionsRefused, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceDescriptorsUnmatched, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceUpstreamDown, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceRouteDown, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceUpstreamFailing, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceHTTPCertificateExpiring, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceGRPCCertificateExpiring, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceListenerCertificateFailing, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceFileDescriptors, exp_alerts: []}
      - {eval_time: 30m, alertname: SluiceSpansDropped, exp_alerts: []}
  - name: what else can go wrong rings
    interval: 1m
    input_series:
      - series: 'sluice_raft_is_leader{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_raft_leader_changes_total{job="sluice",instance="a"}'
        values: '0+2x30'
      - series: 'sluice_raft_peer_silent_seconds{job="sluice",instance="a",peer="b"}'
        values: '0+60x30'
      - series: 'sluice_raft_voters{job="sluice",instance="a"}'
        values: '3x30'
      - series: 'sluice_gossip_members{job="sluice",instance="a"}'
        values: '2x30'
      - series: 'sluice_raft_servers{job="sluice",instance="a"}'
        values: '3x30'
      - series: 'sluice_raft_commit_index{job="sluice",instance="a"}'
        values: '60000x30'
      - series: 'sluice_raft_applied_index{job="sluice",instance="a"}'
        values: '60000x30'
      - series: 'sluice_raft_applied_index{job="sluice",instance="b"}'
        values: '40000x30'
      - series: 'sluice_state_age_seconds{job="sluice",instance="a"}'
        values: '9x30'
      - series: 'sluice_config_last_reload_successful{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_settings_newest_version{job="sluice",instance="a"}'
        values: '4x30'
      - series: 'sluice_settings_version{job="sluice",instance="a"}'
        values: '3x30'
      - series: 'sluice_raft_log_append_duration_seconds_bucket{job="sluice",instance="a",le="0.25"}'
        values: '0+900x30'
      - series: 'sluice_raft_log_append_duration_seconds_bucket{job="sluice",instance="a",le="0.5"}'
        values: '0+1000x30'
      - series: 'sluice_raft_log_append_duration_seconds_bucket{job="sluice",instance="a",le="+Inf"}'
        values: '0+1000x30'
      - series: 'sluice_raft_last_index{job="sluice",instance="a"}'
        values: '300000x40'
      - series: 'sluice_raft_snapshot_index{job="sluice",instance="a"}'
        values: '0x40'
      - series: 'sluice_proposals_total{job="sluice",instance="a",outcome="unavailable"}'
        values: '0+60x30'
      - series: 'sluice_http_requests_total{job="sluice",instance="a",route="/api/v1/auth/verify",method="ANY",status="503"}'
        values: '0+10x30'
      - series: 'sluice_http_requests_total{job="sluice",instance="a",route="/api/v1/auth/verify",method="ANY",status="200"}'
        values: '0+90x30'
      - series: 'sluice_http_request_duration_seconds_bucket{job="sluice",instance="a",group="verify",le="0.05"}'
        values: '0+900x30'
      - series: 'sluice_http_request_duration_seconds_bucket{job="sluice",instance="a",group="verify",le="0.1"}'
        values: '0+1000x30'
      - series: 'sluice_http_request_duration_seconds_bucket{job="sluice",instance="a",group="verify",le="+Inf"}'
        values: '0+1000x30'
      - series: 'sluice_password_rejections_total{job="sluice",instance="a"}'
        values: '0+60x30'
      - series: 'sluice_http_connections_refused_total{job="sluice",instance="a"}'
        values: '0+120x30'
      - series: 'sluice_limit_descriptors_unmatched_total{job="sluice",instance="a",reason="domain"}'
        values: '0+60x30'
      - series: 'sluice_gateway_upstream_up{job="sluice",instance="a",route="orders",upstream="http://u"}'
        values: '0x30'
      - series: 'sluice_gateway_attempts_total{job="sluice",instance="a",route="orders",upstream="http://u",outcome="failed"}'
        values: '0+10x30'
      - series: 'sluice_gateway_attempts_total{job="sluice",instance="a",route="orders",upstream="http://u",outcome="answered"}'
        values: '0+90x30'
      - series: 'sluice_http_certificate_expiry_timestamp_seconds{job="sluice",instance="a"}'
        values: '88200x30'
      - series: 'sluice_grpc_certificate_expiry_timestamp_seconds{job="sluice",instance="a"}'
        values: '88200x30'
      - series: 'sluice_http_certificate_failing{job="sluice",instance="a"}'
        values: '1x30'
      - series: 'process_open_fds{job="sluice",instance="a"}'
        values: '900x30'
      - series: 'process_max_fds{job="sluice",instance="a"}'
        values: '1000x30'
      - series: 'sluice_trace_spans_dropped_total{job="sluice",instance="a",reason="full"}'
        values: '0+60x30'
    alert_rule_test:
      - eval_time: 30m
        alertname: SluiceNoLeader
        exp_alerts:
          - exp_labels: {job: sluice, severity: page}
            exp_annotations:
              summary: "The cluster has no leader"
              description: "No node of sluice is the leader, so nothing can be written."
              action: "Run sluice cluster status, and start the voters that do not respond. If a majority responds, search the log for 'no leader', and check peer ports, disks and clocks. Recover only if most voters are permanently lost."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#the-majority-is-lost"
      - eval_time: 30m
        alertname: SluiceLeaderUnstable
        exp_alerts:
          - exp_labels: {job: sluice, severity: ticket}
            exp_annotations:
              summary: "The leader changes repeatedly"
              description: "30 changes in 15 minutes."
              action: "Look for a slow disk, a busy CPU or packet loss among the voters. Each election raises sluice_raft_term."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-is-slow"
      - eval_time: 30m
        alertname: SluiceMemberSilent
        exp_alerts:
          - exp_labels: {job: sluice, peer: b, severity: ticket}
            exp_annotations:
              summary: "Member b does not respond to the leader"
              description: "It has been unresponsive for 30m 0s."
              action: "Start the node. If it runs, check the network from the leader to its peer.listen. If it is permanently lost, replace it."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-dies"
      - eval_time: 30m
        alertname: SluiceQuorumAtRisk
        exp_alerts:
          - exp_labels: {job: sluice, severity: page}
            exp_annotations:
              summary: "The cluster cannot lose another voter"
              description: "2 voters respond."
              action: "Do not stop, restart or upgrade any node. Make a backup, and start or replace the unresponsive members."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-dies"
      - eval_time: 30m
        alertname: SluiceMembersMissing
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "a cannot see some members of the cluster"
              description: "It sees 2 by gossip, itself included."
              action: "Start the missing node, or open its gossip port for UDP and TCP. If it is permanently lost, remove it."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#gossip-is-cut"
      - eval_time: 30m
        alertname: SluiceReplicationLags
        exp_alerts:
          - exp_labels: {instance: b, job: sluice, severity: ticket}
            exp_annotations:
              summary: "b lags behind"
              description: "It is 20k entries behind."
              action: "If the lag falls, wait. Otherwise check its disk, its CPU and its connection to the leader. It may not know recent revocations yet."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-is-slow"
      - eval_time: 30m
        alertname: SluiceStateStale
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: page}
            exp_annotations:
              summary: "The state of a may be stale"
              description: "Its age is 9s. An age of -1s means that it was never confirmed."
              action: "Check that the cluster has a leader (sluice_raft_has_leader), that this node reaches its peer port (sluice_raft_last_contact_seconds), and that this node's disk works."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-check-fails"
      - eval_time: 30m
        alertname: SluiceSettingsBehind
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "a cannot run the newest settings, and refuses all requests"
              description: "The newest version is 4."
              action: "Search the log for 'the newest settings do not go with this node'. Restore the missing file, or correct its configuration and restart it, or apply compatible settings."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-check-fails"
      - eval_time: 30m
        alertname: SluiceReloadFailed
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "a could not reload its configuration"
              description: "It continues with the previous configuration, and may not start again."
              action: "Run sluice config check, or search the log for 'configuration not reloaded'. Correct the mistake and reload. Do not restart the node until then."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-check-fails"
      - eval_time: 30m
        alertname: SluiceLogSlow
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "The disk of a is slow"
              description: "One in a hundred writes to the log takes 475ms or more."
              action: "Check whether the disk is shared, throttled or failing (iostat -x 1, dmesg). Give data_dir its own disk. If the cluster's status names a slow disk, restart no other node."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-is-slow"
      - eval_time: 40m
        alertname: SluiceNoSnapshot
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "a takes no snapshots"
              description: "300k entries were written since the last one."
              action: "Search the log for 'snapshot'. A node takes no snapshot that would bring its disk below the critical threshold."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-disk-is-full"
      - eval_time: 30m
        alertname: SluiceWritesFailing
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: page}
            exp_annotations:
              summary: "Writes through a fail"
              description: "1 a second are refused or of unknown outcome."
              action: "Check that there is a leader, and that disks have space. If sluice_proposals_waiting is at sluice_proposals_max, the leader's disk is too slow for the writes."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#requests-fail"
      - eval_time: 30m
        alertname: SluiceErrors
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: page}
            exp_annotations:
              summary: "a returns errors"
              description: "10% of the requests get 500 or 503."
              action: "Find the route in sluice_http_requests_total, search the log for 'request failed', and read /readyz?verbose."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#requests-fail"
      - eval_time: 30m
        alertname: SluiceVerifySlow
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "Checks at a are slow"
              description: "One in a hundred takes 95ms or more."
              action: "Check the CPU. If sluice_password_hashes_running stays at sluice_password_workers, lower auth.argon2.workers or add nodes. sluice_limit_decisions_waited_total shows waits for shares."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-is-slow"
      - eval_time: 30m
        alertname: SluicePasswordsRejected
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: page}
            exp_annotations:
              summary: "Sign-ins at a are refused"
              description: "1 a second find the queue full."
              action: "Compare sluice_password_queue_length with sluice_password_queue_max. Block an attack. For a peak of real users, raise auth.argon2.workers or add nodes."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#too-many-sign-ins"
      - eval_time: 30m
        alertname: SluiceConnectionsRefused
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "a refuses connections"
              description: "2 a second are closed, because their address has too many."
              action: "Put load balancers into trusted_proxies. Block a flood before it reaches the node."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-load-balancer-gets-errors"
      - eval_time: 30m
        alertname: SluiceDescriptorsUnmatched
        exp_alerts:
          - exp_labels: {job: sluice, reason: domain, severity: ticket}
            exp_annotations:
              summary: "Descriptors match no rule, and are not limited"
              description: "1 a second, by their domain."
              action: "Compare Envoy's domain and descriptors with limits.descriptors. Give those that should not count a rule with unlimited = true."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#first-checks"
      - eval_time: 30m
        alertname: SluiceUpstreamDown
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, route: orders, severity: ticket, upstream: "http://u"}
            exp_annotations:
              summary: "a has ejected http://u"
              description: "An upstream of route orders failed and is tried again from time to time."
              action: "Search the log for 'upstream ejected' (sluice_gateway_ejections_total). Check the upstream and the network to it."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#an-upstream-fails"
      - eval_time: 30m
        alertname: SluiceRouteDown
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, route: orders, severity: page}
            exp_annotations:
              summary: "Route orders has no upstream at a"
              description: "All its upstreams failed."
              action: "If all nodes report this, check the upstreams. Otherwise check the network from this node to them."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#an-upstream-fails"
      - eval_time: 30m
        alertname: SluiceUpstreamFailing
        exp_alerts:
          - exp_labels: {job: sluice, route: orders, severity: ticket, upstream: "http://u"}
            exp_annotations:
              summary: "http://u fails"
              description: "10% of the attempts for route orders fail or time out."
              action: "Search the log for 'upstream failed'. Check the upstream's log and load, and the route's timeout."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#an-upstream-fails"
      - eval_time: 30m
        alertname: SluiceHTTPCertificateExpiring
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "The certificate of a expires soon"
              description: "The public listener's certificate expires in 1d 0h 0m 0s."
              action: "Renew it, and replace the files of http.tls_cert and http.tls_key."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-certificate-runs-out"
      - eval_time: 30m
        alertname: SluiceGRPCCertificateExpiring
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "The gRPC certificate of a expires soon"
              description: "It expires in 1d 0h 0m 0s."
              action: "Renew it, and replace the files of grpc.tls_cert and grpc.tls_key."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-certificate-runs-out"
      - eval_time: 30m
        alertname: SluiceListenerCertificateFailing
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "A new certificate of a cannot be loaded"
              description: "An older one is served."
              action: "Search the log for 'certificate not reloaded': the pair may not match, or a file is incomplete or unreadable. Replace the files, then search the log for 'certificate reloaded'. Do not restart."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-certificate-runs-out"
      - eval_time: 30m
        alertname: SluiceFileDescriptors
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "a runs out of file descriptors"
              description: "90% are in use."
              action: "Raise the unit's LimitNOFILE to sluice_files_needed, and restart. If clients leave connections open (sluice_http_connections), lower http.idle_timeout or http.max_connections."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#first-checks"
      - eval_time: 30m
        alertname: SluiceSpansDropped
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, reason: full, severity: ticket}
            exp_annotations:
              summary: "a loses spans"
              description: "1 a second (full)."
              action: "If sluice_trace_send_failures_total increases, search the log for 'spans could not be sent to the collector'. If sluice_trace_queue_length is high, raise tracing.sample_one_in or tracing.queue."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#first-checks"
  - name: versions that differ for hours ring
    interval: 4m
    input_series:
      - series: 'sluice_build_info{job="sluice",instance="a",version="1"}'
        values: '1x120'
      - series: 'sluice_build_info{job="sluice",instance="b",version="2"}'
        values: '1x120'
    alert_rule_test:
      - {eval_time: 5h, alertname: SluiceVersionsDiffer, exp_alerts: []}
      - eval_time: 7h
        alertname: SluiceVersionsDiffer
        exp_alerts:
          - exp_labels: {job: sluice, severity: ticket}
            exp_annotations:
              summary: "The nodes run different versions"
              description: "2 versions run side by side."
              action: "Finish the upgrade, or roll it back."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#an-upgrade-has-gone-wrong"
  - name: keys for secrets at rest after a rotation that came to its end
    interval: 4m
    input_series:
      - series: 'sluice_secrets_keys{job="sluice",instance="a"}'
        values: '1x10 2x20 1x30'
      - series: 'sluice_secrets_keys{job="sluice",instance="b"}'
        values: '1x10 2x22 1x30'
      - series: 'sluice_secrets_key_missing{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_secrets_unopenable{job="sluice",instance="a"}'
        values: '0x10 3x1 0x30'
      - series: 'sluice_secrets_settled{job="sluice",instance="a"}'
        values: '1x10 0x3 1x30'
      - series: 'sluice_secrets_settled{job="sluice",instance="b"}'
        values: '0x30'
    alert_rule_test:
      - {eval_time: 1h, alertname: SluiceSecretsKeyMissing, exp_alerts: []}
      - {eval_time: 1h, alertname: SluiceSecretsUnopenable, exp_alerts: []}
      - {eval_time: 110m, alertname: SluiceSecretsUnsettled, exp_alerts: []}
  - name: keys for secrets at rest that are missing or left ring
    interval: 4m
    input_series:
      - series: 'sluice_secrets_keys{job="sluice",instance="a"}'
        values: '2x30'
      - series: 'sluice_secrets_keys{job="sluice",instance="b"}'
        values: '1x30'
      - series: 'sluice_secrets_key_missing{job="sluice",instance="b"}'
        values: '1x30'
      - series: 'sluice_secrets_unopenable{job="sluice",instance="a"}'
        values: '3x30'
      - series: 'sluice_secrets_settled{job="sluice",instance="a"}'
        values: '0x30'
      - series: 'sluice_secrets_settled{job="sluice",instance="b"}'
        values: '0x30'
    alert_rule_test:
      - eval_time: 10m
        alertname: SluiceSecretsKeyMissing
        exp_alerts:
          - exp_labels: {instance: b, job: sluice, severity: page}
            exp_annotations:
              summary: "b does not have the key for secrets at rest"
              description: "The cluster encrypts with a key that is in none of this node's files. The node continues to serve, but cannot start again."
              action: "Run sluice secret status, or search the log for 'secrets are sealed under a key that this node does not hold'. Copy that key from another node into secrets.previous_key_file, and reload. Do not restart the node until then."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#the-key-for-secrets-at-rest"
      - eval_time: 30m
        alertname: SluiceSecretsUnopenable
        exp_alerts:
          - exp_labels: {job: sluice, severity: ticket}
            exp_annotations:
              summary: "Secrets at rest cannot be decrypted"
              description: "3 records are encrypted with a key that the leader does not have."
              action: "Put the removed key back into secrets.previous_key_file on every node, and reload. If it is lost, responses stored for retries expire within 24 hours, but a node that cannot decrypt signing or gossip keys does not start."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#the-key-for-secrets-at-rest"
      - {eval_time: 50m, alertname: SluiceSecretsUnsettled, exp_alerts: []}
      - eval_time: 70m
        alertname: SluiceSecretsUnsettled
        exp_alerts:
          - exp_labels: {job: sluice, severity: ticket}
            exp_annotations:
              summary: "Secrets at rest are still encrypted with an old key"
              description: "There are 2 keys, and the leader has not found that one is enough."
              action: "If sluice_secrets_checked approaches sluice_secrets_records, wait. Otherwise run sluice secret status, and look for records that the leader cannot decrypt or writes that fail."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#the-key-for-secrets-at-rest"
  - name: a certificate of the operators' listener rings as the others do
    interval: 1m
    input_series:
      - series: 'sluice_admin_certificate_expiry_timestamp_seconds{job="sluice",instance="a"}'
        values: '86400x30'
      - series: 'sluice_admin_certificate_expiry_timestamp_seconds{job="sluice",instance="b"}'
        values: '0x30'
      - series: 'sluice_admin_certificate_failing{job="sluice",instance="a"}'
        values: '1x30'
    alert_rule_test:
      - eval_time: 30m
        alertname: SluiceCertificateEnds
        exp_alerts:
          - exp_labels: {certificate: admin, instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "A certificate of a expires soon: admin"
              description: "It is valid for 23h 30m 0s."
              action: "Renew the certificate that the label names, and replace its files. If your certificates last only weeks, lower the number in this rule."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-certificate-runs-out"
      - eval_time: 30m
        alertname: SluiceCertificateFailing
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "a cannot use a certificate that it was given"
              description: "The previous certificate is still in use."
              action: "Search the log for 'certificate not reloaded': the pair may not match, or a file is incomplete or unreadable. Replace the files, then search the log for 'certificate reloaded'. Do not restart."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-certificate-runs-out"
  - name: usage that piles up or is lost rings, and an old loss does not
    interval: 1m
    input_series:
      - series: 'sluice_usage_lost_total{job="sluice",instance="a"}'
        values: '0+5x30'
      - series: 'sluice_usage_lost_total{job="sluice",instance="b"}'
        values: '7x30'
      - series: 'sluice_usage_journal_bytes{job="sluice",instance="a"}'
        values: '268435456x30'
      - series: 'sluice_usage_journal_bytes{job="sluice",instance="b"}'
        values: '67108864x30'
    alert_rule_test:
      - eval_time: 30m
        alertname: SluiceUsageLost
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: page}
            exp_annotations:
              summary: "a loses usage counts"
              description: "Its journal or its disk is full."
              action: "Free space in data_dir. If sluice_usage_journal_bytes is at 256 MiB, the node cannot write to the cluster: see sluice cluster status. Lost counts do not return."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-disk-is-full"
      - eval_time: 30m
        alertname: SluiceUsageUnsent
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "a cannot send its usage counts"
              description: "Its journal is more than half full."
              action: "Finish an upgrade that is under way. Otherwise look for slow or failing writes. Keep the node's data_dir."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-is-slow"

  - name: the 503s of health checks are not errors, and their 200s hide none
    interval: 1m
    input_series:
      - series: 'sluice_http_requests_total{job="sluice",instance="unready",route="/readyz",status="503"}'
        values: '0+120x20'
      - series: 'sluice_http_requests_total{job="sluice",instance="unready",route="/api/v1/health",status="503"}'
        values: '0+120x20'
      - series: 'sluice_http_requests_total{job="sluice",instance="unready",route="/api/v1/auth/verify",status="200"}'
        values: '0+60x20'
      - series: 'sluice_http_requests_total{job="sluice",instance="failing",route="/readyz",status="200"}'
        values: '0+600x20'
      - series: 'sluice_http_requests_total{job="sluice",instance="failing",route="/livez",status="200"}'
        values: '0+600x20'
      - series: 'sluice_http_requests_total{job="sluice",instance="failing",route="/api/v1/auth/verify",status="500"}'
        values: '0+6x20'
    promql_expr_test:
      - expr: sum by (instance) (ALERTS{alertname="SluiceErrors",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{instance="failing"}'
            value: 1
  - name: a loss of shares rings if it lasts
    interval: 1m
    input_series:
      - series: 'sluice_limit_shortfall_ratio{job="sluice",instance="a",cause="lost"}'
        values: '0 0.34 0.34 0x6 1x10 0x10'
      - series: 'sluice_degraded{job="sluice",instance="a",check="shares"}'
        values: '0x9 1x10 0x10'
    alert_rule_test:
      - {eval_time: 2m, alertname: SluiceSharesLost, exp_alerts: []}
      - {eval_time: 15m, alertname: SluiceDegraded, exp_alerts: []}
      - eval_time: 15m
        alertname: SluiceSharesLost
        exp_alerts:
          - exp_labels: {job: sluice, severity: page}
            exp_annotations:
              summary: "Shares of rates are lost"
              description: "Up to 100% of a rate is lost until it is restored or its window ends. Clients are refused although they are within their limit."
              action: "sluice cluster status shows the limits and when their shares return. sluice limits restore returns the shares now, and shows by how much limits can then be exceeded."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#shares-of-rates-are-lost"
      - {eval_time: 25m, alertname: SluiceSharesLost, exp_alerts: []}
  - name: shares ring if they are out of reach for all nodes
    interval: 1m
    input_series:
      - series: 'sluice_limit_shortfall_ratio{job="sluice",instance="a",cause="silent"}'
        values: '0.34x9 1x10'
      - series: 'sluice_limit_shortfall_ratio{job="sluice",instance="b",cause="silent"}'
        values: '0.67x9 1x10'
    alert_rule_test:
      - {eval_time: 8m, alertname: SluiceSharesOutOfReach, exp_alerts: []}
      - eval_time: 15m
        alertname: SluiceSharesOutOfReach
        exp_alerts:
          - exp_labels: {job: sluice, severity: page}
            exp_annotations:
              summary: "Half or more of a rate is on unreachable nodes"
              description: "Unresponsive nodes hold 100% of a rate."
              action: "sluice cluster status names the nodes. Start them, or repair their gossip. If they are permanently lost, remove them and run sluice limits restore."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#shares-of-rates-are-lost"
  - name: lost allowances ring for an hour
    interval: 1m
    input_series:
      - series: 'sluice_quota_last_loss_timestamp_seconds{job="sluice",instance="a"}'
        values: '0x9 600x80'
      - series: 'sluice_quota_last_loss_timestamp_seconds{job="sluice",instance="b"}'
        values: '0x9 600x80'
    alert_rule_test:
      - eval_time: 5m
        alertname: SluiceAllowancesLost
      - eval_time: 30m
        alertname: SluiceAllowancesLost
        exp_alerts:
          - exp_labels: {job: sluice, severity: ticket}
            exp_annotations:
              summary: "A node has lost the quota units that it had reserved"
              description: "They count as spent until the quotas' windows end: by default at most 1 % of each quota."
              action: "sluice cluster status names the node and the cause. If you did not remove the node, find out why its machine went down. Return the prepaid units that the status names."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#allowances-are-lost"
      - eval_time: 75m
        alertname: SluiceAllowancesLost
  - name: a receiver is down until its queue is full, and recovers
    interval: 1m
    input_series:
      - series: 'sluice_webhook_delay_seconds{job="sluice",instance="a"}'
        values: '0+60x30 0x70'
      - series: 'sluice_webhook_delay_seconds{job="sluice",instance="behind"}'
        values: '0+60x100'
      - series: 'sluice_webhook_last_drop_timestamp_seconds{job="sluice",instance="a"}'
        values: '0x19 1200x80'
    alert_rule_test:
      - {eval_time: 8m, alertname: SluiceWebhookDelayed, exp_alerts: []}
      - eval_time: 25m
        alertname: SluiceWebhookDelayed
        exp_alerts:
          - exp_labels: {job: sluice, severity: ticket}
            exp_annotations:
              summary: "A webhook's events are not delivered"
              description: "Its receiver is down, refuses an event or is too slow. The events wait."
              action: "sluice webhook list names the receiver and the error. Repair the receiver; delivery resumes automatically."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-webhook-fails"
      - {eval_time: 90m, alertname: SluiceWebhookDelayed, exp_alerts: []}
      - {eval_time: 8m, alertname: SluiceWebhookDropsEvents, exp_alerts: []}
      - eval_time: 25m
        alertname: SluiceWebhookDropsEvents
        exp_alerts:
          - exp_labels: {job: sluice, severity: page}
            exp_annotations:
              summary: "A webhook has missed events"
              description: "Its queue was full."
              action: "sluice webhook list names the receiver. Repair it, then give it the missed events from the audit log."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-webhook-fails"
      - {eval_time: 90m, alertname: SluiceWebhookDropsEvents, exp_alerts: []}

  - name: one node differs, and another does not compare
    interval: 1m
    input_series:
      - series: 'sluice_contents_differ{job="sluice",instance="a"}'
        values: '0x4 1x40'
      - series: 'sluice_contents_compared_age_seconds{job="sluice",instance="a"}'
        values: '600x45'
      - series: 'sluice_contents_compared_age_seconds{job="sluice",instance="b"}'
        values: '0+60x45'
    alert_rule_test:
      - {eval_time: 4m, alertname: SluiceContentsDiffer, exp_alerts: []}
      - eval_time: 5m
        alertname: SluiceContentsDiffer
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: page}
            exp_annotations:
              summary: "a has different data from its peers"
              description: "It may be missing a revocation or a grant. If a majority has different data, it refuses requests."
              action: "Run sluice cluster status. Remove the node, move its data directory aside, and let it join again."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-nodes-data-differs"
      - {eval_time: 30m, alertname: SluiceContentsNotCompared, exp_alerts: []}
      - eval_time: 31m
        alertname: SluiceContentsNotCompared
        exp_alerts:
          - exp_labels: {instance: b, job: sluice, severity: ticket}
            exp_annotations:
              summary: "b has not compared its data for half an hour"
              description: "If its data differed from that of its peers, nothing would show it."
              action: "Comparing needs a leader, and a majority of voters whose version supports it. Finish the upgrade, or search the log for 'contents not hashed'."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-nodes-data-differs"

  - name: a node serves in doubt for ten minutes
    interval: 1m
    input_series:
      - series: 'sluice_doubt_since_timestamp_seconds{job="sluice",instance="a"}'
        values: '0x4 300x10 0x10'
      - series: 'sluice_doubt_admitted_units_total{job="sluice",instance="a"}'
        values: '0x4 42x21'
    alert_rule_test:
      - {eval_time: 4m, alertname: SluiceServesInDoubt, exp_alerts: []}
      - eval_time: 10m
        alertname: SluiceServesInDoubt
        exp_alerts:
          - exp_labels: {instance: a, job: sluice, severity: ticket}
            exp_annotations:
              summary: "a serves in doubt"
              description: "Limits may be exceeded since 1970-01-01 00:05:00 +0000 UTC. Units admitted in doubt since the node started: 42."
              action: "Run sluice cluster status, and bring back the nodes that do not respond. After a power loss, the doubt ends with the affected windows."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-check-fails"
      - {eval_time: 20m, alertname: SluiceServesInDoubt, exp_alerts: []}

  - name: two clusters page once, until one is gone
    interval: 1m
    input_series:
      - series: 'sluice_cluster_other_clusters{job="sluice",instance="a"}'
        values: '0x4 1x4 0x10'
      - series: 'sluice_cluster_other_clusters{job="sluice",instance="b"}'
        values: '0x4 1x4 stale'
    alert_rule_test:
      - {eval_time: 4m, alertname: SluiceTwoClusters, exp_alerts: []}
      - eval_time: 5m
        alertname: SluiceTwoClusters
        exp_alerts:
          - exp_labels: {job: sluice, severity: page}
            exp_annotations:
              summary: "Two clusters serve after a recovery"
              description: "A recovery has split sluice. A key that is revoked in one cluster still works in the other."
              action: "sluice cluster status names both clusters. Stop one of them, usually the recovered one, and keep its data."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#two-clusters-serve"
      - {eval_time: 10m, alertname: SluiceTwoClusters, exp_alerts: []}

  # A member that has lost its vote does not endanger the majority.
  - interval: 1m
    input_series:
      - series: 'sluice_raft_voters{job="sluice",instance="a"}'
        values: '3x10'
      - series: 'sluice_raft_peer_silent_seconds{job="sluice",instance="a",peer="b"}'
        values: '0+60x10'
      - series: 'sluice_raft_peer_voter{job="sluice",instance="a",peer="b"}'
        values: '0x10'
    alert_rule_test:
      - {eval_time: 10m, alertname: SluiceQuorumAtRisk, exp_alerts: []}
  - name: a rolling restart of seven nodes rings nothing
    interval: 15s
    input_series:
      # The node needs half a minute to catch up after its start.
      - series: 'sluice_horizon_ahead_seconds{job="sluice",instance="a"}'
        values: '9 9 -5 -20 9x80'
      - series: 'sluice_state_age_seconds{job="sluice",instance="a"}'
        values: '0 0 -1 -1 0x80'
      # Each node leads when it is stopped.
      - series: 'sluice_raft_leader_changes_total{job="sluice",instance="a"}'
        values: '0+1x8 8x80'
      - series: 'sluice_raft_voters{job="sluice",instance="a"}'
        values: '7 6x80'
      - series: 'sluice_limit_wait_seconds_bucket{job="sluice",instance="a",le="0.02"}'
        values: '0x80'
      - series: 'sluice_limit_wait_seconds_bucket{job="sluice",instance="a",le="+Inf"}'
        values: '0+1x28 28x80'
      - series: 'sluice_raft_log_append_duration_seconds_bucket{job="sluice",instance="a",le="0.5"}'
        values: '0x80'
      - series: 'sluice_raft_log_append_duration_seconds_bucket{job="sluice",instance="a",le="+Inf"}'
        values: '0+1x8 8x80'
    promql_expr_test:
      - {eval_time: 20m, expr: 'count_over_time(ALERTS{alertstate="firing"}[20m])', exp_samples: []}
  - name: a node that catches up for long rings as stale, and not for its horizon
    interval: 1m
    input_series:
      - series: 'sluice_horizon_ahead_seconds{job="sluice",instance="a"}'
        values: '-5-60x3'
      - series: 'sluice_state_age_seconds{job="sluice",instance="a"}'
        values: '-1x3'
    promql_expr_test:
      - eval_time: 3m
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        exp_samples: [{labels: '{alertname="SluiceStateStale"}', value: 1}]
  - name: an outage rings once for the cluster or for its node, and refusals of one moment do not
    interval: 1m
    input_series:
      - series: 'sluice_outage{job="sluice",instance="a",code="callers_unauthorized"}'
        values: '0 1 1 0 1x3'
      - series: 'sluice_outage{job="sluice",instance="a",code="callers_without_route"}'
        values: '0 1 1 0 1x3'
      - series: 'sluice_outage{job="sluice",instance="a",code="callers_limited"}'
        values: '0 1 1 0 1x3'
      - series: 'sluice_outage{job="sluice",instance="a",code="callers_unserved"}'
        values: '0 1 1 0 1x3'
      - series: 'sluice_outage{job="sluice",instance="a",code="callers_refused"}'
        values: '0 1 1 0 1x3'
      - series: 'sluice_outage{job="sluice",instance="b",code="callers_refused"}'
        values: '0 1 1 0 1x3'
      - series: 'sluice_outage{job="sluice",instance="b",code="callers_unauthorized"}'
        values: '0 1 1 0 1x3'
      - series: 'sluice_outage{job="sluice",instance="a",code="backup_failing"}'
        values: '0 0 1 0 1x3'
      - series: 'sluice_outage{job="sluice",instance="a",code="access_log_failing"}'
        values: '0 0 1 0 1x3'
      - series: 'sluice_outage{job="sluice",instance="a",code="mail_failing"}'
        values: '0 0 1 0 1x3'
      - series: 'sluice_mail_messages_total{job="sluice",instance="a",outcome="dropped"}'
        values: '0x3 1x3'
      - series: 'sluice_mail_messages_total{job="sluice",instance="b",outcome="dropped"}'
        values: '0x3 1x3'
      - series: 'sluice_mail_messages_total{job="sluice",instance="c",outcome="rejected"}'
        values: '0+5x7'
      - series: 'sluice_outage{job="sluice",instance="a",code="period_begun_early"}'
        values: '0 0 1 0 1x3'
      - series: 'sluice_outage{job="sluice",instance="a",code="routes_gone"}'
        values: '0x3 1x3'
      - series: 'sluice_outage{job="sluice",instance="b",code="routes_gone"}'
        values: '0x3 1x3'
    promql_expr_test:
      - eval_time: 2m
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        exp_samples: []
      - eval_time: 4m
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        exp_samples:
          - {labels: '{alertname="SluiceRoutesGone"}', value: 1}
      - eval_time: 6m
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        exp_samples:
          - {labels: '{alertname="SluiceRoutesGone"}', value: 1}
          - {labels: '{alertname="SluiceBackupFailing"}', value: 1}
          - {labels: '{alertname="SluiceAccessLogFailing"}', value: 1}
          - {labels: '{alertname="SluiceMailFailing"}', value: 2}
          - {labels: '{alertname="SluicePeriodBegunEarly"}', value: 1}
          - {labels: '{alertname="SluiceCallersUnauthorized"}', value: 1}
          - {labels: '{alertname="SluiceCallersWithoutRoute"}', value: 1}
          - {labels: '{alertname="SluiceCallersLimited"}', value: 1}
          - {labels: '{alertname="SluiceCallersUnserved"}', value: 1}
          - {labels: '{alertname="SluiceCallersRefused"}', value: 1}
  - name: a lowered limit rings for as long as it lasts, also while a node restarts
    interval: 1m
    input_series:
      - series: 'sluice_outage{job="sluice",instance="a",code="callers_limited"}'
        values: '1x298 stale 0 1 0'
      - series: 'sluice_outage{job="sluice",instance="b",code="callers_limited"}'
        values: '1x301 0'
    promql_expr_test:
      - eval_time: 300m
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        exp_samples: [{labels: '{alertname="SluiceCallersLimited"}', value: 1}]
      - eval_time: 302m
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        exp_samples: []
  - name: a node that keeps restarting rings while it is down too
    interval: 1m
    input_series:
      - series: 'sluice_outage{job="sluice",instance="a",code="restarting"}'
        values: '0 1 stale'
    promql_expr_test:
      - eval_time: 0m
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        exp_samples: []
      - eval_time: 5m
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        exp_samples:
          - {labels: '{alertname="SluiceNodeRestarting"}', value: 1}
      - eval_time: 8m
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        exp_samples: []
  - name: a wrong clock rings as that, and not as an unready node
    interval: 1m
    input_series:
      - series: 'sluice_ready{job="sluice",instance="a"}'
        values: '1 0x5'
      - series: 'sluice_check_failing{job="sluice",instance="a",check="clock"}'
        values: '0 1 1 0x2'
      - series: 'sluice_check_failing{job="sluice",instance="a",check="limiter"}'
        values: '0 1x5'
    promql_expr_test:
      - eval_time: 2m
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        exp_samples:
          - {labels: '{alertname="SluiceClockWrong"}', value: 1}
      - eval_time: 4m
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        exp_samples:
          - {labels: '{alertname="SluiceNodeNotReady"}', value: 1}
  - name: unstated costs ring if their share rises, or is a half
    interval: 1m
    input_series:
      - series: 'sluice_limit_unpriced_answers_total{job="rises",instance="a"}'
        values: '0+1x90 110+20x30'
      - series: 'sluice_limit_priced_requests_total{job="rises",instance="a"}'
        values: '0+100x121'
      - series: 'sluice_limit_unpriced_answers_total{job="new",instance="a"}'
        values: '_x90 0+10x30'
      - series: 'sluice_limit_priced_requests_total{job="new",instance="a"}'
        values: '_x90 0+100x30'
      - series: 'sluice_limit_unpriced_answers_total{job="always",instance="a"}'
        values: '0+100x121'
      - series: 'sluice_limit_priced_requests_total{job="always",instance="a"}'
        values: '0+100x121'
      - series: 'sluice_limit_unpriced_answers_total{job="steady",instance="a"}'
        values: '0+20x121'
      - series: 'sluice_limit_priced_requests_total{job="steady",instance="a"}'
        values: '0+100x121'
      - series: 'sluice_limit_unpriced_answers_total{job="low",instance="a"}'
        values: '0x90 4+4x30'
      - series: 'sluice_limit_priced_requests_total{job="low",instance="a"}'
        values: '0+100x121'
      - series: 'sluice_limit_unpriced_answers_total{job="quiet",instance="a"}'
        values: '0x110 2x10'
      - series: 'sluice_limit_priced_requests_total{job="quiet",instance="a"}'
        values: '0x110 2x10'
    alert_rule_test:
      - eval_time: 2h
        alertname: SluiceCostsUnstated
        exp_alerts:
          - exp_labels: {job: rises, severity: ticket}
            exp_annotations:
              summary: "Many responses state no final cost"
              description: "20% of the requests that are charged after the response had an estimated or waived cost in the last 15 minutes."
              action: "Run sluice key usage --policy NAME --by owner --since 1h, and read the unstated columns. If many customers have them, check the upstream and refund them. If one customer has most, look for abuse."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#answers-state-no-cost"
          - exp_labels: {job: new, severity: ticket}
            exp_annotations:
              summary: "Many responses state no final cost"
              description: "10% of the requests that are charged after the response had an estimated or waived cost in the last 15 minutes."
              action: "Run sluice key usage --policy NAME --by owner --since 1h, and read the unstated columns. If many customers have them, check the upstream and refund them. If one customer has most, look for abuse."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#answers-state-no-cost"
          - exp_labels: {job: always, severity: ticket}
            exp_annotations:
              summary: "Many responses state no final cost"
              description: "100% of the requests that are charged after the response had an estimated or waived cost in the last 15 minutes."
              action: "Run sluice key usage --policy NAME --by owner --since 1h, and read the unstated columns. If many customers have them, check the upstream and refund them. If one customer has most, look for abuse."
              runbook_url: "https://docs.example.com/sluice/operate/runbook.md#answers-state-no-cost"
  - name: a warning rings once for the cluster, unless a stranger can cause it
    interval: 1m
    input_series:
      - {series: 'sluice_issuer_keys_failing{job="sluice",instance="a",issuer="https://login.example.com"}', values: '1x20'}
      - {series: 'sluice_issuer_keys_failing{job="sluice",instance="b",issuer="https://login.example.com"}', values: '1x20'}
      - {series: 'sluice_issuer_keys_failing{job="sluice",instance="a",issuer="https://brief.example.com"}', values: '0 1 0x18'}
      - {series: 'sluice_warning{job="sluice",instance="a",code="untrusted_balancer"}', values: '1x20'}
      - {series: 'sluice_warning{job="sluice",instance="b",code="untrusted_balancer"}', values: '1x20'}
      - {series: 'sluice_warning{job="sluice",instance="a",code="edited_bodies_refused"}', values: '1x20'}
      - {series: 'sluice_warning{job="sluice",instance="a",code="negative_cost"}', values: '1x20'}
      - {series: 'sluice_warning{job="sluice",instance="a",code="untrusted_headers"}', values: '1x20'}
      - {series: 'sluice_warning{job="sluice",instance="a",code="outer_proxy"}', values: '1x20'}
    promql_expr_test:
      - eval_time: 1m
        expr: 'count by (alertname, issuer) (ALERTS{alertstate="firing"})'
        exp_samples:
          - {labels: '{alertname="SluiceIssuerKeysFailing",issuer="https://login.example.com"}', value: 1}
      - eval_time: 16m
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        exp_samples:
          - {labels: '{alertname="SluiceIssuerKeysFailing"}', value: 1}
          - {labels: '{alertname="SluiceBalancerUntrusted"}', value: 1}
          - {labels: '{alertname="SluiceEditedBodiesRefused"}', value: 1}
          - {labels: '{alertname="SluiceCostNegative"}', value: 1}
