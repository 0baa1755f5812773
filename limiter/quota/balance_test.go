package quota_test

import (
	"fmt"
	"slices"
	"testing"

	"sluice/limiter/quota"
	"sluice/limiter/quota/balance"
)

// balanceFixture is a log with one balance, and one node that has this file.
type balanceFixture struct {
	*history
	t    *testing.T
	file uint64
}

func newBalanceFixture(t *testing.T, file uint64, units int64) balanceFixture {
	x := balanceFixture{newHistory(), t, file}
	if x.sync(); units > 0 {
		x.change(quota.Done, quota.BalanceChange{Create: true})
		x.grant(quota.Done, "first", units, 0)
	}
	return x
}

func (x balanceFixture) apply(command func(*quota.Rules)) {
	x.changed = append(x.changed, nil)
	rules := quota.Open(x, 0)
	rules.Advance(epoch, epoch)
	command(rules)
	succeed(rules.Close())
}

func (x balanceFixture) sync(items ...quota.Item) {
	x.apply(func(r *quota.Rules) {
		succeed(r.Sync("a", &quota.Sync{Number: uint64(x.last()), File: x.file, Items: items}))
	})
}

// change applies a command, after a round trip through its encoding.
func (x balanceFixture) change(want quota.Outcome, c quota.BalanceChange) {
	x.t.Helper()
	var got quota.Outcome
	c.Name = creditsName
	if x.apply(func(r *quota.Rules) {
		got = r.ChangeBalance(must(quota.Decode[quota.BalanceChange](quota.Encode(c))), 80)
	}); got != want {
		x.t.Errorf("got %q, want %q", got, want)
	}
}

func (x balanceFixture) grant(want quota.Outcome, reference string, amount, expiresAt int64) {
	x.t.Helper()
	x.change(want, quota.BalanceChange{Grant: &quota.NewGrant{Reference: reference, Amount: amount, ExpiresAt: expiresAt}})
}

func (x balanceFixture) credits() *quota.Record {
	return decoded[quota.Record](x.history, x.last(), quota.RecordKey(credits))
}

// spend lets the node spend units, and keep an allowance of 5.
func (x balanceFixture) spend(units int64) {
	x.sync(quota.Item{Quota: credits, Need: units + 5})
	x.sync(quota.Item{Quota: credits, Allowance: x.credits().Allowances[0].ID, Spent: units, Keep: 5})
}

func (x balanceFixture) restore(from *history, index int) balanceFixture {
	merged, keys := balanceFixture{newHistory(), x.t, x.file}, slices.Concat(x.keys(x.last()), from.keys(index))
	m := quota.Merge{Put: func(key, value []byte) error {
		merged.Put(key, value)
		return quota.Check(key, value)
	}}
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		succeed(m.Add([]byte(key), x.Get([]byte(key)), from.at(index, []byte(key)).value))
	}
	if succeed(m.End()); !slices.IsSorted(merged.changed[0]) {
		x.t.Errorf("the keys are out of order: %q", merged.changed[0])
	}
	return merged
}

func (x balanceFixture) want(spent, held, inDoubt, remaining int64) {
	x.t.Helper()
	s, _ := x.credits().BalanceStatement(x.book(x.last()), 0, nil)
	if s.Spent != spent || s.Held != held || s.InDoubt != inDoubt || s.Remaining != remaining {
		x.t.Errorf("got %+v, want %d spent, %d held, %d in doubt and %d remaining", s, spent, held, inDoubt, remaining)
	}
}

func TestChangeBalance_Outcomes(t *testing.T) {
	x := newBalanceFixture(t, 1, 10)
	x.change(quota.Repeated, quota.BalanceChange{Create: true})
	x.grant(quota.Repeated, "first", 10, 0)
	x.grant(quota.ReferenceReused, "first", 11, 0)
	x.grant(quota.Invalid, "negative", -1, 0)
	x.grant(quota.AlreadyExpired, "late", 1, epoch)
	x.grant(quota.TooMuch, "huge", 1<<53-10, 0)
	x.change(quota.Short, quota.BalanceChange{Delete: true})
	x.change(quota.NotFound, quota.BalanceChange{Revoke: &balance.GrantID{1}})
	x.change(quota.Done, quota.BalanceChange{Revoke: new(quota.GrantIDOf(credits, "first"))})
	x.grant(quota.Repeated, "first", 10, 0)
	x.want(0, 0, 0, 0)

	x.change(quota.Done, quota.BalanceChange{Delete: true})
	x.grant(quota.NotFound, "first", 10, 0)
	x.change(quota.Done, quota.BalanceChange{Create: true, Refill: &quota.Refill{Amount: 1, Window: 60}})
	x.change(quota.Done, quota.BalanceChange{Refill: new(quota.Refill), LowAt: new(int64)})
	if b := x.credits().Balance; b.Refill.Amount != 0 || b.LowAt != 0 {
		t.Errorf("zero settings were not taken: %+v", b)
	}
	x.grant(quota.Done, "first", 1, 0)
	for i := range balance.MaxGrants - 1 {
		x.grant(quota.Done, fmt.Sprint(i), 1, 0)
	}
	x.grant(quota.TooManyGrants, "more", 1, 0)
	x.change(quota.Done, quota.BalanceChange{Clear: true})
	x.grant(quota.NoRoom, "more", 1, 0)
}

func TestSync_OfLargeBalancesWritesABoundedAmount(t *testing.T) {
	x := newBalanceFixture(t, 1, 10)
	var items []quota.Item
	large := quota.Record{Since: 1, Balance: new(quota.Balance)}
	for i := range balance.MaxGrants {
		large.Balance.Account.Add(balance.Grant{Reference: fmt.Sprintf("%255d", i), Amount: 1, ExpiresAt: epoch})
	}
	for i := range quota.MaxItems - 1 {
		items = append(items, quota.Item{Quota: quota.BalanceName{Subject: fmt.Sprint(i)}.ID(), Need: 1})
		x.Put(quota.RecordKey(items[i].Quota), quota.Encode(large))
	}
	x.sync(append(items, quota.Item{Quota: credits, Need: 1})...)
	size := 0
	for _, c := range x.changes(x.last()-1, x.last()) {
		size += len(c.Key) + len(c.Value)
	}
	if size > 1<<20 || len(x.credits().Allowances) != 1 {
		t.Errorf("wrote %d bytes, and the small balance has the allowances %v", size, x.credits().Allowances)
	}
}

func TestMerge_Balances(t *testing.T) {
	from := newBalanceFixture(t, 1, 100)
	early, hold := from.last(), quota.HoldChange{ID: quota.NewHoldID("seller", [16]byte{}), Organization: "seller"}
	from.spend(20)
	from.apply(func(r *quota.Rules) {
		open := hold
		open.TTL, open.Open = 1000, &quota.Hold{Parts: []quota.HoldPart{{Item: quota.Item{Quota: credits, Need: 7}}}}
		r.ChangeHold(&open, 80)
	})
	from.restore(from.history, early).want(20, 7, 0, 73)

	fresh := newBalanceFixture(t, 2, 0).restore(from.history, from.last())
	fresh.want(20, 7, 5, 68)
	if !slices.Equal(fresh.keys(0), from.keys(from.last())) {
		t.Errorf("restored the keys %q", fresh.keys(0))
	}
	fresh.grant(quota.Repeated, "first", 100, 0)
	hold.Cost = 3
	fresh.apply(func(r *quota.Rules) { r.ChangeHold(&hold, 80) })
	fresh.restore(from.history, from.last()).want(23, 0, 5, 72)

	used := newBalanceFixture(t, 3, 100)
	used.grant(quota.Done, "later", 1000, 0)
	used.spend(30)
	used = used.restore(from.history, from.last())
	used.want(50, 7, 5, 38)
	used.grant(quota.Done, "later", 1000, 0)
}

func TestMerge_SecondRestoreKeepsLaterGrants(t *testing.T) {
	from := newBalanceFixture(t, 1, 100)
	x := newBalanceFixture(t, 2, 0).restore(from.history, from.last())
	x.grant(quota.Done, "later", 1000, 0)
	from.spend(20)
	x = x.restore(from.history, from.last())
	x.want(20, 0, 5, 1075)
	x.grant(quota.Repeated, "later", 1000, 0)

	// If both sides have new grants, the backup's count, and the cluster's can be sent again.
	from.grant(quota.Done, "elsewhere", 10, 0)
	x = x.restore(from.history, from.last())
	x.grant(quota.Done, "later", 1000, 0)
	x.want(20, 0, 5, 1085)
}

func FuzzParseIDs(f *testing.F) {
	f.Add(quota.FormatBalanceID(credits))
	f.Add("hld_")
	f.Fuzz(func(t *testing.T, text string) {
		id, _ := quota.ParseBalanceID(text)
		grant, _ := quota.ParseGrantID(text)
		hold, _ := quota.ParseHoldID(text)
		id2, ok := quota.ParseBalanceID(quota.FormatBalanceID(id))
		grant2, ok2 := quota.ParseGrantID(quota.FormatGrantID(grant))
		hold2, ok3 := quota.ParseHoldID(quota.FormatHoldID(hold))
		if !ok || id != id2 {
			t.Errorf("%q: balance id after a round trip: got %v, %v, want %v, true", text, id2, ok, id)
		}
		if !ok2 || grant != grant2 {
			t.Errorf("%q: grant id after a round trip: got %v, %v, want %v, true", text, grant2, ok2, grant)
		}
		if !ok3 || hold != hold2 {
			t.Errorf("%q: hold id after a round trip: got %v, %v, want %v, true", text, hold2, ok3, hold)
		}
		if !quota.IsBalance(id) {
			t.Errorf("%q: IsBalance(%v) is false, want true", text, id)
		}
	})
}
