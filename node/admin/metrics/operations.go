package metrics

import (
	"fmt"
	"time"

	"sluice/authapi/base/queue"
	"sluice/node/cluster/peer"
)

var membershipMetrics = []metric{
	{"sluice_cluster_other_clusters", kindGauge, "Other clusters that serve alongside this one because of a recovery. Anything but 0 means that their data diverges.", one(func(s *scrape) float64 {
		return float64(len(s.Membership.OtherClusters()))
	})},
	{"sluice_cluster_dead_nodes_removed_total", kindCounter, "Members that this node removed as the leader because they were dead for longer than membership.dead_server_cleanup.", one(func(s *scrape) float64 {
		return float64(s.Membership.DeadRemoved())
	})},
}

var traceMetrics = []metric{
	{"sluice_trace_spans_sent_total", kindCounter, "Spans that the collector accepted.", one(func(s *scrape) float64 { return float64(s.traces.Sent) })},
	{"sluice_trace_spans_dropped_total", kindCounter, "Spans dropped: the queue was full, or their batch could not be sent.", func(s *scrape, out *samples) {
		stats := s.traces
		out.add("", `reason="full"`, float64(stats.Full))
		out.add("", `reason="failed"`, float64(stats.Failed))
	}},
	{"sluice_trace_send_failures_total", kindCounter, "Batches of spans that could not be sent.", one(func(s *scrape) float64 { return float64(s.traces.Failures) })},
	{"sluice_trace_queue_length", kindGauge, "Spans that wait to be sent.", one(func(s *scrape) float64 { return float64(s.traces.Waiting) })},
}

var accessLogMetrics = []metric{
	{"sluice_access_log_dropped_lines_total", kindCounter, "Lines of the access log that were not written, because its output was slow or failed.", one(func(s *scrape) float64 {
		return float64(s.AccessLog.Dropped())
	})},
}

// backupMetrics are 0 on a node without scheduled backups.
var backupMetrics = []metric{
	{"sluice_backup_interval_seconds", kindGauge, "Seconds between this node's scheduled backups; 0 if they are off.", one(func(s *scrape) float64 {
		if s.Config.Backup.Dir == "" {
			return 0
		}
		return time.Duration(s.Config.Backup.Interval).Seconds()
	})},
	{"sluice_backup_age_seconds", kindGauge, "Age of the newest backup in the backup directory; without one, seconds since this node's schedule started.", one(func(s *scrape) float64 {
		if s.Config.Backup.Dir == "" {
			return 0
		}
		return s.backups.Age.Seconds()
	})},
	{"sluice_backup_last_success_timestamp_seconds", kindGauge, "When the newest backup in the backup directory was made, in Unix time; 0 without a backup.", one(func(s *scrape) float64 {
		return float64(s.backups.LastMillis) / 1000
	})},
	{"sluice_backup_failures_total", kindCounter, "Scheduled backups that failed; each is retried.", one(func(s *scrape) float64 {
		return float64(s.backups.Failures)
	})},
	{"sluice_backup_last_bytes", kindGauge, "Size of the last scheduled backup that this process wrote.", one(func(s *scrape) float64 {
		return float64(s.backups.Bytes)
	})},
	{"sluice_backup_last_duration_seconds", kindGauge, "Duration of the last scheduled backup that this process wrote.", one(func(s *scrape) float64 {
		return s.backups.Took.Seconds()
	})},
}

// adminMetrics are about the operators' listener, which is there whenever they are read.
var adminMetrics = []metric{
	{"sluice_admin_refused_total", kindCounter, "Refused requests to the admin listener, by reason.", func(s *scrape, out *samples) {
		for name, count := range s.Admin.Access().RefusedCalls {
			out.add("", fmt.Sprintf("reason=%q", name), float64(count))
		}
	}},
	{"sluice_admin_certificate_expiry_timestamp_seconds", kindGauge, "When the admin listener's certificate expires, in Unix time; 0 without TLS.", one(func(s *scrape) float64 {
		return s.AdminCertificates.Expiry()
	})},
	{"sluice_admin_certificate_failing", kindGauge, "Whether the admin listener's certificate files failed to load, so that the previous certificate is in use.", one(func(s *scrape) float64 {
		return flag(s.AdminCertificates.Failing())
	})},
}

// reloadMetrics have the names and the meaning of Prometheus' own.
var reloadMetrics = []metric{
	{"sluice_config_last_reload_successful", kindGauge, "Whether the last load of the configuration succeeded, at startup or on a reload.", one(func(s *scrape) float64 {
		_, problem := s.LastReload()
		return flag(problem == nil)
	})},
	{"sluice_config_last_reload_success_timestamp_seconds", kindGauge, "When the configuration was last loaded successfully, in Unix time.", one(func(s *scrape) float64 {
		taken, _ := s.LastReload()
		return float64(taken.Unix())
	})},
}

// secretsMetrics are about the key for secrets at rest. What the leader alone knows is 0 elsewhere.
var secretsMetrics = []metric{
	{"sluice_secrets_keys", kindGauge, "Keys for secrets at rest that this node holds.", one(func(s *scrape) float64 {
		return float64(s.Sealer.Keys())
	})},
	{"sluice_secrets_key_rotated", kindGauge, "Whether the key in use is the first one of this node's configuration.", one(func(s *scrape) float64 {
		return flag(s.Sealer.Ring().Rotated())
	})},
	{"sluice_secrets_key_missing", kindGauge, "Whether the cluster encrypts with a key that this node does not hold. The node cannot restart without that key.", one(func(s *scrape) float64 {
		return flag(s.Rotation.KeyMissing())
	})},
	{"sluice_secrets_records", kindGauge, "Records with encrypted data, at the leader's last count; 0 on other nodes.", ofResealing(func(r *peer.Sealing) int { return r.Records })},
	{"sluice_secrets_checked", kindGauge, "Encrypted records that the leader has checked in its current pass; 0 on other nodes.", ofResealing(func(r *peer.Sealing) int { return r.Checked })},
	{"sluice_secrets_unopenable", kindGauge, "Encrypted records that the leader cannot decrypt with any of its keys; 0 on other nodes.", ofResealing(func(r *peer.Sealing) int { return r.Unopenable })},
	{"sluice_secrets_resealed", kindGauge, "Records that the leader has re-encrypted after the last key rotation; 0 on other nodes.", ofResealing(func(r *peer.Sealing) int { return r.Resealed })},
	{"sluice_secrets_settled", kindGauge, "Whether the leader has found that no record needs a previous key; 0 on other nodes.", ofResealing(func(r *peer.Sealing) int {
		if r.Done {
			return 1
		}
		return 0
	})},
}

func ofResealing(read func(*peer.Sealing) int) func(*scrape, *samples) {
	return one(func(s *scrape) float64 { return float64(read(s.Rotation.Sealing())) })
}

// queues lists this node's queues with their bounds. docs/operate/sizing.md describes what happens when each is full.
func (s *scrape) queues() []queue.Count {
	return append([]queue.Count{
		s.proposals.Own, s.proposals.Forwarded, s.network.Calls, s.backups.Readers, s.Admin.Imports(), s.proposals.Barriers, s.gossip.Inbox,
	}, s.API.Queues()...)
}

func ofQueues(read func(queue.Count) float64) func(*scrape, *samples) {
	return func(s *scrape, out *samples) {
		for _, q := range s.queues() {
			out.add("", fmt.Sprintf("queue=%q", q.Name), read(q))
		}
	}
}

var queueMetrics = []metric{
	{"sluice_queue_length", kindGauge, "Items waiting in a queue, or in progress if the work has no queue.", ofQueues(func(q queue.Count) float64 { return float64(q.Length) })},
	{"sluice_queue_max", kindGauge, "Maximum number of items in a queue.", ofQueues(func(q queue.Count) float64 { return float64(q.Max) })},
	{"sluice_queue_rejected_total", kindCounter, "Items rejected because the queue was full.", ofQueues(func(q queue.Count) float64 { return float64(q.Rejected) })},
}
