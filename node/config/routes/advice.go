package routes

// Advice implements tomlfile.Adviser.
func (*Entry) Advice(key string) string { return limitAdvice(key) }

// Advice implements tomlfile.Adviser.
func (Rule) Advice(key string) string { return limitAdvice(key) }

func limitAdvice(key string) string {
	switch key {
	case "limit", "limits", "rate", "rate_limit", "window", "window_seconds", "burst", "algorithm", "policy", "policies":
		return `to limit a route, add a [[limits.policies]] entry with name, by = ["key"], routes = ["the route's name"], ` +
			"limit and window (docs/protect/limits.md)"
	}
	return ""
}
