package policy_test

import (
	"testing"

	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

var roles = []string{state.RoleOwner, state.RoleAdmin, state.RoleMember, state.RoleViewer}

func TestRoleAllows(t *testing.T) {
	for scope, want := range map[string]string{ // the first letters of the roles that give it
		"events:read": "oamv", "events:write": "oam", "events:*": "oam", "triggers:execute": "oam", "*": "oa", "": "oa",
		"organizations:read": "oamv", "organizations:manage": "oa", "organizations:*": "oa", "api-keys:read": "oamv", "api-keys:manage": "oa",
		"audit-logs:read": "oa", "audit-logs:*": "oa", "tokens:introspect": "oa", "tokens:read": "oamv", "limits:check": "oam", ":read": "oa",
	} {
		got := ""
		for _, role := range append(roles, "", "king") {
			if policy.RoleAllows(role, scope) {
				got += (role + "?")[:1]
			}
		}
		if got != want {
			t.Errorf("%q: given by %q, want %q", scope, got, want)
		}
	}
	if n := testing.AllocsPerRun(100, func() { policy.RoleAllows(state.RoleViewer, "events:write") }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
