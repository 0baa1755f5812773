package metrics

import (
	"fmt"

	"sluice/authapi/base/histogram"
	"sluice/authapi/password"
)

// histogram writes one histogram's samples. labels come before le.
func (o *samples) histogram(labels string, r histogram.Reading) {
	prefix := labels
	if prefix != "" {
		prefix += ","
	}
	var sum uint64
	for i, bound := range r.Bounds {
		sum += r.Counts[i]
		o.add("_bucket", fmt.Sprintf("%sle=\"%g\"", prefix, bound.Seconds()), float64(sum))
	}
	sum += r.Counts[len(r.Bounds)]
	o.add("_bucket", prefix+`le="+Inf"`, float64(sum))
	o.add("_sum", labels, r.Sum.Seconds())
	o.add("_count", labels, float64(sum))
}

var requestMetrics = []metric{
	{"sluice_http_requests_total", kindCounter, "Requests to the public listener by route, method and response status.", func(s *scrape, out *samples) {
		for _, r := range s.API.Edge.Traffic().Requests() {
			out.add("", fmt.Sprintf("route=%q,method=%q,status=%q", r.Route, r.Method, r.Status), float64(r.Count))
		}
	}},
	{"sluice_http_request_duration_seconds", kindHistogram, "How long requests took by group of routes, from the end of their header to the beginning of the response.", func(s *scrape, out *samples) {
		for _, d := range s.API.Edge.Traffic().RequestDurations() {
			out.histogram(fmt.Sprintf("group=%q", d.Group), d.Reading)
		}
	}},
	{"sluice_grpc_call_duration_seconds", kindHistogram, "How long gRPC calls took, except streams, if gRPC is enabled.", func(s *scrape, out *samples) {
		if s.GRPC == nil {
			return
		}
		for _, d := range s.GRPC.Durations() {
			out.histogram(fmt.Sprintf("method=%q", d.Method), d.Reading)
		}
	}},
	{"sluice_gateway_upstream_duration_seconds", kindHistogram, "How long upstreams took to begin their responses.", func(s *scrape, out *samples) {
		for _, d := range s.API.Gateway.UpstreamDurations() {
			out.histogram(fmt.Sprintf("route=%q,upstream=%q", d.Route, d.URL), d.Reading)
		}
	}},

	{"sluice_credential_cache_hits_total", kindCounter, "Well-formed credentials found in the cache.", one(func(s *scrape) float64 { return float64(s.cache.Hits) })},
	{"sluice_credential_cache_misses_total", kindCounter, "Well-formed credentials looked up in the replicated state, including invalid ones.", one(func(s *scrape) float64 { return float64(s.cache.Misses) })},
	{"sluice_credential_cache_entries", kindGauge, "Credentials in the cache.", one(func(s *scrape) float64 { return float64(s.cache.Entries) })},
	{"sluice_credential_cache_entries_max", kindGauge, "Estimated capacity of the credential cache.", one(func(s *scrape) float64 { return float64(s.cache.Room) })},
	{"sluice_credential_cache_bytes", kindGauge, "Memory of the credentials in the cache. auth.credential_cache_bytes is the maximum.", one(func(s *scrape) float64 { return float64(s.cache.Bytes) })},

	{"sluice_password_workers", kindGauge, "Maximum number of passwords hashed at the same time (auth.argon2.workers).", ofPasswords(func(p *password.Count) float64 { return float64(p.Workers) })},
	{"sluice_password_hashes_running", kindGauge, "Passwords being hashed now.", ofPasswords(func(p *password.Count) float64 { return float64(p.Running) })},
	{"sluice_password_queue_length", kindGauge, "Requests that wait for their password to be hashed.", ofPasswords(func(p *password.Count) float64 { return float64(p.Waiting) })},
	{"sluice_password_queue_max", kindGauge, "Maximum number of requests that may wait for a password hash (auth.argon2.queue).", ofPasswords(func(p *password.Count) float64 { return float64(p.Room) })},
	{"sluice_password_rejections_total", kindCounter, "Requests refused because the password queue was full, or because their wait timed out.", ofPasswords(func(p *password.Count) float64 { return float64(p.Rejected) })},
	{"sluice_password_wait_seconds", kindHistogram, "How long requests waited in the password queue before their turn came.", func(s *scrape, out *samples) {
		out.histogram("", s.passwords.Waits)
	}},
	{"sluice_password_hash_duration_seconds", kindHistogram, "How long password hashes took, without the wait.", func(s *scrape, out *samples) {
		out.histogram("", s.passwords.Hashes)
	}},
}

func ofPasswords(read func(*password.Count) float64) func(*scrape, *samples) {
	return one(func(s *scrape) float64 { return read(&s.passwords) })
}
