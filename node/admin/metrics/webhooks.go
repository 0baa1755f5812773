package metrics

var webhookMetrics = []metric{
	{"sluice_webhook_pending_events", kindGauge, "Events that wait in the queues of all webhooks.",
		one(func(s *scrape) float64 { return float64(s.webhooks.Pending) })},
	{"sluice_webhook_delay_seconds", kindGauge, "Age of the oldest event that waits for a webhook; 0 if no event waits.",
		one(func(s *scrape) float64 { return s.webhooks.Delay.Seconds() })},
	{"sluice_webhook_deliveries_total", kindCounter, "Events that receivers have accepted from this node.",
		one(func(s *scrape) float64 { return float64(s.webhooks.Deliveries) })},
	{"sluice_webhook_failures_total", kindCounter, "Failed attempts of this node to deliver an event. The leader retries them.",
		one(func(s *scrape) float64 { return float64(s.webhooks.Failures) })},
	{"sluice_webhook_last_drop_timestamp_seconds", kindGauge, "When an event last found a webhook's queue full, in Unix time; 0 for never.",
		one(func(s *scrape) float64 { return float64(s.webhooks.DroppedAt / 1000) })},
}
