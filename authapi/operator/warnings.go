package operator

import (
	"context"

	"sluice/authapi/operator/consequence"
	"sluice/authapi/replica"
)

// This file passes warnings to operators. Package consequence finds those about single changes, and package transfer those about
// imports.

type warningsKey struct{}

// WithWarnings returns a context in which changes of the cluster of s pass their warnings to fn.
func WithWarnings(ctx context.Context, s *Service, fn func(warning string)) context.Context {
	source := consequence.Source{State: s.cfg.State, Settings: s.cfg.Settings, Clock: s.cfg.Clock, Limits: s.cfg.Limits, AllKeys: true}
	return replica.WithWatcher(context.WithValue(ctx, warningsKey{}, fn), source.Watch(nil, fn))
}

// Warn passes warnings to the function of [WithWarnings], if ctx has one.
func Warn(ctx context.Context, warnings ...string) {
	fn, wanted := ctx.Value(warningsKey{}).(func(string))
	if !wanted {
		return
	}
	for _, warning := range warnings {
		fn(warning)
	}
}
