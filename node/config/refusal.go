package config

import (
	"slices"

	"sluice/node/base/tomlfile"
)

// RefusedError lists the findings for which new settings are refused, with their places.
type RefusedError struct {
	Mistakes []tomlfile.Problem
}

// Error returns one line for each finding.
func (e *RefusedError) Error() string { return (&ConfigError{Mistakes: e.Mistakes}).Error() }

// Refuse returns a *RefusedError if a finding of c is more than a warning. An apply and a founding fail on it. What a member has stored,
// or has in its own file, always runs: see leaks.go.
func (c *Config) Refuse(found []Finding) error {
	var mistakes []tomlfile.Problem
	for _, f := range Abridged(slices.DeleteFunc(slices.Clone(found), func(f Finding) bool { return !f.Refused })) {
		mistakes = append(mistakes, c.origins.Problem(f.Setting, "%s", f))
	}
	if mistakes == nil {
		return nil
	}
	return &RefusedError{Mistakes: mistakes}
}
