package operator_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"sluice/authapi/account"
	"sluice/authapi/apitest"
	"sluice/limiter/base/longtest"
	"sluice/raftfsm/state"
)

// putOldKeys gives a user keys of an earlier release, which only their own revocation ends.
func putOldKeys(e *apitest.API, p apitest.Person, n int) {
	for i := range n {
		e.Cluster.PutKey(state.APIKey{ID: fmt.Sprintf("key_z%025d", i), OrganizationID: p.Org, CreatedBy: p.ID, Hash: fmt.Append(nil, i), CreatedAt: 1})
	}
}

func wantAllRevoked(t *testing.T, e *apitest.API, p apitest.Person) {
	t.Helper()
	made, err := e.Server.Operator.ResetPassword(t.Context(), apitest.Operator, p.Name, account.Cleanup{APIKeys: true})
	if err != nil || len(made.Unfinished) > 0 {
		t.Fatalf("the reset has failed with %v, and has left %q unfinished", err, made.Unfinished)
	}
	if keys, err := e.Cluster.Keys(p.Org, "", 1000); err != nil || len(keys) > 0 {
		t.Errorf("%d keys are not marked as revoked, want none; %v", len(keys), err)
	}
}

// Revoking a key rewrites all its makers, which do not fit into one transaction for 40 keys.
func TestResetPassword_ChainsOfLargeKeys(t *testing.T) {
	t.Parallel()
	scopes := make([]string, 100)
	for i := range scopes {
		scopes[i] = fmt.Sprintf("events:%s%03d", strings.Repeat("a", 90), i)
	}
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	for chain := range 40 {
		maker := p.ID
		for depth := range 7 {
			// The last keys sort first, so that one command gets them all.
			key := state.APIKey{ID: fmt.Sprintf("key_%d%025d", 9-depth, chain), OrganizationID: p.Org, CreatedBy: maker, Scopes: scopes}
			key.Hash, maker = []byte(key.ID), key.ID
			e.Cluster.PutKey(key)
		}
	}
	wantAllRevoked(t, e, p)
}

func TestResetPassword_EachStepHasItsOwnDeadline_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	putOldKeys(e, p, 250)
	slow := 2
	e.Cluster.SetOnPropose(func(c state.Command) (bool, error) {
		if _, ok := c.(state.SecureAccount); ok && slow > 0 {
			slow--
			time.Sleep(4100 * time.Millisecond) // a slow commit: two of them outlast one deadline
		}
		return true, nil
	})
	wantAllRevoked(t, e, p)
}

// The keys that still work go first, and the operator gets the password whatever fails afterwards.
func TestResetPassword_FailsAfterThePasswordHasChanged(t *testing.T) {
	t.Parallel()
	for steps, wantUnfinished := range []int{1, 0} {
		e := apitest.StartAccounts(t, nil)
		p := e.Register()
		for range 40 {
			e.CreateKey(p.Token, p.Org, "events:read")
		}
		putOldKeys(e, p, 1)
		e.Cluster.SetOnPropose(func(c state.Command) (bool, error) {
			if secure, ok := c.(state.SecureAccount); ok && len(secure.Keys) > 0 {
				steps--
				if steps < 0 {
					return false, state.ErrUnavailable
				}
			}
			return true, nil
		})
		made, err := e.Server.Operator.ResetPassword(t.Context(), apitest.Operator, p.Name, account.Cleanup{APIKeys: true})
		if err != nil {
			t.Fatal(err)
		}
		if len(made.Unfinished) != wantUnfinished || len(made.Stays.APIKeys) != wantUnfinished {
			t.Errorf("unfinished is %q and %d keys work, want %d of each", made.Unfinished, len(made.Stays.APIKeys), wantUnfinished)
		}
		e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": p.Name, "password": made.Password, "new_password": apitest.GoodPassword}), 200, "")
	}
}
