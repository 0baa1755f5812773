package authapi_test

import (
	"testing"

	"sluice/authapi"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

func TestMembership_NeverLowersAndNeverPays(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ own, joined, want string }{
		{"", "free", "user=99 quota=49"},
		{"", "drip", "user=99 quota=49"},
		{"", "pro", "user=999 quota=49"},
		{"pro", "free", "user=999 quota=49"},
		{"free", "", "user=2 quota=49 trial=4"},
		{"free", "pro", "user=999 quota=49 trial=4"},
	} {
		t.Run(tt.own+" joins "+tt.joined, func(t *testing.T) {
			byOrganization := []authapi.Dimension{authapi.ByOrganization}
			e := newEdge(t, func(c *authapi.Config) {
				c.Limit.Plans = map[string]limiter.Rule{"free": rule(3), "drip": window(2, 1), "pro": rule(1000)}
				c.Limit.Policies = []authapi.Policy{
					{Name: "quota", By: byOrganization, Rule: rule(50)},
					{Name: "trial", By: byOrganization, Plans: []string{"free"}, Rule: rule(5)},
				}
			})
			token := signedIn(t, e.srv, e.cluster)
			e.organization("org_ann", tt.own)
			e.organization("org_1", tt.joined)
			e.join(person{id: "usr_1"}, "org_1", state.RoleViewer)
			e.want(e.verify("X-API-Key", e.key(nil)), 200, "") // so that org_1's quota differs from the user's
			e.wantLeft(e.verify("Authorization", "Bearer "+token), 200, tt.want)
		})
	}
}
