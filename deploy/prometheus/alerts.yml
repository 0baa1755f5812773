# Alert rules for a Sluice cluster, for Prometheus 2.x. docs/reference/metrics.md explains the metrics; the admin listener of each node
# (admin.listen) serves them at /metrics. The severity "page" means act now, and "ticket" means today. action says what to do.
#
# runbook_url links to the procedure in docs/operate/runbook.md. Replace the example with the address at which you read docs/, here and in the tests:
#     sed -i 's|https://docs.example.com/sluice|https://YOURS|' deploy/prometheus/*.yml deploy/grafana/sluice.json
#
# Check after a change:
#     promtool check rules deploy/prometheus/alerts.yml
#     promtool test rules deploy/prometheus/*_test.yml
groups:
  - name: sluice
    rules:
      # More was admitted than a limit allows. With limits.on_isolation = "strict" that must never be: it is a fault of the
      # program, or of a node that says what is not so (a member of the cluster is trusted). With "available" it is what
      # that setting allows while a node is cut off.
      - alert: SluiceLimitExceeded
        expr: max by (job) (increase(sluice_limit_overadmitted_total[10m])) > 0
        labels:
          severity: page
        annotations:
          summary: "Units were admitted over a limit"
          description: "{{ $value | humanize }} units were over limits in ten minutes, according to the node that found the most."
          action: "On every node, search the log for 'more was admitted than a limit allows'. If limits.on_isolation is available, end the partition (sluice_horizon_ahead_seconds below 0). Otherwise look for unknown members, keep the logs and report it."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#first-checks"

      # The nodes hash their replicated records at the same log entry. A node reports a difference only after it has seen it twice.
      - alert: SluiceContentsDiffer
        expr: sluice_contents_differ == 1
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} has different data from its peers"
          description: "It may be missing a revocation or a grant. If a majority has different data, it refuses requests."
          action: "Run sluice cluster status. Remove the node, move its data directory aside, and let it join again."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-nodes-data-differs"

      - alert: SluiceContentsNotCompared
        expr: sluice_contents_compared_age_seconds > 1800
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has not compared its data for half an hour"
          description: "If its data differed from that of its peers, nothing would show it."
          action: "Comparing needs a leader, and a majority of voters whose version supports it. Finish the upgrade, or search the log for 'contents not hashed'."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-nodes-data-differs"

      # Clients were refused though the cluster had more than a tenth of their limit left: shares do not get to where the
      # traffic is. Only windows in which somebody was refused count.
      - alert: SluiceLimitUnused
        expr: >
          sum by (job) (rate(sluice_limit_unused_windows_total[15m]))
          / sum by (job) (rate(sluice_limit_contested_windows_total[15m])) > 0.1
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "Clients are refused while part of their limit is left"
          description: "On average {{ $value | humanizePercentage }} of the limit was left when a client was refused."
          action: "Look for a node that is down, lost packets (sluice_limit_asks_unanswered_total against sluice_limit_asks_sent_total), or a wrong clock."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#gossip-is-cut"

      # After a power cut, or the removal of a dead node. The losses that any crash causes have the cause "brief", and do not fire this alert.
      - alert: SluiceSharesLost
        expr: max by (job) (sluice_limit_shortfall_ratio{cause="lost"}) > 0
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "Shares of rates are lost"
          description: "Up to {{ $value | humanizePercentage }} of a rate is lost until it is restored or its window ends. Clients are refused although they are within their limit."
          action: "sluice cluster status shows the limits and when their shares return. sluice limits restore returns the shares now, and shows by how much limits can then be exceeded."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#shares-of-rates-are-lost"

      # The minimum leaves out a single node that is cut off, for which all other nodes are silent.
      - alert: SluiceSharesOutOfReach
        expr: min by (job) (sluice_limit_shortfall_ratio{cause="silent"}) >= 0.5
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "Half or more of a rate is on unreachable nodes"
          description: "Unresponsive nodes hold {{ $value | humanizePercentage }} of a rate."
          action: "sluice cluster status names the nodes. Start them, or repair their gossip. If they are permanently lost, remove them and run sluice limits restore."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#shares-of-rates-are-lost"

      # Requests wait for another node's share, and long. A request that waits in vain is refused. "for" is much longer than the range, so
      # the few long waits of a rolling restart do not count.
      - alert: SluiceLimitWaitsLong
        expr: histogram_quantile(0.99, sum by (job, le) (rate(sluice_limit_wait_seconds_bucket[5m]))) > 0.01
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "Requests wait long for shares of other nodes"
          description: "One in a hundred waiting requests waits {{ $value | humanizeDuration }} or more."
          action: "Look for a busy CPU or a slow network. Small limits on many nodes wait more: sluice_limit_decisions_waited_total names the policy, and sluice_limit_wait_timeouts_total counts the refusals."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-is-slow"

      # The node does not hear the log of the cluster any more: it opens no new window ("strict": clients get 503), or goes on by
      # its base shares ("available": limits may be exceeded by them). A node that starts has an old horizon until it has caught up.
      # SluiceStateStale fires if that takes long.
      - alert: SluiceHorizonPassed
        expr: sluice_horizon_ahead_seconds < 0 unless sluice_state_age_seconds == -1
        for: 5s
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} is cut off from the cluster's log"
          description: "Its lease from the leader (the horizon) ends {{ $value | humanizeDuration }} ahead of its clock."
          action: "Check that the cluster has a leader (sluice_raft_has_leader), that this node reaches its peer port (sluice_raft_last_contact_seconds), and that this node's disk works."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-check-fails"

      # A clock is half a second off, which is half of what limits.max_clock_skew allows by default; beyond that the node is
      # unready and does not lead.
      - alert: SluiceClockSkew
        expr: abs(sluice_clock_skew_seconds) > 0.5
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "The clock of {{ $labels.instance }} is off"
          description: "It is {{ $value | humanizeDuration }} away from the median of the cluster's clocks."
          action: "Repair that machine's time service: check its servers, UDP port 123, and a virtual machine's host. sluice_clock_peer_offset_seconds compares the nodes."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-clock-is-off"

      # The clock is beyond limits.max_clock_skew, and the node has stopped serving for that reason.
      - alert: SluiceClockWrong
        expr: sluice_check_failing{check="clock"} == 1
        for: 15s
        labels:
          severity: page
        annotations:
          summary: "The clock of {{ $labels.instance }} is wrong"
          description: "The node is not ready until its clock is right."
          action: "Repair that machine's time service. sluice_clock_skew_seconds says how far the clock is ahead."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-clock-is-off"

      # A node takes no traffic. sluice_check_failing says which check fails, /readyz?verbose on its admin listener why.
      - alert: SluiceNodeNotReady
        # An unready node whose checks all pass is stopping. It may finish slow answers for as long as the systemd unit waits.
        # A wrong clock has its own alert.
        expr: >-
          sluice_ready == 0 unless
          (max without (check) (sluice_check_failing) == 0 and max_over_time(sluice_ready[11m]) == 1)
          unless ignoring (check) sluice_check_failing{check="clock"} == 1
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: "Load balancers skip it, unless it serves in doubt. /readyz?verbose shows why it is not ready."
          action: "Read the lines with [-] in /readyz?verbose (sluice_check_failing). A node that has just started resumes automatically. To see whether it is being stopped, search the log for 'draining'."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-check-fails"

      # A node is down, or its admin listener is out of reach. Its shares are out of reach too, until limits.dead_after has
      # passed and a new window begins.
      - alert: SluiceNodeDown
        expr: up{job=~".*sluice.*"} == 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: "It is down, or its admin listener is unreachable."
          action: "If sluice cluster status shows the node as healthy, check the network and certificate between Prometheus and its admin.listen. Otherwise start it. Take a removed node out of the targets."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-dies"

      # The node counts its own starts. The range bridges the times in which it is down.
      - alert: SluiceNodeRestarting
        expr: max_over_time(sluice_outage{code="restarting"}[6m]) == 1
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} keeps restarting"
          description: "It has started five times in half an hour without being asked to stop, or ten times in 90 minutes."
          action: "Read the node's log from before its last start, and its exit code. Signal 9 usually means that memory ran out."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-keeps-restarting"

      # A disk that a node writes to is nearly full: the node gives up leading while another can. sluice_storage_level says which volume, 1
      # for low, 2 for critical. With all nodes like that new accounts, keys and sessions are refused.
      - alert: SluiceDiskLow
        expr: sluice_storage_level >= 1
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "The {{ $labels.volume }} volume of {{ $labels.instance }} is nearly full"
          description: "The node gives up the leadership if another node can take it. At the critical threshold, it stops storing writes."
          action: "Free space or enlarge the volume, rather than lowering the thresholds. No restart is needed."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-disk-is-full"

      # At this pace of the last six hours a volume comes to its low threshold within a day.
      - alert: SluiceDiskFilling
        expr: >
          predict_linear(sluice_storage_free_bytes[6h], 86400)
          < on (job, instance, volume) sluice_storage_mark_bytes{mark="low"}
          and on (job, instance, volume) sluice_storage_level == 0
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: "The {{ $labels.volume }} volume of {{ $labels.instance }} is filling up"
          description: "In a day {{ $value | humanize1024 }}B would be left."
          action: "Find what grows (sluice_state_database_bytes, sluice_raft_log_bytes, other files), and enlarge the volume in time."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-disk-is-full"

      # A node takes no entries of the log: its disk is full, does not answer, or could not be written. It is out of the load balancer as well
      # (SluiceNodeNotReady), and one more node like that may cost the majority.
      - alert: SluiceDiskStopsWrites
        expr: >
          max by (job, instance) (sluice_storage_level{volume!="limiter"}) >= 2
          or max by (job, instance) (sluice_storage_failed) == 1
          or max by (job, instance) (sluice_storage_pending_seconds) > 10
        for: 30s
        labels:
          severity: page
        annotations:
          summary: "The disk of {{ $labels.instance }} stops its writes"
          description: "The disk is full, unresponsive or broken. The node stores no writes, and cannot be the leader."
          action: "Restart no other node. If the disk is full, free space. If sluice_storage_pending_seconds grows, read the kernel's log. If sluice_storage_failed is 1, restart this node, or replace it if the disk is broken."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-disk-is-full"

      # Writes of the Raft log took so long that the node was fenced, more than once: each time writes stood still for some
      # seconds.
      - alert: SluiceDiskStalls
        expr: increase(sluice_storage_stalls_total[1h]) > 2
        labels:
          severity: ticket
        annotations:
          summary: "The disk of {{ $labels.instance }} stalls repeatedly"
          description: "{{ $value | humanize }} times in an hour."
          action: "Search the log for 'this node is fenced'. Move other work off the disk. If it is healthy but slow (sluice_storage_append_seconds), raise storage.append_timeout."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-is-slow"

      # A queue is full and work is turned away. docs/reference/bounds.md says what that means for each.
      - alert: SluiceQueueFull
        expr: rate(sluice_queue_rejected_total{queue!="shadow_decisions"}[5m]) > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has a full queue: {{ $labels.queue }}"
          description: "{{ $value | humanize }} a second."
          action: "Compare sluice_queue_length with sluice_queue_max. docs/reference/bounds.md describes each queue."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#requests-fail"

      # The node decides, but not as it should; the label says what. /readyz?verbose has it on a line with [!]. docs/reference/metrics.md
      # lists what can be.
      - alert: SluiceDegraded
        expr: sluice_degraded{check!~"configuration|contents|shares|doubt"} == 1 # these have their own alerts
        for: 2m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} is degraded: {{ $labels.check }}"
          description: "It continues to serve. /readyz?verbose shows what is wrong."
          action: "Read the lines with [!] in /readyz?verbose."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-check-fails"

      # Packets came that were made without the cluster's secret (strange), or with it and yet are not understood or not of the
      # node that they name: a node with another secret, versions that do not fit, an address that changed hands, somebody who
      # tries, or somebody who has the secret.
      - alert: SluiceGossipRefused
        expr: >
          rate(sluice_limit_refused_packets_total[5m]) + rate(sluice_limit_foreign_packets_total[5m])
          + rate(sluice_gossip_packets_malformed_total[5m]) + rate(sluice_gossip_packets_strange_total[5m])
          + rate(sluice_gossip_packets_replayed_total[5m]) + rate(sluice_gossip_streams_strange_total[5m]) > 0.1
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} refuses packets from other nodes"
          description: "{{ $value | humanize }} packets a second are invalid, or have the wrong sender."
          action: "Search the log for 'gossip' to find the sender, and compare with sluice_gossip_packets_received_total. Close the port to all but your nodes, compare the nodes' versions and secrets, and look for an old node that still runs. If packets are replayed or you find no cause, replace the gossip key, then the cluster secret."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#gossip-is-cut"

      # A certificate ends within two weeks: clients, callers over gRPC, operators or the other nodes will refuse this node then.
      - alert: SluiceCertificateEnds
        expr: >
          (label_replace(sluice_http_certificate_expiry_timestamp_seconds > 0, "certificate", "http", "", "")
          or label_replace(sluice_grpc_certificate_expiry_timestamp_seconds > 0, "certificate", "grpc", "", "")
          or label_replace(sluice_admin_certificate_expiry_timestamp_seconds > 0, "certificate", "admin", "", "")
          or label_replace(sluice_peer_certificate_expiry_timestamp_seconds > 0, "certificate", "peer", "", "")
          or label_replace(sluice_peer_authority_expiry_timestamp_seconds > 0, "certificate", "peer authority", "", ""))
          - time() < 14 * 86400
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires soon: {{ $labels.certificate }}"
          description: "It is valid for {{ $value | humanizeDuration }}."
          action: "Renew the certificate that the label names, and replace its files. If your certificates last only weeks, lower the number in this rule."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-certificate-runs-out"

      # Files of a certificate hold nothing that could be used: the one before is in use until it ends.
      - alert: SluiceCertificateFailing
        expr: >
          sluice_http_certificate_failing == 1 or sluice_grpc_certificate_failing == 1 or sluice_admin_certificate_failing == 1
          or sluice_peer_certificate_failing == 1
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} cannot use a certificate that it was given"
          description: "The previous certificate is still in use."
          action: "Search the log for 'certificate not reloaded': the pair may not match, or a file is incomplete or unreadable. Replace the files, then search the log for 'certificate reloaded'. Do not restart."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-certificate-runs-out"

      # Nodes are not let in: another secret, cluster or authority, a certificate that has ended, an address that changed hands.
      - alert: SluicePeerRefused
        expr: sum by (instance, job, reason) (rate(sluice_peer_connections_refused_total{reason!~"broken|timeout"}[5m])) > 0.05
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} refuses connections from other nodes: {{ $labels.reason }}"
          description: "{{ $value | humanize }} a second."
          action: "Search the log for 'peer connection refused'. On the other node (sluice_peer_dials_refused_total), search the log for 'peer not reached'. Follow the hint there. If the address is not a node's, close the peer port to it."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#first-checks"

      # The mark, ahead of which no decision may be made, cannot be written: some seconds later the node stops deciding.
      - alert: SluiceMarkFailing
        expr: sluice_limit_mark_failing == 1 or sluice_limit_mark_ahead_seconds < 1
        for: 2s
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} cannot write limiter/limits.mark"
          description: "The node stops making limit decisions when its clock reaches the time in that file."
          action: "Search the log for 'mark cannot be raised': the disk is full, read-only or stalled. sluice_limit_mark_ahead_seconds is the time left. The node resumes once it can write."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-disk-is-full"

      # The file that keeps what was spent over a restart is nearly full. What finds no slot counts in this process, and after a
      # restart of this node the share of such buckets is lost for the window (never exceeded).
      - alert: SluiceRecordsFull
        expr: sluice_limit_records_used / sluice_limit_records_max > 0.9
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "The counters file of {{ $labels.instance }} is nearly full"
          description: "{{ $value | humanizePercentage }} of its slots are in use."
          action: "If the disk is full, free some space. Otherwise raise limits.max_buckets, and restart the nodes one at a time."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-limit-refuses-wrongly"

      # There is no room for a counter of each client: newcomers of a policy share cells, and their limits come sooner. Somebody
      # may be flooding with addresses, or there are more clients than limits.max_buckets has room for.
      - alert: SluiceBucketsFull
        expr: rate(sluice_limit_overflow_decisions_total[5m]) > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has no capacity for more counters"
          description: "{{ $value | humanize }} decisions a second use shared counters, so clients may be refused early."
          action: "Find the busiest policy in sluice_limit_decisions_total; compare sluice_limit_buckets with sluice_limit_buckets_max, of which one policy may fill a quarter. Block a flood of addresses, or raise limits.max_buckets and restart the nodes one at a time."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-limit-refuses-wrongly"

      # A customer has as many buckets or debts as it may have. It may be flooding, or it has more clients than there is room for.
      - alert: SluiceCustomerFillsRoom
        expr: sluice_limit_crowding_customers > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "A customer has reached its maximum of buckets on {{ $labels.instance }}"
          description: "Its requests that need more may be refused. Other customers are not affected."
          action: "sluice cluster status names the customer. Stop a flood and run sluice limits free, or raise limits.max_buckets and restart the nodes one at a time."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-customer-fills-the-memory"

      # The node retries after 10 and 30 seconds, so one failure during an election does not fire this alert.
      - alert: SluiceBackupFailing
        expr: sluice_outage{code="backup_failing"} == 1
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "Backups of {{ $labels.instance }} fail"
          description: "The last scheduled backup was not written."
          action: "sluice cluster status shows the error. Check that the node can write to backup.dir; meanwhile run sluice backup."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#backups-fail"

      # This alert ends when the period really begins. Silence it once you have checked the clocks.
      - alert: SluicePeriodBegunEarly
        expr: max by (job) (sluice_outage{code="period_begun_early"}) == 1
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "A clock has begun the next period of some quotas early"
          description: "What their customers spend now counts in that period, and is billed there."
          action: "Check the time service of all nodes. sluice cluster status says when the period really begins."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-period-has-begun-early"

      - alert: SluiceAccessLogFailing
        expr: sluice_outage{code="access_log_failing"} == 1
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "The access log of {{ $labels.instance }} loses lines"
          description: "Its output is slow, or cannot be written. Requests are not affected."
          action: "sluice cluster status shows the cause. Check that the node can write to access_log.path, and that the disk has space."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#the-access-log-loses-lines"

      - alert: SluiceMailFailing
        expr: sluice_outage{code="mail_failing"} == 1 or on (job, instance) increase(sluice_mail_messages_total{outcome="dropped"}[15m]) > 0
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} cannot send mail"
          description: "Users get no codes to verify an address or to reset a password, and no invitations. Requests are not delayed."
          action: "sluice cluster status shows the mail server's reply. Check the server and [mail], then run sluice mail test ADDRESS on that node."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#mail-fails"

      # The newest backup of a node that is to write one by itself is older than two intervals. What is done since then would be
      # lost with the machines.
      - alert: SluiceBackupOld
        expr: (sluice_backup_age_seconds > 2 * sluice_backup_interval_seconds) and (sluice_backup_interval_seconds > 0)
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has no new backup"
          description: "The newest is {{ $value | humanizeDuration }} old."
          action: "Search the log for 'backup failed' (sluice_backup_failures_total). Check backup.dir, backup.key_file and that there is a leader. The node retries within five minutes (sluice_backup_last_success_timestamp_seconds); meanwhile run sluice backup."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#backups-fail"

      # With on_failure = "serve", a node goes on without a leader, or spends shares that are lost or out of reach.
      - alert: SluiceServesInDoubt
        expr: sluice_doubt_since_timestamp_seconds > 0
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} serves in doubt"
          description: >-
            Limits may be exceeded since {{ $value | humanizeTimestamp }}. Units admitted in doubt since the node started:
            {{ range printf "sluice_doubt_admitted_units_total{job=%q,instance=%q}" $labels.job $labels.instance | query }}{{ .Value | humanize }}{{ end }}.
          action: "Run sluice cluster status, and bring back the nodes that do not respond. After a power loss, the doubt ends with the affected windows."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-check-fails"

      # No node leads: nothing can be written anywhere, and within limits.lease no new window opens.
      - alert: SluiceNoLeader
        expr: >
          max by (job) (sluice_raft_is_leader) == 0
        for: 15s
        labels:
          severity: page
        annotations:
          summary: "The cluster has no leader"
          description: "No node of {{ $labels.job }} is the leader, so nothing can be written."
          action: "Run sluice cluster status, and start the voters that do not respond. If a majority responds, search the log for 'no leader', and check peer ports, disks and clocks. Recover only if most voters are permanently lost."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#the-majority-is-lost"

      # A recovery was made although the other nodes still had a majority. Each cluster takes writes that the other never gets.
      - alert: SluiceTwoClusters
        expr: max by (job) (sluice_cluster_other_clusters) > 0
        labels:
          severity: page
        annotations:
          summary: "Two clusters serve after a recovery"
          description: "A recovery has split {{ $labels.job }}. A key that is revoked in one cluster still works in the other."
          action: "sluice cluster status names both clusters. Stop one of them, usually the recovered one, and keep its data."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#two-clusters-serve"

      # The lead moves again and again: each time writes wait for an election. A rolling restart can move it once for each voter.
      - alert: SluiceLeaderUnstable
        expr: >
          max by (job) (increase(sluice_raft_leader_changes_total[15m])) > 6
          unless max by (job) (increase(sluice_raft_leader_changes_total[15m])) <= 3 + max by (job) (max_over_time(sluice_raft_voters[15m]))
        labels:
          severity: ticket
        annotations:
          summary: "The leader changes repeatedly"
          description: "{{ $value | humanize }} changes in 15 minutes."
          action: "Look for a slow disk, a busy CPU or packet loss among the voters. Each election raises sluice_raft_term."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-is-slow"

      # The leader gets no answer from a member. The cluster goes on, with one less to lose.
      - alert: SluiceMemberSilent
        expr: >
          max by (job, peer) (sluice_raft_peer_silent_seconds) > 30
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "Member {{ $labels.peer }} does not respond to the leader"
          description: "It has been unresponsive for {{ $value | humanizeDuration }}."
          action: "Start the node. If it runs, check the network from the leader to its peer.listen. If it is permanently lost, replace it."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-dies"

      # One more voter lost, and nothing can be written.
      - alert: SluiceQuorumAtRisk
        expr: >
          max by (job) (sluice_raft_voters) - count by (job) (sluice_raft_peer_silent_seconds > 10 unless sluice_raft_peer_voter == 0)
          <= floor(max by (job) (sluice_raft_voters) / 2) + 1
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "The cluster cannot lose another voter"
          description: "{{ $value }} voters respond."
          action: "Do not stop, restart or upgrade any node. Make a backup, and start or replace the unresponsive members."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-dies"

      # Gossip sees fewer nodes than the cluster has: one is down, or its gossip port (UDP and TCP) is out of reach.
      - alert: SluiceMembersMissing
        expr: >
          sluice_gossip_members < sluice_raft_servers
        for: 2m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} cannot see some members of the cluster"
          description: "It sees {{ $value }} by gossip, itself included."
          action: "Start the missing node, or open its gossip port for UDP and TCP. If it is permanently lost, remove it."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#gossip-is-cut"

      # A node is far behind what the cluster has committed: what is new there (a revoked key) it may not know yet.
      - alert: SluiceReplicationLags
        expr: >
          max by (job) (sluice_raft_commit_index) - on (job) group_right () sluice_raft_applied_index > 10000
        for: 2m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} lags behind"
          description: "It is {{ $value | humanize }} entries behind."
          action: "If the lag falls, wait. Otherwise check its disk, its CPU and its connection to the leader. It may not know recent revocations yet."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-is-slow"

      # A node could not confirm for a while that its state is up to date. After auth.max_staleness it refuses credentials (or serves on, with
      # auth.on_stale = "serve").
      - alert: SluiceStateStale
        expr: >
          sluice_state_age_seconds > 3 or sluice_state_age_seconds == -1
        for: 30s
        labels:
          severity: page
        annotations:
          summary: "The state of {{ $labels.instance }} may be stale"
          description: "Its age is {{ $value | humanizeDuration }}. An age of -1s means that it was never confirmed."
          action: "Check that the cluster has a leader (sluice_raft_has_leader), that this node reaches its peer port (sluice_raft_last_contact_seconds), and that this node's disk works."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-check-fails"

      # A node refuses requests, because the newest settings conflict with its configuration or name a missing file. Its log says why.
      - alert: SluiceSettingsBehind
        expr: >
          sluice_settings_newest_version != sluice_settings_version
        for: 2m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} cannot run the newest settings, and refuses all requests"
          description: "The newest version is {{ $value }}."
          action: "Search the log for 'the newest settings do not go with this node'. Restore the missing file, or correct its configuration and restart it, or apply compatible settings."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-check-fails"

      # A node was told to read its configuration again and took over nothing of it. It goes on with the one before; with a mistake in
      # its files it does not start again.
      - alert: SluiceReloadFailed
        expr: >
          sluice_config_last_reload_successful == 0
        for: 2m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} could not reload its configuration"
          description: "It continues with the previous configuration, and may not start again."
          action: "Run sluice config check, or search the log for 'configuration not reloaded'. Correct the mistake and reload. Do not restart the node until then."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-check-fails"

      # Nodes of one cluster run different versions for longer than an upgrade should take.
      - alert: SluiceVersionsDiffer
        expr: >
          count by (job) (count by (job, version) (sluice_build_info)) > 1
        for: 6h
        labels:
          severity: ticket
        annotations:
          summary: "The nodes run different versions"
          description: "{{ $value }} versions run side by side."
          action: "Finish the upgrade, or roll it back."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#an-upgrade-has-gone-wrong"

      # Writing to the log takes long: every write of every client waits for the disks of a majority. This is the early
      # warning. A node that is ejected for its disk raises SluiceNodeNotReady, and slow disks on most nodes raise SluiceDegraded.
      - alert: SluiceLogSlow
        expr: >
          histogram_quantile(0.99, sum by (job, instance, le) (rate(sluice_raft_log_append_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow"
          description: "One in a hundred writes to the log takes {{ $value | humanizeDuration }} or more."
          action: "Check whether the disk is shared, throttled or failing (iostat -x 1, dmesg). Give data_dir its own disk. If the cluster's status names a slow disk, restart no other node."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-is-slow"

      # The log grows and no snapshot is taken: a restart reads all of it, and the disk fills. (raft.snapshot_threshold is 8192 by default; with
      # a far greater one raise the figure here.)
      - alert: SluiceNoSnapshot
        expr: >
          sluice_raft_last_index - sluice_raft_snapshot_index > 200000
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} takes no snapshots"
          description: "{{ $value | humanize }} entries were written since the last one."
          action: "Search the log for 'snapshot'. A node takes no snapshot that would bring its disk below the critical threshold."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-disk-is-full"

      # Writes of clients are refused (503) or end without a known outcome, and not only in the second of an election.
      - alert: SluiceWritesFailing
        expr: >
          sum by (job, instance) (rate(sluice_proposals_total{outcome!="done"}[5m])) > 0.05
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "Writes through {{ $labels.instance }} fail"
          description: "{{ $value | humanize }} a second are refused or of unknown outcome."
          action: "Check that there is a leader, and that disks have space. If sluice_proposals_waiting is at sluice_proposals_max, the leader's disk is too slow for the writes."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#requests-fail"

      # A node fetches again within 30 seconds. "for" is shorter than that of SluiceCallersUnauthorized, so the cause fires first.
      - alert: SluiceIssuerKeysFailing
        expr: max by (job, issuer) (sluice_issuer_keys_failing) == 1
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "The keys of {{ $labels.issuer }} cannot be fetched"
          description: "A node whose sluice_issuer_keys is 0 refuses all of its JWTs. The other nodes use the keys that they have."
          action: "sluice cluster status shows the error. Check the issuer, its jwks_url, and the nodes' way to it."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#the-keys-of-an-issuer-cannot-be-fetched"

      # The next three warnings stay for ten minutes after their last request.
      - alert: SluiceBalancerUntrusted
        expr: max by (job) (sluice_warning{code="untrusted_balancer"}) == 1
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "A balancer seems to be missing in trusted_proxies"
          description: "An internal address forwards all its requests for other clients, so they share its limits."
          action: "sluice cluster status names the address and the cure. Any sender in your network can cause this, so trust only a proxy of yours that writes X-Forwarded-For itself."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-load-balancer-gets-errors"

      - alert: SluiceEditedBodiesRefused
        expr: max by (job) (sluice_warning{code="edited_bodies_refused"}) == 1
        for: 2m
        labels:
          severity: ticket
        annotations:
          summary: "An upstream refuses all streams that Sluice has edited"
          description: "Sluice adds stream_options to their bodies, and the upstream responds with 400 or 422."
          action: "sluice cluster status names the upstream, the cure and its price."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#an-upstream-fails"

      - alert: SluiceCostNegative
        expr: max by (job) (sluice_warning{code="negative_cost"}) == 1
        for: 2m
        labels:
          severity: ticket
        annotations:
          summary: "Responses are free, because their costs add up to less than zero"
          description: "A negative price in cost_per_million outweighs the other fields."
          action: "sluice cluster status names the route. Compare its prices with a real response."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#answers-state-no-cost"

      # If you have removed all routes on purpose, silence this alert. It ends after a day.
      - alert: SluiceRoutesGone
        expr: max by (job) (sluice_outage{code="routes_gone"}) == 1
        labels:
          severity: page
        annotations:
          summary: "The live settings have no routes any more"
          description: "No request reaches an upstream, and no check applies the rules of a route."
          action: "sluice cluster status names the last version that had routes. Go back to it with sluice settings rollback."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#most-callers-are-refused"

      # The next five alerts count callers and not requests, so nobody can fire them without five accounts or owners. The most frequent
      # refusal selects the alert. Every node judges the whole cluster's callers, but only its own 503s. Callers whose keys have reached
      # their own expiry, or who have spent a quota or balance, do not count. The refusals of one moment count for up to 95 seconds, so
      # "for" must be longer than that.
      - alert: SluiceCallersUnauthorized
        expr: max by (job) (sluice_outage{code="callers_unauthorized"}) == 1
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "The credentials of most callers are refused"
          description: "At least five customers, and half of those that were admitted recently, are now refused. The most frequent refusal is a 401."
          action: "Look in sluice audit for keys that were revoked, disabled or given an earlier expiry, and for a restore. Look in sluice settings history for a route whose credentials have changed. If the callers have tokens of another issuer, check its settings."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#most-callers-are-refused"

      - alert: SluiceCallersWithoutRoute
        expr: max by (job) (sluice_outage{code="callers_without_route"}) == 1
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "No route covers the requests of most callers"
          description: "At least five customers, and half of those that were admitted recently, are now refused. The most frequent refusal is a 404 from Sluice, or no_route in a check."
          action: "Look in sluice settings history for a route that was removed or changed, and go back with sluice settings rollback."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#most-callers-are-refused"

      - alert: SluiceCallersLimited
        expr: max by (job) (sluice_outage{code="callers_limited"}) == 1
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "Most callers are suddenly over a limit"
          description: "At least five customers, and half of those that were admitted recently, are now refused. The most frequent refusal is a 429 from a rate, or from a quota that is new, lowered or shared."
          action: "sluice why with one of their keys names the limit. If it was lowered by mistake, go back with sluice settings rollback."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#most-callers-are-refused"

      - alert: SluiceCallersUnserved
        expr: sluice_outage{code="callers_unserved"} == 1
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "Most callers get 503s from {{ $labels.instance }}"
          description: "At least five customers, and half of those that were admitted recently, are now refused. The most frequent refusal is a 503 from Sluice itself."
          action: "sluice why with one of their keys gives the reason. Read /readyz?verbose, and compare sluice_queue_length with sluice_queue_max."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#requests-fail"

      - alert: SluiceCallersRefused
        expr: max by (job) (sluice_outage{code="callers_refused"}) == 1
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "Most callers are refused"
          description: "At least five customers, and half of those that were admitted recently, are now refused. The most frequent refusal is one without its own alert, such as a 402, 403 or 405."
          action: "sluice why with one of their keys gives the reason. If a rule's scopes, plans or methods were changed by mistake, go back with sluice settings rollback."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#most-callers-are-refused"

      # Sluice's own routes answer 500 or 503. (What a gateway's upstream answers is not counted here.) Health checks are left out:
      # SluiceNodeNotReady covers their 503s, and their 200s would hide the clients' errors.
      - alert: SluiceErrors
        expr: >
          sum by (job, instance) (rate(sluice_http_requests_total{route=~"/.*|none",route!~"/livez|/readyz|/api/v1/health|/v1/HealthCheck",status=~"500|503"}[5m]))
          / sum by (job, instance) (rate(sluice_http_requests_total{route=~"/.*|none",route!~"/livez|/readyz|/api/v1/health|/v1/HealthCheck"}[5m])) > 0.02
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} returns errors"
          description: "{{ $value | humanizePercentage }} of the requests get 500 or 503."
          action: "Find the route in sluice_http_requests_total, search the log for 'request failed', and read /readyz?verbose."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#requests-fail"

      # Forward-auth checks are slow, and each request of every client waits for one.
      - alert: SluiceVerifySlow
        expr: >
          histogram_quantile(0.99, sum by (job, instance, le) (rate(sluice_http_request_duration_seconds_bucket{group="verify"}[5m]))) > 0.05
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "Checks at {{ $labels.instance }} are slow"
          description: "One in a hundred takes {{ $value | humanizeDuration }} or more."
          action: "Check the CPU. If sluice_password_hashes_running stays at sluice_password_workers, lower auth.argon2.workers or add nodes. sluice_limit_decisions_waited_total shows waits for shares."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-is-slow"

      # The queue for hashing passwords is full: people who sign in get 503.
      - alert: SluicePasswordsRejected
        expr: >
          rate(sluice_password_rejections_total[5m]) > 0
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "Sign-ins at {{ $labels.instance }} are refused"
          description: "{{ $value | humanize }} a second find the queue full."
          action: "Compare sluice_password_queue_length with sluice_password_queue_max. Block an attack. For a peak of real users, raise auth.argon2.workers or add nodes."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#too-many-sign-ins"

      # Connections are closed since their address has too many (http.max_connections_per_address).
      - alert: SluiceConnectionsRefused
        expr: >
          rate(sluice_http_connections_refused_total[5m]) > 1
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} refuses connections"
          description: "{{ $value | humanize }} a second are closed, because their address has too many."
          action: "Put load balancers into trusted_proxies. Block a flood before it reaches the node."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-load-balancer-gets-errors"

      # Envoy asks about descriptors that no rule counts: they pass. A misspelt domain or entry looks like this.
      - alert: SluiceDescriptorsUnmatched
        expr: >
          sum by (job, reason) (rate(sluice_limit_descriptors_unmatched_total[10m])) > 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: "Descriptors match no rule, and are not limited"
          description: "{{ $value | humanize }} a second, by their {{ $labels.reason }}."
          action: "Compare Envoy's domain and descriptors with limits.descriptors. Give those that should not count a rule with unlimited = true."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#first-checks"

      # An upstream of a gateway route is left out after failures; the route's others take its requests.
      - alert: SluiceUpstreamDown
        expr: >
          sluice_gateway_upstream_up == 0
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} has ejected {{ $labels.upstream }}"
          description: "An upstream of route {{ $labels.route }} failed and is tried again from time to time."
          action: "Search the log for 'upstream ejected' (sluice_gateway_ejections_total). Check the upstream and the network to it."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#an-upstream-fails"

      # All upstreams of a gateway route are left out: clients get 502.
      - alert: SluiceRouteDown
        expr: >
          max by (job, instance, route) (sluice_gateway_upstream_up) == 0
        for: 30s
        labels:
          severity: page
        annotations:
          summary: "Route {{ $labels.route }} has no upstream at {{ $labels.instance }}"
          description: "All its upstreams failed."
          action: "If all nodes report this, check the upstreams. Otherwise check the network from this node to them."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#an-upstream-fails"

      # Attempts at an upstream fail or time out, though not so many in a row that it is left out.
      - alert: SluiceUpstreamFailing
        expr: >
          sum by (job, route, upstream) (rate(sluice_gateway_attempts_total{outcome=~"failed|timeout"}[5m]))
          / sum by (job, route, upstream) (rate(sluice_gateway_attempts_total[5m])) > 0.05
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.upstream }} fails"
          description: "{{ $value | humanizePercentage }} of the attempts for route {{ $labels.route }} fail or time out."
          action: "Search the log for 'upstream failed'. Check the upstream's log and load, and the route's timeout."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#an-upstream-fails"

      # Customers pay estimates, or nothing. Some share is normal if clients can stop streams, so the alert needs twice the share
      # of the day before, or a half. A few broken answers at a quiet time do not count.
      - alert: SluiceCostsUnstated
        expr: >
          sum by (job) (rate(sluice_limit_unpriced_answers_total[15m]))
          / sum by (job) (rate(sluice_limit_priced_requests_total[15m])) > 0.05
          and sum by (job) (increase(sluice_limit_unpriced_answers_total[15m])) >= 5
          unless sum by (job) (rate(sluice_limit_unpriced_answers_total[15m]))
          / sum by (job) (rate(sluice_limit_priced_requests_total[15m]))
          < clamp_max(
          2 * sum by (job) (rate(sluice_limit_unpriced_answers_total[1d] offset 1h))
          / sum by (job) (rate(sluice_limit_priced_requests_total[1d] offset 1h)), 0.5)
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "Many responses state no final cost"
          description: "{{ $value | humanizePercentage }} of the requests that are charged after the response had an estimated or waived cost in the last 15 minutes."
          action: "Run sluice key usage --policy NAME --by owner --since 1h, and read the unstated columns. If many customers have them, check the upstream and refund them. If one customer has most, look for abuse."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#answers-state-no-cost"

      # A name in http.acme.domains has no certificate, or its renewal is late. These certificates may live for only days.
      - alert: SluiceCertificateOverdue
        expr: max by (job) (sluice_acme_certificates_overdue) > 0
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: "A certificate is overdue"
          description: "The cluster has not got a domain's first certificate, or has not renewed one in time. The status names the domain."
          action: "sluice cluster status shows when it expires, the authority's error and the likely cure. Then run sluice cert renew NAME."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-certificate-is-overdue"

      # A certificate that clients get is in the last tenth of its life, and has less than three days left. Renewals come much earlier.
      - alert: SluiceCertificateAboutToExpire
        expr: >
          min by (job, certificate) (sluice_served_certificate_expiry_timestamp_seconds - time()
          < clamp_max(sluice_served_certificate_lifetime_seconds / 10, 3 * 86400))
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The certificate of {{ $labels.certificate }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}"
          description: "Clients cannot connect to a node whose certificate has expired."
          action: "For a domain, follow sluice cluster status, then run sluice cert renew NAME. For a setting, replace its files on every node."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-certificate-runs-out"

      # The certificate in http.tls_cert is in use, and ends within two weeks.
      - alert: SluiceHTTPCertificateExpiring
        expr: >
          (sluice_http_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires soon"
          description: "The public listener's certificate expires in {{ $value | humanizeDuration }}."
          action: "Renew it, and replace the files of http.tls_cert and http.tls_key."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-certificate-runs-out"

      # The certificate of the listener for gRPC ends within two weeks.
      - alert: SluiceGRPCCertificateExpiring
        expr: >
          (sluice_grpc_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "The gRPC certificate of {{ $labels.instance }} expires soon"
          description: "It expires in {{ $value | humanizeDuration }}."
          action: "Renew it, and replace the files of grpc.tls_cert and grpc.tls_key."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-certificate-runs-out"

      # The files of a certificate hold no pair that can be loaded: an older one is served, until it ends.
      - alert: SluiceListenerCertificateFailing
        expr: >
          sluice_http_certificate_failing == 1 or sluice_grpc_certificate_failing == 1
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "A new certificate of {{ $labels.instance }} cannot be loaded"
          description: "An older one is served."
          action: "Search the log for 'certificate not reloaded': the pair may not match, or a file is incomplete or unreadable. Replace the files, then search the log for 'certificate reloaded'. Do not restart."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-certificate-runs-out"

      # The process has nearly as many files and connections open as it may.
      - alert: SluiceFileDescriptors
        expr: >
          process_open_fds{job=~".*sluice.*"} / process_max_fds{job=~".*sluice.*"} > 0.8
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} runs out of file descriptors"
          description: "{{ $value | humanizePercentage }} are in use."
          action: "Raise the unit's LimitNOFILE to sluice_files_needed, and restart. If clients leave connections open (sluice_http_connections), lower http.idle_timeout or http.max_connections."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#first-checks"

      # Spans are lost: the collector does not take them, or not fast enough. Requests do not wait for it.
      - alert: SluiceSpansDropped
        expr: >
          sum by (job, instance, reason) (rate(sluice_trace_spans_dropped_total[5m])) > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} loses spans"
          description: "{{ $value | humanize }} a second ({{ $labels.reason }})."
          action: "If sluice_trace_send_failures_total increases, search the log for 'spans could not be sent to the collector'. If sluice_trace_queue_length is high, raise tracing.sample_one_in or tracing.queue."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#first-checks"

      # The cluster seals under a key that this node does not hold: it does not start again.
      - alert: SluiceSecretsKeyMissing
        expr: sluice_secrets_key_missing == 1
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} does not have the key for secrets at rest"
          description: "The cluster encrypts with a key that is in none of this node's files. The node continues to serve, but cannot start again."
          action: "Run sluice secret status, or search the log for 'secrets are sealed under a key that this node does not hold'. Copy that key from another node into secrets.previous_key_file, and reload. Do not restart the node until then."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#the-key-for-secrets-at-rest"

      # Something is sealed under a key that the leader does not hold.
      - alert: SluiceSecretsUnopenable
        expr: max by (job) (sluice_secrets_unopenable) > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "Secrets at rest cannot be decrypted"
          description: "{{ $value }} records are encrypted with a key that the leader does not have."
          action: "Put the removed key back into secrets.previous_key_file on every node, and reload. If it is lost, responses stored for retries expire within 24 hours, but a node that cannot decrypt signing or gossip keys does not start."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#the-key-for-secrets-at-rest"

      # There are several keys for secrets at rest, and the leader does not come to the point where one is enough. It takes a minute or two, and
      # longer with millions of records.
      - alert: SluiceSecretsUnsettled
        expr: max by (job) (sluice_secrets_keys) > 1 and max by (job) (sluice_secrets_settled) == 0
        for: 1h
        labels:
          severity: ticket
        annotations:
          summary: "Secrets at rest are still encrypted with an old key"
          description: "There are {{ $value }} keys, and the leader has not found that one is enough."
          action: "If sluice_secrets_checked approaches sluice_secrets_records, wait. Otherwise run sluice secret status, and look for records that the leader cannot decrypt or writes that fail."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#the-key-for-secrets-at-rest"

      # A rotation of the key for secrets at rest was begun and not brought to its end.
      - alert: SluiceSecretsKeyLeft
        expr: sluice_secrets_keys > 1
        for: 3d
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} still has an old key for secrets at rest"
          description: "It has {{ $value }} keys."
          action: "Finish the rotation (sluice_secrets_key_rotated): sluice secret status says whether to rotate or to remove the old key. Keep that key for older backups."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#the-key-for-secrets-at-rest"

      # Requests go on, and the node is ready, so nothing else shows the loss. The alert ends after an hour.
      - alert: SluiceAllowancesLost
        expr: time() - max by (job) (sluice_quota_last_loss_timestamp_seconds > 0) < 3600
        labels:
          severity: ticket
        annotations:
          summary: "A node has lost the quota units that it had reserved"
          description: "They count as spent until the quotas' windows end: by default at most 1 % of each quota."
          action: "sluice cluster status names the node and the cause. If you did not remove the node, find out why its machine went down. Return the prepaid units that the status names."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#allowances-are-lost"

      # Requests go on, so nothing else shows that invoices will be too low.
      - alert: SluiceUsageLost
        expr: increase(sluice_usage_lost_total[15m]) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} loses usage counts"
          description: "Its journal or its disk is full."
          action: "Free space in data_dir. If sluice_usage_journal_bytes is at 256 MiB, the node cannot write to the cluster: see sluice cluster status. Lost counts do not return."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-disk-is-full"

      # A node sends at 128 MiB at the latest, and loses counts at 256 MiB.
      - alert: SluiceUsageUnsent
        expr: sluice_usage_journal_bytes > 128 * 1024 * 1024
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} cannot send its usage counts"
          description: "Its journal is more than half full."
          action: "Finish an upgrade that is under way. Otherwise look for slow or failing writes. Keep the node's data_dir."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-node-is-slow"

      # Every node reports the same queues. The minimum ignores a node that is behind.
      - alert: SluiceWebhookDelayed
        expr: min by (job) (sluice_webhook_delay_seconds) > 300
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: "A webhook's events are not delivered"
          description: "Its receiver is down, refuses an event or is too slow. The events wait."
          action: "sluice webhook list names the receiver and the error. Repair the receiver; delivery resumes automatically."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-webhook-fails"

      - alert: SluiceWebhookDropsEvents
        expr: time() - max by (job) (sluice_webhook_last_drop_timestamp_seconds > 0) < 3600
        labels:
          severity: page
        annotations:
          summary: "A webhook has missed events"
          description: "Its queue was full."
          action: "sluice webhook list names the receiver. Repair it, then give it the missed events from the audit log."
          runbook_url: "https://docs.example.com/sluice/operate/runbook.md#a-webhook-fails"
