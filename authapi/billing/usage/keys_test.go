package usage_test

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/billing/usage"
	"sluice/authapi/traffic/meter"
	"sluice/raftfsm/state"
)

// usedKey is a server with a key.
type usedKey struct {
	*apitest.Metered
	id, secret string
}

func startWithKey(t *testing.T, change func(*authapi.Config)) usedKey {
	u := apitest.StartMetered(t, change)
	k := u.CreateKey(u.Ada.Token, u.Ada.Org, "events:read")
	return usedKey{u, k["id"].(string), k["key"].(string)}
}

func (k usedKey) use(from string) {
	k.T.Helper()
	k.Want(k.Send("GET", "/api/v1/auth/me", k.secret, nil, "X-Forwarded-For", from), 200, "")
}

// want checks the count, time and address that the key, the list and the statistics show.
func (k usedKey) want(count int, at time.Time, from string) {
	k.T.Helper()
	get := func(path string) apitest.Object { return k.Send("GET", path, k.Ada.Token, nil).Object(k.T) }
	stats := get(apitest.OrganizationsPath + k.Ada.Org + "/api-keys/stats")
	stats["last_used_ip"] = from
	want := fmt.Sprintln(count, at.Format(time.RFC3339), from)
	for _, o := range []apitest.Object{get("/api/v1/api-keys/" + k.id), get("/api/v1/api-keys")["data"].([]any)[0].(apitest.Object), stats} {
		if got := fmt.Sprintln(o["usage_count"], o["last_used_at"], o["last_used_ip"]); got != want {
			k.T.Errorf("got %swant %sin %v", got, want, o)
		}
	}
}

func TestOfKeys_ShowsUsesBeforeAndAfterTheyAreSent(t *testing.T) {
	t.Parallel()
	k := startWithKey(t, nil)
	if o := k.Send("GET", "/api/v1/api-keys/"+k.id, k.Ada.Token, nil).Object(t); o["last_used_at"] != nil || o["last_used_ip"] != nil || o["usage_count"] != 0.0 {
		t.Errorf("a new key: %v", o)
	}
	index := k.Cluster.Index()
	k.use("192.0.2.1")
	k.use("2001:db8::7")
	k.want(2, apitest.Epoch, "2001:db8::7")
	if k.Cluster.Index() != index {
		t.Error("using or reading a key has written to the log")
	}
	if got := k.KeyUsage(k.id); got.Count != 2 {
		t.Errorf("the state has %+v", got)
	}
	k.want(2, apitest.Epoch, "2001:db8::7")

	k.Clock.Advance(30 * time.Second)
	k.use("192.0.2.9")
	k.Cluster.SetUnavailable(state.ErrUnavailable)
	if err := k.Server.Usage.Flush(t.Context()); err == nil {
		t.Fatal("Flush succeeds without a cluster")
	}
	k.use("192.0.2.10")
	k.want(4, k.Clock.Now(), "192.0.2.10")
	k.Cluster.SetUnavailable(nil)
	if got := k.KeyUsage(k.id); got.Count != 4 || got.LastIP != "192.0.2.10" {
		t.Errorf("after the outage the state has %+v", got)
	}
}

// A use is a request that the key's limits admit, whatever happens to it afterwards.
func TestOfKeys_CountsWhatTheLimitsAdmit(t *testing.T) {
	t.Parallel()
	k := startWithKey(t, nil)
	k.Want(k.Send("PATCH", "/api/v1/api-keys/"+k.id, k.Ada.Token, apitest.Object{"rate_limit": apitest.Object{"limit": 2, "window_seconds": 60}}), 200, "")
	k.use("192.0.2.1")
	k.Want(k.Send("GET", "/api/v1/api-keys", k.secret, nil, "X-Forwarded-For", "192.0.2.2"), 403, "insufficient_scope")
	k.Want(k.Send("GET", "/api/v1/auth/me", k.secret, nil, "X-Forwarded-For", "192.0.2.3"), 429, "rate_limit_exceeded")
	k.want(2, apitest.Epoch, "192.0.2.2")
}

// Another member has sent its uses and no longer holds them, but this node has not applied them yet.
func TestOfKeys_CatchesUpWithWhatAMemberHasSent(t *testing.T) {
	t.Parallel()
	var k usedKey
	k = startWithKey(t, func(cfg *authapi.Config) {
		cfg.Usage.AskOthers = func(context.Context, usage.Question) []*usage.Answer {
			return []*usage.Answer{nil, {SentIndex: k.Cluster.Index() + 1}}
		}
	})
	other, _ := meter.Open("", "", apitest.Epoch)
	other.Count(meter.Who{Organization: k.Ada.Org, Subject: k.id}, state.UsageAdmitted, apitest.Epoch, meter.Use{At: apitest.Epoch, From: netip.IPv6Loopback()})
	k.Cluster.OnCatchUp = func() { k.Cluster.Propose(t.Context(), [16]byte{}, other.Unsent([]string{k.id})[0]) }
	if got, err := k.Server.Usage.OfKeys([]string{k.id}); err != nil || got[0].Count != 1 || got[0].LastIP != "::1" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestOfKeys_AfterTheClockWasAhead(t *testing.T) {
	t.Parallel()
	k := startWithKey(t, nil)
	for i, jump := range []time.Duration{8 * time.Hour, -8 * time.Hour} {
		k.Clock.Advance(jump)
		from := fmt.Sprintf("192.0.2.%d", i)
		k.use(from)
		if got := k.KeyUsage(k.id); got.Count != int64(i+1) || got.LastAt != k.Clock.Now().UnixMilli() || got.LastIP != from {
			t.Errorf("after a jump of %v: %+v", jump, got)
		}
	}
}
