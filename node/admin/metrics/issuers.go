package metrics

import (
	"fmt"

	"sluice/authapi/issuer"
)

var issuerMetrics = []metric{
	{"sluice_issuer_keys", kindGauge, "Another issuer's signature keys that this node has.",
		ofIssuers(func(c *issuer.Count) float64 { return float64(c.Keys) })},
	{"sluice_issuer_keys_failing", kindGauge, "Whether the last attempt to fetch the issuer's keys has failed, or has found no usable key.",
		ofIssuers(func(c *issuer.Count) float64 { return flag(c.KeysFailing) })},
	{"sluice_issuer_last_fetch_timestamp_seconds", kindGauge, "When the keys in force were fetched from the issuer, by this node or by the peer that gave them, in Unix time; 0 for never.",
		ofIssuers(func(c *issuer.Count) float64 { return float64(c.FetchedAt) })},
	{"sluice_issuer_fetches_total", kindCounter, "Attempts to fetch the issuer's keys.",
		ofIssuers(func(c *issuer.Count) float64 { return float64(c.Fetches) })},
	{"sluice_issuer_fetch_failures_total", kindCounter, "Failed attempts to fetch the issuer's keys. The previous keys stay valid.",
		ofIssuers(func(c *issuer.Count) float64 { return float64(c.FetchFailures) })},
	{"sluice_issuer_introspections_total", kindCounter, "Requests to the issuer about opaque tokens.",
		ofIssuers(func(c *issuer.Count) float64 { return float64(c.Introspections) })},
	{"sluice_issuer_introspection_failures_total", kindCounter, "Requests about opaque tokens that got no usable response.",
		ofIssuers(func(c *issuer.Count) float64 { return float64(c.IntrospectionFailures) })},
}

func ofIssuers(read func(*issuer.Count) float64) func(*scrape, *samples) {
	return func(s *scrape, out *samples) {
		for _, c := range s.API.Credentials.Issuers().Counts() {
			out.add("", fmt.Sprintf("issuer=%q", c.Issuer), read(&c))
		}
	}
}
