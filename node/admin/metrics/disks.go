package metrics

import (
	"fmt"

	"sluice/node/cluster/consensus"
)

// ofVolumes reads a metric for each volume.
func ofVolumes(read func(v consensus.VolumeStats, add func(labels string, value float64))) func(*scrape, *samples) {
	return func(s *scrape, out *samples) {
		for _, v := range s.disks.Volumes {
			read(v, func(labels string, value float64) { out.add("", fmt.Sprintf("volume=%q", v.Name)+labels, value) })
		}
	}
}

var diskMetrics = []metric{
	{"sluice_storage_free_bytes", kindGauge, "Free space on the volume of the Raft log, the state, or the limiter's records, at the last check.", ofVolumes(func(v consensus.VolumeStats, add func(string, float64)) {
		add("", float64(v.Space.Free))
	})},
	{"sluice_storage_size_bytes", kindGauge, "Size of the volume of the Raft log, the state, or the limiter's records.", ofVolumes(func(v consensus.VolumeStats, add func(string, float64)) {
		add("", float64(v.Space.Size))
	})},
	{"sluice_storage_mark_bytes", kindGauge, "Free space below which a volume counts as low or critical.", ofVolumes(func(v consensus.VolumeStats, add func(string, float64)) {
		add(`,mark="low"`, float64(v.Low))
		add(`,mark="critical"`, float64(v.Critical))
	})},
	{"sluice_storage_level", kindGauge, "0: enough space. 1: low; the node is not the leader if another can be. 2: critical; the node accepts no log entries.", ofVolumes(func(v consensus.VolumeStats, add func(string, float64)) {
		add("", float64(v.Level))
	})},
	{"sluice_storage_failed", kindGauge, "Whether the log or the state could not be written. The node then cannot be the leader until it is restarted.", one(func(s *scrape) float64 {
		return flag(s.disks.Failed)
	})},
	{"sluice_storage_append_seconds", kindHistogram, "How long writes of the Raft log took.", func(s *scrape, out *samples) {
		out.histogram("", s.disks.Appends)
	}},
	{"sluice_storage_pending_seconds", kindGauge, "Age of the oldest unfinished write to the Raft log (append) or to the state (apply).", func(s *scrape, out *samples) {
		out.add("", `operation="append"`, s.disks.Appending.Seconds())
		out.add("", `operation="apply"`, s.disks.Applying.Seconds())
	}},
	{"sluice_storage_stalls_total", kindCounter, "Times that a disk write stalled. The node then withdraws from leadership, unless the other disks are slow too.", one(func(s *scrape) float64 { return float64(s.disks.Stalls) })},
	{"sluice_storage_handovers_total", kindCounter, "Times that this node handed leadership over because its disk was slow or nearly full.", one(func(s *scrape) float64 { return float64(s.disks.Transfers) })},
	{"sluice_storage_refused_appends_total", kindCounter, "Appends to the Raft log refused for lack of space.", one(func(s *scrape) float64 { return float64(s.disks.RefusedAppends) })},
	{"sluice_storage_refused_writes_total", kindCounter, "Clients' writes that this node refused as the leader for lack of space.", one(func(s *scrape) float64 { return float64(s.disks.RefusedWrites) })},
	{"sluice_state_value_log_collections_total", kindCounter, "Garbage collections of Badger's value log, which run once an hour.", one(func(s *scrape) float64 { return float64(s.disks.Collections) })},
	{"sluice_state_value_log_rewrites_total", kindCounter, "Garbage collections that rewrote a file of Badger's value log.", one(func(s *scrape) float64 { return float64(s.disks.Rewritten) })},
	{"sluice_state_database_bytes", kindGauge, "Disk space used by Badger's tables and value log. The latest changes are not in a table yet.", func(s *scrape, out *samples) {
		tables, values := s.FSM.Size()
		out.add("", `part="tables"`, float64(tables))
		out.add("", `part="values"`, float64(values))
	}},
	{"sluice_files_limit", kindGauge, "File descriptors that the process may have; 0 if unknown.", one(func(s *scrape) float64 { return float64(s.FilesLimit) })},
	{"sluice_files_needed", kindGauge, "File descriptors that the configured connections and the node itself may need.", one(func(s *scrape) float64 { return float64(s.FilesNeeded) })},
}
