package metrics

var mailMetrics = []metric{
	{"sluice_mail_queued_messages", kindGauge, "Mails that this node is sending, or will try again.",
		one(func(s *scrape) float64 { return float64(s.API.Mail.Status().Queued) })},
	{"sluice_mail_messages_total", kindCounter, "Mails by their outcome: sent if the server accepted them, rejected if it refused their recipient, or dropped if this node gave up.",
		func(s *scrape, out *samples) {
			status := s.API.Mail.Status()
			out.add("", `outcome="sent"`, float64(status.Sent))
			out.add("", `outcome="rejected"`, float64(status.Rejected.Count))
			out.add("", `outcome="dropped"`, float64(status.Dropped.Count))
		}},
}
