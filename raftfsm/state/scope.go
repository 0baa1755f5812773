package state

import (
	"slices"
	"strings"
)

// ScopeAllows reports whether one of the granted scopes grants need. Scopes are "<resource>:<action>",
// "<resource>:*" or "*"; a wildcard in need is granted only by one at least as wide. An empty need is never granted.
// Wait-free, allocates nothing.
func ScopeAllows(granted []string, need string) bool {
	if need == "" {
		return false
	}
	for _, scope := range granted {
		if scope == "*" || scope == need {
			return true
		}
		resource, wild := strings.CutSuffix(scope, ":*")
		if wild && resource != "" && len(need) > len(resource)+1 && need[len(resource)] == ':' && need[:len(resource)] == resource {
			return true
		}
	}
	return false
}

// ScopesWithin returns the part of scopes that granted grants. A wildcard that is wider than what is granted is narrowed to the
// granted scopes.
func ScopesWithin(scopes, granted []string) []string {
	var within []string
	add := func(scope string) {
		if !slices.Contains(within, scope) {
			within = append(within, scope)
		}
	}
	for _, scope := range scopes {
		if ScopeAllows(granted, scope) {
			add(scope)
			continue
		}
		for _, part := range granted {
			if ScopeAllows([]string{scope}, part) {
				add(part)
			}
		}
	}
	return within
}

// ScopeCovers reports whether granted grants every one of wanted; true if nothing is wanted.
func ScopeCovers(granted, wanted []string) bool {
	for _, need := range wanted {
		if !ScopeAllows(granted, need) {
			return false
		}
	}
	return true
}
