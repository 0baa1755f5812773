package config

import (
	"sluice/limiter/calendar"
	"sluice/node/base/logging"
)

func (r RuleConfig) calendar() (calendar.Window, *calendar.Error) {
	return calendar.New(r.Window.String(), r.TimeZone, r.AnchorDay)
}

// windowName tells windows apart as buckets do.
func (r RuleConfig) windowName() string {
	if w, err := r.calendar(); err == nil {
		return w.String()
	}
	return r.Window.String()
}

// seconds returns the length by which to compare windows.
func (r RuleConfig) seconds() float64 {
	if w, err := r.calendar(); err == nil {
		return float64(w.Seconds())
	}
	return r.Window.D().Seconds()
}

// fillRule gives the rule at key the defaults that depend on its other settings.
func (c *Config) fillRule(key string, r *RuleConfig) {
	if _, named := c.origins.Exactly(key + ".algorithm"); r.Window.IsPeriod() && !named {
		r.Algorithm = "fixed_window"
	}
	r.fillBurst()
}

func (v *validator) calendar(key string, r RuleConfig) {
	switch _, err := r.calendar(); {
	case err != nil && err.Field == "window":
		v.fail(key+".window", "%s if time_zone or anchor_day is set, not %s", err.Problem, r.Window)
	case err != nil:
		v.fail(key+"."+err.Field, "%s", err.Problem)
	case r.Algorithm != "fixed_window":
		v.fail(key+".algorithm", `want "fixed_window" for a calendar window, not %s`, logging.Quote(r.Algorithm))
	}
}

// Advice implements tomlfile.Adviser.
func (RuleConfig) Advice(key string) string {
	if key == "window_seconds" {
		return `write the window with its unit, as in window = "60s"`
	}
	return ""
}
