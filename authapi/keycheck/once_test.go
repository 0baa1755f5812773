package keycheck_test

import (
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

func TestKeyVerify_ARetryHoldsOnce(t *testing.T) {
	t.Parallel()
	for _, call := range []string{"verify", "verify-many"} {
		e := apitest.StartAccounts(t, func(c *authapi.Config) {
			apitest.UseLog(t, c)
			c.Limit.Policies = []authapi.Policy{apitest.Balance("credits", authapi.ByOwner)}
		})
		service, key := e.PutKey(nil, "*"), e.PutKey(func(k *state.APIKey) { k.Owner = "acme" }, "events:read")
		name := quota.BalanceName{Organization: "org_1", Policy: "credits", By: quota.ByOwner, Subject: "acme"}
		hold := func(once string, units int, code string, held int64) apitest.Answer {
			t.Helper()
			body := object{"credential": key, "hold": units}
			if call == "verify-many" {
				body = object{"checks": []object{{"credential": "unknown"}, body}}
			}
			a := e.Send("POST", "/api/v1/keys/"+call, service, body, "Idempotency-Key", once)
			if got := e.Statement(name).Held; !strings.Contains(a.Body, `"code":"`+code) || got != held {
				t.Fatalf("%s: got %s and %d held, want %s and %d", call, a.Body, got, code, held)
			}
			return a
		}
		e.Grant(name, 10)
		hold("a", 500, "insufficient_balance", 0)
		e.Grant(name, 990)
		first := hold("a", 500, "valid", 500)
		hold("a", 500, "valid", 500)
		hold("a", 501, "idempotency_key_reused", 500)
		hold("b", 500, "valid", 1000)
		again := hold("a", 500, "valid", 1000)
		if strings.TrimSpace(again.Body) != first.Body || again.Header.Get("Idempotency-Replayed") != "true" {
			t.Errorf("%s: the retry got %s, want a replay of %s", call, again.Body, first.Body)
		}

		e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
			if cmd.CommandType() == state.TypeClaimRequest {
				t.Errorf("%s: a stranger has caused a write", call)
			}
			return false, nil
		})
		key = "a stranger's"
		hold("c", 1, "invalid_credential", 1000)
	}
}

func TestKeyVerify_HoldsWhenNoAnswerCanBeStored(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Limit.Policies = []authapi.Policy{apitest.Balance("credits", authapi.ByOwner)}
	})
	p := e.Register()
	service := apitest.SecretOf(e.KeyWith(p.Token, p.Org, nil))
	key := apitest.SecretOf(e.KeyWith(p.Token, p.Org, object{"owner": "acme"}))
	name := quota.BalanceName{Organization: p.Org, Policy: "credits", By: quota.ByOwner, Subject: "acme"}
	e.Grant(name, 1000)
	if _, err := e.Cluster.Propose(t.Context(), [16]byte{}, state.PruneEnded{MaxTenantBytes: 1}); err != nil {
		t.Fatal(err)
	}
	for _, once := range []string{"stored", "not-stored", "stored"} {
		e.Want(e.Send("POST", "/api/v1/keys/verify", service, object{"credential": key, "hold": 100}, "Idempotency-Key", once), 200, "")
	}
	if held := e.Statement(name).Held; held != 200 {
		t.Errorf("%d are held, want 200", held)
	}
}
