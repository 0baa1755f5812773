package organization_test

import (
	"fmt"
	"testing"

	"sluice/authapi/account/organization"
	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

func TestAffectedKeys_AnUpperBoundAmongManyKeys(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	parent := e.KeyWith(p.Token, p.Org, nil)
	e.KeyWith(apitest.SecretOf(parent), p.Org, nil)
	e.PatchKey(p.Token, e.KeyWith(apitest.SecretOf(parent), p.Org, nil), object{"enabled": false})
	disable := func(want object) {
		t.Helper()
		apitest.WantFields(t, e.PatchKey(p.Token, parent, object{"enabled": false})["affected_keys"], want)
		if got := e.PatchKey(p.Token, parent, object{"enabled": true})["affected_keys"]; got != nil {
			t.Errorf("enabling the key affects %v", got)
		}
	}
	disable(object{"count": 1, "complete": true})
	for i := range organization.MaxKeysScanned {
		e.Cluster.PutKey(state.APIKey{ID: fmt.Sprint(parent["id"], i), OrganizationID: p.Org, Hash: fmt.Append(nil, i), CreatedAt: 1})
	}
	disable(object{"count": 2, "complete": false})
}
