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

func TestDomains_ANetworkMatchesItsAddresses(t *testing.T) {
	t.Parallel()
	address := func(value string) []policy.DescriptorEntry {
		return []policy.DescriptorEntry{{Key: "remote_address", Value: value}}
	}
	d := policy.Domains{}
	for value, name := range map[string]string{"": "any", "10.0.0.0/8": "wide", "10.1.0.0/16": "narrow", "10.1.1.2": "exact", "2001:db8::/32": "six"} {
		if err := d.Add(policy.DescriptorRule{Domain: "edge", Entries: address(value), Policy: name}); err != nil {
			t.Fatal(err)
		}
	}
	for value, want := range map[string]string{
		"10.2.1.1": "wide", "10.1.1.1": "narrow", "::ffff:10.1.1.1": "narrow", "10.1.1.2": "exact", "2001:db8::1": "six",
		"10.0.0.0/8": "wide", "10.1.1.0/24": "narrow", "10.0.0.0/7": "any", "11.0.0.1": "any", "text": "any",
	} {
		if got := d.Find("edge", address(value)); got == nil || got.Policy != want {
			t.Errorf("%s: got %+v, want %s", value, got, want)
		}
	}
}
