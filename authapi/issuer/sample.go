package issuer

import (
	"encoding/json"
	"maps"
	"slices"
	"time"
)

// Sample describes a made-up access token.
type Sample struct {
	Audience string
	Scopes   []string
	Plan     string              // "" for none
	Claims   map[string][]string // further ones, by the names that a require has
}

// SampleToken checks a made-up token like one whose signature is valid. s must be the result of [Settings.Keeping]. The error is
// a *Refusal.
func SampleToken(s Settings, sample *Sample, now time.Time) (*Token, error) {
	e := &entry{Settings: s.withDefaults()}
	claims := maps.Clone(sample.Claims)
	if claims == nil {
		claims = map[string][]string{}
	}
	names := &e.Claims
	for name, value := range map[string]string{names.User: "user", names.Organization: "organization", names.Owner: "owner"} {
		if claims[name] == nil {
			claims[name] = []string{value}
		}
	}
	add := func(name string, values ...string) { claims[name] = slices.Concat(claims[name], values) }
	add(names.Audience, sample.Audience)
	add(names.Scopes[0], sample.Scopes...)
	if sample.Plan != "" {
		add(names.Plan, sample.Plan)
	}
	var o object
	for name, values := range claims {
		var one any = values
		if len(values) == 1 {
			one = values[0]
		}
		text, err := json.Marshal(one)
		if err != nil {
			return nil, err
		}
		o = o.with(name, value(text))
	}
	return e.token(o, true, now)
}
