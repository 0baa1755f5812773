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
