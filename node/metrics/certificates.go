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
	{"sluice_acme_certificate_overdue", kindGauge, "Whether the first certificate or the renewal of a name in http.acme.domains is overdue.",
		func(s *scrape, out *samples) {
			for _, d := range s.Domains.Status() {
				out.add("", "domain="+strconv.Quote(d.Name), flag(d.Overdue))
			}
		}},
}
