package policy_test

import (
	"testing"

	"sluice/authapi/policy"
)

func TestDomains_TheMostSpecificRuleWins(t *testing.T) {
	t.Parallel()
	path := func(value string) []policy.DescriptorEntry {
		return []policy.DescriptorEntry{{Key: "path", Value: value}}
	}
	d := policy.Domains{}
	for value, name := range map[string]string{"": "any", "/a/*": "short", "/a/*/c": "long", "/a/b/c": "exact"} {
		r := policy.DescriptorRule{Domain: "edge", Entries: path(value), Policy: name}
		if first, second := d.Add(r), d.Add(r); first != nil || second == nil {
			t.Fatalf("%q: got %v and %v, want only the repetition refused", value, first, second)
		}
	}
	for value, want := range map[string]string{"/x": "any", "/a/": "short", "/a/x/c": "long", "/a/b/c": "exact"} {
		if got := d.Find("edge", path(value)); got == nil || got.Policy != want {
			t.Errorf("%s: got %+v, want %s", value, got, want)
		}
	}
	if got := d.Find("other", path("/x")); got != nil {
		t.Errorf("another domain has the rule %+v", got)
	}
}
