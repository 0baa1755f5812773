package routes

// Advice implements tomlfile.Adviser.
func (*Entry) Advice(key string) string { return advice(key) }

// Advice implements tomlfile.Adviser.
func (Rule) Advice(key string) string { return advice(key) }

func advice(key string) string {
	switch key {
	case "limit", "limits", "rate", "rate_limit", "window", "window_seconds", "burst", "algorithm", "policy", "policies":
		return `to limit a route, add a [[limits.policies]] entry with name, routes = ["the route's name"], limit, window and by: ` +
			`by = ["key"] counts only keys, so add a second one with by = ["user"] for signed-in users, ` +
			"and an anonymous_limit in the route for visitors (docs/protect/limits.md)"
	case "public", "open", "auth", "authentication", "no_auth", "require_auth", "anonymous", "allow_anonymous":
		return `to admit requests without a credential, write rules = [{ methods = ["GET"], anonymous = true }] in the route, and give it an anonymous_limit`
	}
	return ""
}
