package policy_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

// What applications are told gives exactly the scopes that a rule admits.
func TestCountedScopes_AreWhatRulesAdmit(t *testing.T) {
	t.Parallel()
	all := []string{"*", "a:*", "a:read", "a:write", "ab:*", "ab:read", "tokens:*", "tokens:read"}
	random := rand.New(rand.NewPCG(1, 2))
	some := func() []string {
		list := slices.DeleteFunc(slices.Clone(all), func(string) bool { return random.IntN(4) > 0 })
		random.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
		return list
	}
	for range 2000 {
		c, scopes, list := policy.NewCatalog([]string{"a", "ab"}, nil), some(), some()
		c.UseSelfService(new(append(list, list...)))
		counted := c.CountedScopes(true, scopes)
		if len(slices.Compact(slices.Sorted(slices.Values(counted)))) != len(counted) {
			t.Fatalf("scopes %q, list %q: got %q, want no scope twice", scopes, list, counted)
		}
		for _, need := range append(slices.Clone(all), "a:other", "other:read") {
			if got, want := state.ScopeAllows(counted, need), state.ScopeAllows(scopes, need) && state.ScopeAllows(list, need); got != want {
				t.Fatalf("scopes %q, list %q: %q gives %s: %t, want %t", scopes, list, counted, need, got, want)
			}
		}
	}
}
