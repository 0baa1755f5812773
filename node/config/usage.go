package config

import (
	"sluice/authapi/usage"
	"sluice/node/tomlfile"
)

// UsageConfig says how much use over time the cluster keeps. The leader's values count.
type UsageConfig struct {
	Retention tomlfile.Duration `toml:"retention"`
	MaxBytes  int64             `toml:"max_bytes"`
}

var defaultUsage = UsageConfig{Retention: tomlfile.Duration(usage.DefaultRetention), MaxBytes: usage.DefaultMaxBytes}

func (v *validator) usage() {
	if u := v.c.Usage; u != (UsageConfig{}) { // programs that do not know the section get the defaults
		v.between("usage.retention", u.Retention, day, 36500*day)
		v.count("usage.max_bytes", u.MaxBytes, 1<<20, 1<<50)
	}
}

func (c UsageConfig) api() usage.Settings {
	return usage.Settings{Retention: c.Retention.D(), MaxBytes: c.MaxBytes}
}
