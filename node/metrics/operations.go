package metrics

import (
	"fmt"
	"time"

	"sluice/authapi"
	"sluice/node/gate"
	"sluice/node/peer"
)

var membershipMetrics = []metric{
	{"sluice_cluster_dead_nodes_removed_total", kindCounter, "Members that this node removed as the leader since they were dead for longer than membership.dead_server_cleanup.", one(func(s *scrape) float64 {
		return float64(s.Membership.DeadRemoved())
	})},
}

var traceMetrics = []metric{
	{"sluice_trace_spans_sent_total", kindCounter, "Spans that the collector took.", one(func(s *scrape) float64 { return float64(s.traces.Sent) })},
	{"sluice_trace_spans_dropped_total", kindCounter, "Spans dropped: the queue was full, or their batch could not be sent.", func(s *scrape, out *samples) {
		stats := s.traces
		out.add("", `reason="full"`, float64(stats.Full))
		out.add("", `reason="failed"`, float64(stats.Failed))
	}},
	{"sluice_trace_send_failures_total", kindCounter, "Batches of spans that could not be sent.", one(func(s *scrape) float64 { return float64(s.traces.Failures) })},
	{"sluice_trace_queue_length", kindGauge, "Spans that wait to be sent.", one(func(s *scrape) float64 { return float64(s.traces.Waiting) })},
}

// backupMetrics are 0 on a node that writes none by itself, but for the failures and sizes of before.
var backupMetrics = []metric{
	{"sluice_backup_interval_seconds", kindGauge, "How often this node writes a backup by itself; 0 for never.", one(func(s *scrape) float64 {
		if s.Config.Backup.Dir == "" {
			return 0
		}
		return time.Duration(s.Config.Backup.Interval).Seconds()
	})},
	{"sluice_backup_age_seconds", kindGauge, "How old the newest backup in its directory is; without one, for how long this node has been to write one.", one(func(s *scrape) float64 {
		if s.Config.Backup.Dir == "" {
			return 0
		}
		return s.backups.Age.Seconds()
	})},
	{"sluice_backup_last_success_timestamp_seconds", kindGauge, "When the newest backup in its directory was made, in Unix time; 0 for none.", one(func(s *scrape) float64 {
		return float64(s.backups.LastMillis) / 1000
	})},
	{"sluice_backup_failures_total", kindCounter, "Backups by schedule that failed; each is tried again.", one(func(s *scrape) float64 {
		return float64(s.backups.Failures)
	})},
	{"sluice_backup_last_bytes", kindGauge, "Size of the last backup by schedule that this process wrote.", one(func(s *scrape) float64 {
		return float64(s.backups.Bytes)
	})},
	{"sluice_backup_last_duration_seconds", kindGauge, "How long that took.", one(func(s *scrape) float64 {
		return s.backups.Took.Seconds()
	})},
}

// adminMetrics are about the operators' listener, which is there whenever they are read.
var adminMetrics = []metric{
	{"sluice_admin_refused_total", kindCounter, "Calls of the admin listener that were not let in, by reason.", func(s *scrape, out *samples) {
		for name, count := range s.Admin.Access().RefusedCalls {
			out.add("", fmt.Sprintf("reason=%q", name), float64(count))
		}
	}},
	{"sluice_admin_certificate_expiry_timestamp_seconds", kindGauge, "When the certificate of the admin listener ends, in Unix time; 0 without TLS.", one(func(s *scrape) float64 {
		return s.AdminCertificates.Expiry()
	})},
	{"sluice_admin_certificate_failing", kindGauge, "Whether the admin listener's files hold no pair that could be loaded, so that an older one is in use.", one(func(s *scrape) float64 {
		return flag(s.AdminCertificates.Failing())
	})},
}

// reloadMetrics have the names and the meaning of Prometheus' own.
var reloadMetrics = []metric{
	{"sluice_config_last_reload_successful", kindGauge, "Whether the configuration was taken over when it was last read, at the start or by a reload.", one(func(s *scrape) float64 {
		_, problem := s.LastReload()
		return flag(problem == nil)
	})},
	{"sluice_config_last_reload_success_timestamp_seconds", kindGauge, "When a configuration was last taken over, in Unix time.", one(func(s *scrape) float64 {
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
	{"sluice_secrets_key_missing", kindGauge, "Whether the cluster seals under a key that this node does not hold: it does not start again without it.", one(func(s *scrape) float64 {
		return flag(s.Rotation.KeyMissing())
	})},
	{"sluice_secrets_records", kindGauge, "Records that hold something sealed, as the leader counted them last; 0 elsewhere.", ofResealing(func(r *peer.Sealing) int { return r.Records })},
	{"sluice_secrets_checked", kindGauge, "Of them, those that the leader has looked at in its present look at all; 0 elsewhere.", ofResealing(func(r *peer.Sealing) int { return r.Checked })},
	{"sluice_secrets_unopenable", kindGauge, "Of them, those that none of the leader's keys opens; 0 elsewhere.", ofResealing(func(r *peer.Sealing) int { return r.Unopenable })},
	{"sluice_secrets_resealed", kindGauge, "Records that the leader has sealed anew since the key in use was made so; 0 elsewhere.", ofResealing(func(r *peer.Sealing) int { return r.Resealed })},
	{"sluice_secrets_settled", kindGauge, "Whether the leader has found that nothing needs another key any more; 0 elsewhere.", ofResealing(func(r *peer.Sealing) int {
		if r.Done {
			return 1
		}
		return 0
	})},
}

func ofResealing(read func(*peer.Sealing) int) func(*scrape, *samples) {
	return one(func(s *scrape) float64 { return float64(read(s.Rotation.Sealing())) })
}

// queues lists all that waits for something on this node, and the bounds of it. docs/resources.md has what happens beyond each.
func (s *scrape) queues() []authapi.QueueCount {
	var list []authapi.QueueCount
	for _, q := range []gate.Count{
		s.proposals.Own, s.proposals.Forwarded, s.network.Calls, s.backups.Readers, s.Admin.Imports(), s.proposals.Barriers, s.gossip.Inbox,
	} {
		list = append(list, authapi.QueueCount(q))
	}
	return append(list, s.API.Queues()...)
}

func ofQueues(read func(authapi.QueueCount) float64) func(*scrape, *samples) {
	return func(s *scrape, out *samples) {
		for _, q := range s.queues() {
			out.add("", fmt.Sprintf("queue=%q", q.Name), read(q))
		}
	}
}

var queueMetrics = []metric{
	{"sluice_queue_length", kindGauge, "What waits in a queue, or is being worked on where it has no queue before it.", ofQueues(func(q authapi.QueueCount) float64 { return float64(q.Length) })},
	{"sluice_queue_max", kindGauge, "How much may.", ofQueues(func(q authapi.QueueCount) float64 { return float64(q.Max) })},
	{"sluice_queue_rejected_total", kindCounter, "What was turned away since it was full.", ofQueues(func(q authapi.QueueCount) float64 { return float64(q.Rejected) })},
}
