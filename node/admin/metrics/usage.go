package metrics

var usageMetrics = []metric{
	{"sluice_usage_journal_bytes", kindGauge, "Size of the counts that this node has not sent to the cluster yet. The journal holds 256 MiB.",
		func(s *scrape, out *samples) { out.add("", "", float64(s.Meter.Bytes())) }},
	{"sluice_usage_lost_total", kindCounter, "Requests that are missing from usage because the journal or the disk was full.",
		func(s *scrape, out *samples) { out.add("", "", float64(s.Meter.Lost())) }},
	{"sluice_usage_stored_bytes", kindGauge, "Size of usage in the replicated state. Above usage.max_bytes, the oldest days lose their detail.",
		func(s *scrape, out *samples) {
			if extent, err := s.FSM.View().UsageExtent(); err == nil {
				out.add("", "", float64(extent.Bytes))
			}
		}},
}
