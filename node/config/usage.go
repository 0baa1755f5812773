package config

import (
	"cmp"

	"sluice/authapi/billing/usage"
	"sluice/authapi/traffic/meter"
	"sluice/node/base/tomlfile"
)

// UsageConfig says how much use over time the cluster keeps, and where its days begin. All nodes should have the same values.
type UsageConfig struct {
	Retention     tomlfile.Duration `toml:"retention"`
	MaxBytes      int64             `toml:"max_bytes"`
	MaxRowsPerDay int64             `toml:"max_rows_per_day"` // 0: the default
	TimeZone      string            `toml:"time_zone"`        // "": UTC
}

var defaultUsage = UsageConfig{
	Retention: tomlfile.Duration(usage.DefaultRetention), MaxBytes: usage.DefaultMaxBytes, MaxRowsPerDay: usage.DefaultMaxRows, TimeZone: "UTC",
}

func (v *validator) usage() {
	if u := v.c.Usage; u != (UsageConfig{}) { // programs that do not know the section get the defaults
		v.between("usage.retention", u.Retention, day, 36500*day)
		v.count("usage.max_bytes", u.MaxBytes, 1<<20, 1<<50)
		v.count("usage.max_rows_per_day", cmp.Or(u.MaxRowsPerDay, usage.DefaultMaxRows), 100, 1e9)
		if _, err := meter.NewZone(u.TimeZone); err != nil {
			v.fail("usage.time_zone", "%s", err.Problem)
		}
	}
}

func (c UsageConfig) api() usage.Settings {
	zone, _ := meter.NewZone(c.TimeZone) // it was validated
	return usage.Settings{Retention: c.Retention.D(), MaxBytes: c.MaxBytes, MaxRows: c.MaxRowsPerDay, Zone: zone}
}
