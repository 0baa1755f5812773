package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestExemptNetworks_SharedPoliciesAreNamed(t *testing.T) {
	t.Parallel()
	const (
		route  = "[[routes]]\nname = 'site'\npath = '/{part}'\nrules = [{ methods = ['*'], anonymous = true }]\n"
		exempt = "limits.exempt_networks = ['198.51.100.7']\n"
	)
	for lines, shared := range map[string]bool{
		"by = ['route']": true, "by = ['host']": true, "by = ['header:X-Tenant']": true, "by = ['route', 'path:part']": true,
		"by = ['address']": false, "by = ['route', 'address']": false, "by = ['user']": false, "by = ['key', 'host']": false,
		"by = ['route']\nshadow = true": false,
	} {
		policy := "[[limits.policies]]\nname = 'backend'\nroutes = ['site']\nlimit = 5\nwindow = '1m'\n" + lines + "\n"
		got := findingsAt(Inputs{Live: mustOverlay(t, Default(), exempt+route+policy)}, "limits.exempt_networks")
		if named := len(got) == 1 && strings.Contains(got[0], "policies: backend."); named != shared || len(got) > 1 {
			t.Errorf("%s: got %q, want the policy named: %v", lines, got, shared)
		}
		if got := findingsAt(Inputs{Live: mustOverlay(t, Default(), route+policy)}, "limits.exempt_networks"); got != nil {
			t.Errorf("%s, without exempt networks: got %q", lines, got)
		}
	}
}

func TestPlanNamedDefault_GetsAWarning(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]int{"default": 1, "pro": 0} {
		got := findingsAt(Inputs{Live: mustOverlay(t, Default(), "plans."+name+".limit = 500")}, "plans."+name)
		if len(got) != want || strings.Count(fmt.Sprint(got), "set limits.api_key") != want {
			t.Errorf("%s: got %q, want %d with the cure", name, got, want)
		}
	}
}

func TestAnonymousRoute_GetsOneNoteWhenItIsAdded(t *testing.T) {
	t.Parallel()
	const (
		guarded = "[[routes]]\nname = 'health'\npath = '/health'\nrules = [{ methods = ['GET'] }]\n"
		open    = "[[routes]]\nname = 'health'\npath = '/health'\nrules = [{ methods = ['GET'], anonymous = true }, { methods = ['PUT'], anonymous = true }]\n"
		other   = "[[routes]]\nname = 'other'\npath = '/other'\nrules = [{ methods = ['GET'] }]\n"
	)
	for name, tt := range map[string]struct {
		own, before, after string
		want               int
	}{
		"added":                    {after: open, want: 1},
		"opened":                   {before: guarded, after: open, want: 1},
		"the default is written":   {after: "limits.anonymous = { limit = 10, window = '60s' }\n" + open, want: 1},
		"applied again":            {before: other + open, after: open + other},
		"moved from the node":      {own: open, after: open},
		"with its own limit":       {after: open + "anonymous_limit = { limit = 10 }"},
		"with another basic limit": {after: "limits.anonymous.limit = 600\n" + open},
		"guarded":                  {after: guarded},
		"only exempt networks":     {after: "limits.exempt_networks = ['10.0.0.0/8']\n" + open + "allowed_networks = ['10.1.0.0/16', '10.2.0.1']"},
		"a wider network":          {after: "limits.exempt_networks = ['10.0.0.0/16']\n" + open + "allowed_networks = ['10.0.0.0/8']", want: 1},
	} {
		own := loadWith(t, tt.own)
		in := Inputs{Own: &own, Before: mustOverlay(t, own, tt.before), Live: mustOverlay(t, own, tt.after)}
		if got := findingsAt(in, "routes[0].anonymous_limit"); len(got) != tt.want {
			t.Errorf("%s: got %q, want %d notes", name, got, tt.want)
		}
	}
}
