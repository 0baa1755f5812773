package rules_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/record"
	"sluice/raftfsm/recordtest"
	"sluice/raftfsm/state"
)

// tenants is a state with a room of 1 MiB, the users a and b, and a's second organization org_2.
type tenants struct {
	*fsmtest.Fixture
	keys int
}

func newTenants(t *testing.T, level uint64) *tenants {
	t.Parallel()
	f := &tenants{Fixture: fsmtest.Fresh(t)}
	f.Must(state.RaiseLevel{Level: level})
	f.Must(state.PruneEnded{MaxTenantBytes: 1 << 20})
	f.Register("a")
	f.Register("b")
	f.CreateOrg("org_2", "a")
	return f
}

var longMetadata = state.Metadata(`{"a":"` + strings.Repeat("x", 20<<10) + `"}`)

// key returns a command that creates a key of about 20 KiB.
func (f *tenants) key(org, owner string, by state.Actor) state.CreateKey {
	f.keys++
	key := fsmtest.NewKey(fmt.Sprintf("key_%03d", f.keys), org, f.Now, "*")
	key.Owner, key.Metadata, key.CreatedBy = owner, longMetadata, by.UserID+by.KeyID
	return state.CreateKey{Key: key, Actor: by}
}

// wantRoom creates up to 60 keys, and checks how many fit.
func (f *tenants) wantRoom(want int, org, owner string, by state.Actor) {
	f.T.Helper()
	got, code := 0, state.CodeStorageLimit
	for ; got < 60; got++ {
		if refused := f.Do(f.key(org, owner, by)).Refused; refused != "" {
			code = refused
			break
		}
	}
	if got != want || code != state.CodeStorageLimit {
		f.T.Errorf("%d keys fit into %s, then %s; want %d", got, org, code, want)
	}
}

func TestTenant_OrganizationsShareOneRoom(t *testing.T) {
	f := newTenants(t, state.TenantLevel)
	f.CreateKey("key_thief", "a", "*")
	f.wantRoom(25, "org_a", "", fsmtest.KeyActor("key_thief"))
	f.wantRoom(25, "org_2", "", fsmtest.Owner("a"))
	f.wantRoom(0, "org_a", "", fsmtest.Owner("a"))
	f.wantRoom(50, "org_b", "", fsmtest.Owner("b"))
	f.wantRoom(60, "org_a", "", state.Actor{Operator: true})

	f.Must(state.RevokeKey{KeyID: "key_thief", Actor: fsmtest.Owner("a"), At: f.Now})
	f.Must(state.PruneEnded{Before: f.Now - 1000})
	f.wantRoom(0, "org_a", "", fsmtest.Owner("a"))
	f.Must(state.PruneEnded{Before: f.Now + 1})
	f.wantRoom(24, "org_a", "", fsmtest.Owner("a"))

	f.Must(state.SetOrgTerms{OrganizationID: "org_2", Seller: new(true)})
	f.wantRoom(60, "org_2", "", fsmtest.Owner("a"))
	f.wantRoom(25, "org_a", "", fsmtest.Owner("a"))
	f.Must(state.PruneEnded{MaxTenantBytes: 2 << 20})
	f.wantRoom(50, "org_b", "", fsmtest.Owner("b"))
}

func TestTenant_EarlierDataTakesNoRoom(t *testing.T) {
	f := newTenants(t, state.TenantLevel-1)
	f.wantRoom(60, "org_a", "", fsmtest.Owner("a"))
	f.Must(state.RaiseLevel{Level: state.TenantLevel})
	f.wantRoom(50, "org_a", "", fsmtest.Owner("a"))
}

func TestTenant_CustomersDoNotGetTheSellersRoom(t *testing.T) {
	f := newTenants(t, state.TenantLevel)
	f.Must(state.SetOrgTerms{OrganizationID: "org_a", Seller: new(true)})
	for _, owner := range []string{"acme", "acme", "globex"} {
		f.Must(f.key("org_a", owner, fsmtest.Owner("a")))
	}
	f.wantRoom(3, "org_a", "acme", fsmtest.KeyActor("key_001"))
	f.wantRoom(0, "org_a", "acme", fsmtest.KeyActor("key_002"))
	f.wantRoom(3, "org_a", "globex", fsmtest.KeyActor("key_003"))
	f.Now += 10 * 86_400_000
	f.wantRoom(1, "org_a", "acme", fsmtest.KeyActor("key_002"))
	f.Now -= 10 * 86_400_000 // the clock was wrong
	f.wantRoom(3, "org_a", "acme", fsmtest.KeyActor("key_002"))
}

func TestTenant_CountsQuotasOfAllOrganizations(t *testing.T) {
	f := newTenants(t, state.TenantLevel)
	f.SpendQuota(7, fsmtest.Month(1), 1)
	f.SpendQuota(7, fsmtest.Month(2), 1)
	for org, want := range map[string]int64{"org_a": 0, "org_2": 2, "org_b": 0} {
		if got, err := f.View.OtherQuotas(quota.BalanceName{Organization: org}.ID()); got != want || err != nil {
			t.Errorf("%s: %d other quotas, %v; want %d", org, got, err, want)
		}
	}
}

func TestPruneEnded_ErasesTextsThatNoKeyNeeds(t *testing.T) {
	f := newTenants(t, state.TenantLevel)
	f.Must(f.key("org_a", "acme", fsmtest.Owner("a")))
	f.Must(f.key("org_a", "acme", fsmtest.KeyActor("key_001")))
	var uses state.UsageWriter
	for _, id := range []string{"key_001", "key_002"} {
		uses.Add([]byte(id), state.UsageCells{}.AppendTally(state.UseTally{Count: 1, LastAt: f.Now, Address: netip.IPv6Loopback()}))
	}
	f.Must(state.AddKeyUses{Run: "a", Batch: 1, Rows: uses.Rows})
	want := func(id, want string) {
		t.Helper()
		f.Must(state.PruneEnded{Before: f.Now + 1})
		key := fsmtest.Get[*state.APIKey](t)(f.View.Key(id))
		used, _, err := f.View.KeyUsageWith(nil, f.Now, []string{id})
		if err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprintf("name=%s from=%s uses=%d metadata=%t", key.Name, used[0].LastIP, used[0].Count, key.Metadata != "")
		if got != want {
			t.Errorf("%s has %s, want %s", id, got, want)
		}
	}
	f.Must(state.RevokeKeyAndSuspend{KeyID: "key_001", Actor: fsmtest.Owner("a"), At: f.Now})
	want("key_001", "name= from= uses=1 metadata=true")
	want("key_002", "name=key_002 from=::1 uses=1 metadata=true")
	f.Must(state.DeleteOwner{OrganizationID: "org_a", Owner: "acme", Actor: fsmtest.Owner("a")})
	want("key_001", "name= from= uses=1 metadata=false")
	want("key_002", "name= from= uses=1 metadata=false")
}

func TestTenant_OrganizationsShareRowsOfUsage(t *testing.T) {
	f := newTenants(t, state.TenantLevel)
	f.CreateOrg("org_seller", "a")
	f.Must(state.SetOrgTerms{OrganizationID: "org_seller", Seller: new(true)})
	for batch, test := range []struct {
		org  string
		rows int // with one for the sum of those that have no room
	}{{"org_a", 1200}, {"org_2", 301}, {"org_b", 1200}, {"org_seller", 1200}} {
		prefix := append(state.UsageDay(9), test.org+"\x00"...)
		var w state.UsageWriter
		for i := range 1200 {
			w.Add(fmt.Appendf(nil, "%s\x00key_%04d", prefix, i), state.UsageCells{}.Append(0, state.UsageCounts{1}))
		}
		f.Must(state.AddUsage{Run: "a", Batch: uint64(batch + 1), Rows: w.Rows, MaxRows: 30_000})
		rows, requests := 0, uint64(0)
		err := f.View.EachUsageIn(prefix, nil, func(_ state.UsageName, cells state.UsageCells, _ string) {
			rows, requests = rows+1, requests+cells.Total()[0]
		})
		summed := fsmtest.Get[state.UsageRoom](t)(f.View.UsageRoom(9, test.org)).Summed
		if err != nil || rows != test.rows || requests != 1200 || summed != (rows < 1200) {
			t.Errorf("%s has %d requests in %d rows, summed = %t, %v; want %d rows", test.org, requests, rows, summed, err, test.rows)
		}
	}
}

func TestTenant_RefusalsOfOneKindShareABudget(t *testing.T) {
	f := newTenants(t, state.TenantLevel)
	for _, test := range []struct {
		org, event string
		want       int
	}{{"org_a", "access.denied", 100}, {"org_2", "access.denied", 28}, {"org_2", "session.failed", 100}, {"org_b", "access.denied", 100}} {
		events := make([]state.AuditEvent, 100)
		for i := range events {
			events[i] = fsmtest.Event(fmt.Sprint(test.org, test.event, i), test.org, test.event, f.Now)
			events[i].Result = "failure"
		}
		f.Must(state.AppendAudit{Events: events})
		if got, _ := f.Audit(state.AuditFilter{OrganizationID: test.org, Event: test.event}, "", 200); len(got) != test.want {
			t.Errorf("%+v: %d events", test, len(got))
		}
	}
}

func TestTenant_OrganizationsShareTheRoomForBalances(t *testing.T) {
	t.Parallel()
	store, index := recordtest.New(), uint64(0)
	want := func(code string, c state.Command) {
		t.Helper()
		index++
		result, err := store.Apply(index, fsmtest.Get[[]byte](t)(state.Encode(state.Envelope{Command: c})))
		if result.Refused != code || err != nil {
			t.Fatalf("entry %d: %q, %v; want %q", index, result.Refused, err, code)
		}
	}
	create := func(subject string) state.Command {
		name := quota.BalanceName{Organization: "org_a", Policy: "credits", By: quota.ByCheck, Subject: subject}
		return state.ChangeBalance{Actor: fsmtest.Owner("a"), Change: quota.Encode(quota.BalanceChange{Name: name, Create: true})}
	}
	want("", fsmtest.Registration("a", 1))
	store.Edit(func(b *batch.Batch) { // as an earlier release has left it
		b.Store(record.Org.Key("org_2"), state.Organization{ID: "org_2", CreatedBy: "usr_a"})
		b.Put(record.QuotaKey(quota.StoredKey(quota.TenantOf("org_2"))), quota.Encode(quota.Tenant{Records: 199_999}))
	})
	want("", state.RaiseLevel{Level: state.TenantLevel})
	want("", state.PruneEnded{})
	want("", create("last"))
	want(string(quota.NoRoom), create("one more"))
}

func TestTenant_ReserveIsBoundedAndKeysCannotTakeTheUsers(t *testing.T) {
	f := newTenants(t, state.TenantLevel)
	f.CreateKey("key_thief", "a", "*")
	f.wantRoom(50, "org_a", "", fsmtest.Owner("a"))
	suspend := func(by state.Actor) (n int) {
		for ; n < 100; n++ {
			f.keys++
			c := state.UpdateOwner{OrganizationID: "org_a", Owner: fmt.Sprint(f.keys), Actor: by, Enabled: new(false), Metadata: &longMetadata}
			if f.Do(c).Refused != "" {
				break
			}
		}
		return n
	}
	if byKey, byUser := suspend(fsmtest.KeyActor("key_thief")), suspend(fsmtest.Owner("a")); byKey != 3 || byUser != 3 {
		t.Errorf("a key has suspended %d owners and the user %d, want 3 each", byKey, byUser)
	}
	total := 0
	for range 30 {
		f.Now += 30 * 86_400_000
		total += suspend(fsmtest.Owner("a"))
	}
	if total < 40 || total > 50 {
		t.Errorf("%d more in 30 months, want about one more room", total)
	}
}

func TestTenant_ClaimsHaveTheirOwnBudget(t *testing.T) {
	f := newTenants(t, state.TenantLevel)
	wantClaims := func(want int, org string) {
		t.Helper()
		got := 0
		for ; got < 60; got++ {
			f.keys++
			c := state.Idempotency{Scope: fsmtest.Hash(fmt.Sprint(f.keys)), CreatedAt: f.Now, OrganizationID: org}
			if f.Do(state.ClaimRequest{Claim: c}).Refused != "" {
				break
			}
			c.Status, c.SealedBody = 200, make([]byte, 50<<10)
			f.Must(state.EndClaim{Answer: c})
		}
		if got != want {
			t.Errorf("%s got %d claims, want %d", org, got, want)
		}
	}
	wantClaims(11, "org_a")
	wantClaims(0, "org_2")
	wantClaims(11, "org_b")
	f.wantRoom(50, "org_a", "", fsmtest.Owner("a"))
	f.Now += 86_400_000
	wantClaims(10, "org_a")
	f.Must(state.SetOrgTerms{OrganizationID: "org_2", Seller: new(true)})
	wantClaims(60, "org_2")
}
