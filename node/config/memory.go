package config

import "sluice/authapi/apiconfig"

const (
	defaultMaxAllowances = 2_000_000
	defaultMaxBuckets    = 1 << 22
)

// These sizes are bytes of heap.
const (
	// baseMemory is what a busy node needs for its database, its log and its connections.
	baseMemory  = 128 << 20
	quotaBytes  = 2000
	bucketBytes = 64
)

// FitMemory lowers the bounds of quotas, buckets and cached credentials, so that together they fit into a process with limit
// bytes. It changes only the settings that have their default values, and reports whether it has lowered any.
func (c *Config) FitMemory(limit int64) (lowered bool) {
	fifth := max(limit-baseMemory, limit/2, 20<<20) / 5
	fit := func(value, usual, most int64) int64 {
		if value != usual || value <= most {
			return value
		}
		lowered = true
		return most
	}
	l := &c.Limits
	l.MaxAllowances = int(fit(int64(l.MaxAllowances), defaultMaxAllowances, 2*fifth/quotaBytes))
	l.MaxBuckets = int(fit(int64(l.MaxBuckets), defaultMaxBuckets, 2*fifth/bucketBytes))
	c.Auth.CredentialCacheBytes = fit(c.Auth.CredentialCacheBytes, apiconfig.DefaultCredentialCacheBytes, fifth)
	return lowered
}
