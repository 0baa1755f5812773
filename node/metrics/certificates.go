package metrics

import "strconv"

var certificateMetrics = []metric{
	{"sluice_acme_certificate_expiry_timestamp_seconds", kindGauge, "When the certificate of a name in http.acme.domains expires, in Unix time; 0 until it has one.",
		func(s *scrape, out *samples) {
			for _, d := range s.Domains.Status() {
				var expiry int64
				if d.ExpiresAt != nil {
					expiry = d.ExpiresAt.Unix()
				}
				out.add("", "domain="+strconv.Quote(d.Name), float64(expiry))
			}
		}},
	{"sluice_acme_certificates_overdue", kindGauge, "Names in http.acme.domains whose first certificate or renewal is overdue.",
		one(func(s *scrape) (overdue float64) {
			for _, d := range s.Domains.Status() {
				overdue += flag(d.Overdue)
			}
			return overdue
		})},
}
