package metrics

import (
	"crypto/x509"
	"maps"
	"slices"
	"strconv"
)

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
	{"sluice_served_certificate_expiry_timestamp_seconds", kindGauge, "When a certificate that clients get over HTTPS or gRPC expires, in Unix time.",
		eachServed(func(c *x509.Certificate) int64 { return c.NotAfter.Unix() })},
	{"sluice_served_certificate_lifetime_seconds", kindGauge, "The whole lifetime of a certificate that clients get over HTTPS or gRPC.",
		eachServed(func(c *x509.Certificate) int64 { return c.NotAfter.Unix() - c.NotBefore.Unix() })},
}

// eachServed writes a value for each certificate that clients get. The label is its domain, or the setting that names its file.
func eachServed(value func(*x509.Certificate) int64) func(*scrape, *samples) {
	return func(s *scrape, out *samples) {
		served := s.Domains.Served()
		if c := s.GRPCCertificates.Current(); c != nil {
			served["grpc.tls_cert"] = c.Leaf
		}
		for _, name := range slices.Sorted(maps.Keys(served)) {
			out.add("", "certificate="+strconv.Quote(name), float64(value(served[name])))
		}
	}
}
