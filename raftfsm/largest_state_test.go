package raftfsm_test

import (
	"fmt"
	"strings"
	"testing"

	"sluice/limiter"
	"sluice/limiter/calendar"
	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules"
	"sluice/raftfsm/rules/storage"
	"sluice/raftfsm/rules/usage"
	"sluice/raftfsm/state"
)

// This file builds the state of TestLargest. Each record is as large as the documented bounds allow. Each list is full, or longer than
// one transaction could rewrite.

const (
	largestNow = int64(1_700_000_000_000)
	longAgo    = largestNow - 400*24*3600_000
	largestDay = uint16(largestNow / (24 * 3600_000))

	chains       = 16 // of keys that made each other; the first half ends at the owner "acme", the others at "gone"
	heavyQuotas  = 300
	ownersQuotas = 3000
	fullBalances = 100
	openHolds    = 37
)

var (
	// ada has the most sessions, identities and memberships, and has made the keys. bob owns the seller.
	ada, bob, seller = idOf("usr", 5000), idOf("usr", 5001), idOf("org", 6000)
	acme, gone       = padded("acme", 800), padded("gone", 800)
	byBob            = state.Actor{UserID: bob, Roles: []string{state.RoleOwner}}
	byOperator       = state.Actor{Operator: true}

	longestName     = padded("name", 512)
	longestMetadata = state.Metadata(padded("metadata", 32<<10))
	longestOverride = state.Overrides(padded("overrides", 8<<10))
	longestScopes   = listOf(100, func(i int) string { return padded(fmt.Sprint("events:", i), 100) })
	monthly         = limiter.Rule{Window: int64(calendar.Month), Algorithm: limiter.FixedWindow}
)

// idOf returns an id that is as long as those that nodes make.
func idOf(kind string, n int) string { return fmt.Sprintf("%s_%026d", kind, n) }

func padded(text string, size int) string { return text + strings.Repeat("x", size-len(text)) }

func listOf[T any](n int, element func(int) T) []T {
	list := make([]T, n)
	for i := range list {
		list[i] = element(i)
	}
	return list
}

func largestUser(n int) (state.User, state.Organization) {
	user := state.User{
		ID: idOf("usr", n), Username: padded(fmt.Sprint(n), 512), Email: padded(fmt.Sprint(n, "@"), 512), PasswordHash: longestName,
		PersonalOrg: idOf("org", n), FactorAt: 1, RecoveryHashes: padded("", 1900),
	}
	user.SetSealedSeed([]byte("seed"))
	return user, state.Organization{ID: user.PersonalOrg, Name: longestName, Personal: true, CreatedBy: user.ID}
}

func largestSession(n int, user string) state.Session {
	return state.Session{
		ID: idOf("ses", n), UserID: user, CreatedAt: largestNow, RefreshedAt: largestNow, ExpiresAt: 2 * largestNow, UserAgent: padded("", 1024),
		Address: padded("", 64), RefreshHash: fsmtest.Hash("refresh"), PreviousHash: fsmtest.Hash("previous"), Spent: make([]byte, 65*16),
	}
}

func largestIdentity(n int, user string) state.Identity {
	return state.Identity{Provider: padded(fmt.Sprint(n), 64), Subject: padded(user, 255), UserID: user, Email: longestName}
}

func largestKey(n int, maker string) state.APIKey {
	key := fsmtest.NewKey(idOf("key", n), seller, largestNow, longestScopes...)
	key.CreatedBy, key.Hash, key.Name = maker, fsmtest.Hash(key.ID), longestName
	key.Networks, key.OwnScopes = state.Networks(padded("", 2200)), strings.Join(longestScopes, " ")
	return key
}

// chainKey returns the number of the key at a depth of a chain. Depth 0 is the key that ada has made.
func chainKey(chain, depth int) int { return 1000 + 100*chain + depth }

func ownersQuota(n int) quota.ID {
	return limiter.QuotaOf(seller, "month", monthly, fsmtest.BucketName(n))
}

func quotaItem(n int) quota.Item {
	return quota.Item{Quota: ownersQuota(n), Limit: 1 << 30, Dates: quota.DatesOf(ownersQuota(n), largestNow), Need: 1}
}

func fullBalance(n int) quota.BalanceName {
	return quota.BalanceName{Organization: seller, Policy: "credits", By: quota.ByOwner, Subject: padded(fmt.Sprint(n), 800)}
}

func holdOf(n int) quota.HoldID { return quota.NewHoldID(seller, [16]byte{byte(n)}) }

func syncOf(node int, number uint64, items ...quota.Item) state.SyncQuotas {
	return state.SyncQuotas{Node: idOf("nod", node), Sync: quota.Encode(quota.Sync{Incarnation: 1, Number: number, File: 1, At: largestNow, Items: items})}
}

func keyUseRows(n, step int) []byte {
	var w state.UsageWriter
	for i := range n {
		w.Add([]byte(idOf("key", i*step)), state.UsageCells{}.AppendTally(state.UseTally{Count: 1, LastAt: largestNow}))
	}
	return w.Rows
}

// builder writes records, and applies commands of any size.
type builder struct {
	*batch.Batch
	t testing.TB
}

func (b builder) must(c state.Command) {
	b.t.Helper()
	b.Keep()
	result, err := rules.Apply(b.Batch, &record.Applied{Index: 1}, state.Envelope{ProposedAt: largestNow, Command: c})
	if err != nil || result.Refused != "" {
		b.t.Fatalf("build the state: %T: %+v, %v", c, result, err)
	}
	b.Keep()
}

// largestState returns the fixture. Each part has its own batch, because a scan reads all changes of its batch.
func largestState(t testing.TB) *fsmtest.Fixture {
	f := fsmtest.Fresh(t)
	f.Index, f.Now = 100_000, largestNow
	f.Must(fsmtest.InitCluster("one"))
	f.Must(state.RaiseLevel{Level: state.Level})
	f.Must(state.PruneEnded{MaxTenantBytes: 1 << 30})
	f.Must(state.Horizon{Until: 2 * largestNow})
	for _, part := range []func(builder){
		builder.accounts, builder.keys, builder.quotas, builder.balances, builder.usage, builder.expired, builder.cluster, builder.webhooks,
	} {
		changes, _ := f.FSM.Preview(t, func(b *batch.Batch) { part(builder{b, t}) })
		f.FSM.Overwrite(t, changes)
	}
	return f
}

func (b builder) member(org, user, role string) {
	rules.PutMembership(b.Batch, &state.Membership{OrganizationID: org, UserID: user, Role: role, CreatedAt: largestNow})
}

func (b builder) org(org state.Organization, owner string) {
	b.Store(record.Org.Key(org.ID), org)
	b.member(org.ID, owner, state.RoleOwner)
	storage.Count(b.Batch, org.ID, 1<<20)
}

func (b builder) user(n int) {
	user, org := largestUser(n)
	rules.PutUser(b.Batch, &user)
	b.org(org, user.ID)
}

// accounts leaves room for one more member of the seller, and for one more identity of bob.
func (b builder) accounts() {
	b.user(5000)
	b.user(5001)
	b.org(state.Organization{ID: seller, Name: longestName, Seller: true, Overrides: longestOverride, Owners: 2}, bob)
	for i := range 1000 {
		b.user(i)
		rules.PutSession(b.Batch, largestSession(i, ada))
	}
	for i := range 998 {
		b.member(seller, idOf("usr", i), state.RoleMember)
		invitation := state.Invitation{OrganizationID: seller, UserID: idOf("usr", 999+i), Role: state.RoleMember, ExpiresAt: 2 * largestNow, By: byBob}
		b.Store(record.Invitation.Pair(seller, invitation.UserID), invitation)
	}
	for i := range 700 {
		b.member(idOf("org", i), ada, state.RoleMember)
	}
	for i := range 299 {
		b.org(state.Organization{ID: idOf("org", 2000+i), Name: longestName, Overrides: longestOverride, CreatedBy: idOf("usr", 700+i), Owners: 1}, ada)
	}
	for i := range record.MaxIdentities {
		rules.PutIdentity(b.Batch, largestIdentity(i, ada))
		if i > 0 {
			rules.PutIdentity(b.Batch, largestIdentity(i, bob))
		}
	}
	rules.PutSession(b.Batch, largestSession(1000, bob))
	b.Store(record.Once.Key(string(fsmtest.Hash("used"))), state.OnceRecord{SessionID: idOf("ses", 0)})
}

func (b builder) keys() {
	for i := range 150 { // PruneEnded reads these first
		key := largestKey(i, bob)
		key.RevokedAt = longAgo
		rules.PutKey(b.Batch, &key)
	}
	for chain := range chains {
		maker := ada
		for depth := range state.MaxKeyChain {
			key := largestKey(chainKey(chain, depth), maker)
			key.Made = int64(state.MaxKeyChain - 1 - depth)
			if key.Made == 0 {
				key.Metadata, key.Owner = longestMetadata, []string{acme, gone}[2*chain/chains]
			}
			rules.PutKey(b.Batch, &key)
			maker = key.ID
		}
	}
	for i := range 2000 {
		key := state.APIKey{ID: idOf("key", 10_000+i), OrganizationID: seller, CreatedBy: ada, Owner: acme, Hash: fsmtest.Hash(fmt.Sprint(i))}
		rules.PutKey(b.Batch, &key)
	}
	b.Store(record.Owner.Pair(seller, acme), state.Owner{OrganizationID: seller, ID: acme, Version: 1})
	b.Store(record.Owner.Pair(seller, gone), state.Owner{OrganizationID: seller, ID: gone, Version: 1, Revoking: true, KeepUntil: 1})
	b.Put(record.OwnerEnd.Timed(0, record.OwnerID(seller, gone)), nil)
	series := record.SecretSeries{KeyID: idOf("key", chainKey(0, state.MaxKeyChain-1))}
	b.Store(record.SeriesOfKey(series.KeyID), series)
	b.Store(record.SeriesOfSecret(fsmtest.Hash("earlier")), series)
}

// quotas gives acme a quota for each key. The first ones have an allowance on each of 128 nodes, and remember 127 notices.
func (b builder) quotas() {
	for node := range 128 {
		b.must(syncOf(node, 1))
	}
	for from := 0; from < ownersQuotas; from += 250 {
		b.must(syncOf(0, uint64(2+from), listOf(250, func(i int) quota.Item {
			it := quotaItem(from + i)
			it.Label = &quota.Label{
				Policy: limiter.QuotaPolicy{Name: "month", NotifyAt: []int64{100}}, Limit: it.Limit,
				Subject: limiter.QuotaSubject{Organization: seller, Owner: acme, Key: idOf("key", from+i), Route: padded("", 64)},
			}
			return it
		})...))
	}
	for n := range openHolds {
		parts := listOf(8, func(i int) quota.HoldPart { return quota.HoldPart{Item: quotaItem(8*n + i)} })
		b.must(state.ChangeHold{Change: quota.Encode(quota.HoldChange{
			ID: holdOf(n), Organization: seller, TTL: 1, Open: &quota.Hold{At: largestNow, Parts: parts, ExpiryCost: 1 << 30},
		})})
	}
	book := fsmtest.Get[*quota.Book](b.t)(quota.Decode[quota.Book](b.Get(record.QuotaKey(quota.BookKey()))))
	for n := range heavyQuotas {
		key := record.QuotaKey(quota.RecordKey(ownersQuota(n)))
		r := fsmtest.Get[*quota.Record](b.t)(quota.Decode[quota.Record](b.Get(key)))
		for _, h := range book.Holders[1:] {
			r.Allowances = append(r.Allowances, quota.Allowance{ID: 1 << 20, Holder: h.ID, Part: r.Part, Spent: 1 << 20, Out: 1000})
			r.Notified = append(r.Notified, quota.Notified{Percent: 1, Part: r.Part, Limit: int64(1<<20 + h.ID)})
		}
		for _, h := range book.Holders[1:] {
			if r.TakesSuccessor() {
				r.Allowances = append(r.Allowances, quota.Allowance{ID: 1 << 20, Holder: h.ID, Part: r.Part + 1, Out: 1000, From: 2 * largestNow})
			}
		}
		b.Put(key, quota.Encode(r))
	}
}

func (b builder) balances() {
	change := func(c quota.BalanceChange) { b.must(state.ChangeBalance{Actor: byOperator, Change: quota.Encode(c)}) }
	for n := range fullBalances {
		change(quota.BalanceChange{Name: fullBalance(n), Create: true, LowAt: new(int64(1))})
		for i := range 32 {
			change(quota.BalanceChange{Name: fullBalance(n), Grant: &quota.NewGrant{
				Reference: padded(fmt.Sprint(i), quota.MaxReference), Amount: 10, ExpiresAt: largestNow + 1,
			}})
		}
	}
}

func (b builder) usage() {
	usage.AddRows(b.Batch, fsmtest.UsageRows(largestDay, 0, 0, 15_000, 1), 0)
	b.must(state.AddKeyUses{Run: "earlier", Batch: 1, Rows: keyUseRows(40_000, 1)})
}

// expired adds what Prune and the blocks' commands remove. Each record of Prune belongs to another account.
func (b builder) expired() {
	for i := range 1000 {
		org := idOf("org", i)
		answer := fsmtest.Idempotency(fmt.Sprint(i), "body", longAgo)
		answer.OrganizationID = org
		batch.RememberAnswer(b.Batch, answer)
		batch.Audit(b.Batch, []state.AuditEvent{{ID: idOf("evt", i), OrganizationID: org, ActorType: "user", Result: "success", At: longAgo}})
		rules.PutSession(b.Batch, state.Session{ID: idOf("ses", 2000+i), UserID: idOf("usr", i), ExpiresAt: longAgo})
		b.Store(record.Node.Key(idOf("nod", 2000+i)), state.NodeInfo{ID: idOf("nod", 2000+i), RemovedAt: longAgo})
		id := [16]byte{2, byte(i >> 8), byte(i)}
		b.Put(record.RequestKey(id), make([]byte, 8))
		b.Put(record.RequestAge.Numbered(uint64(i)), append(record.AppendTime(nil, longAgo), id[:]...))
		pledge := state.Pledge{Bucket: fsmtest.BucketName(i), Until: longAgo}
		b.Store(record.PledgeKey(idOf("nod", 0), &pledge), pledge)
	}
	for i := range state.MaxListedBlocks {
		block := state.Block{Network: fmt.Sprintf("2001:1db8:1111:1111:1111:1111:1111:%x/128", 0x1000+i), ExpiresAt: longAgo}
		b.Store(record.Block.Key(block.Network), block)
	}
	claim := fsmtest.Idempotency("claim", "body", largestNow)
	claim.Status = 0
	batch.RememberAnswer(b.Batch, claim)
}

func (b builder) cluster() {
	nodes := listOf(128, func(i int) string { return idOf("nod", i) })
	for _, id := range nodes {
		b.Store(record.Node.Key(id), state.NodeInfo{ID: id, Name: longestName, PeerAddress: longestName, GossipAddress: longestName, Version: longestName})
	}
	// The record stays a little below the size from which it would take no room in a transaction.
	b.Store(record.AtLimiter, state.LimiterState{
		Horizon: largestNow,
		Rosters: listOf(190, func(i int) state.Roster {
			return state.Roster{Index: uint64(i), From: 2*largestNow - 1000 + int64(i), Nodes: nodes}
		}),
		Leaves: listOf(1023, func(i int) state.LeaveInfo {
			return state.LeaveInfo{Leaver: idOf("nod", 4000+i), Heir: nodes[0], List: fsmtest.Hash("list")}
		}),
	})
	for i := range 4096 - 64 {
		b.Store(record.Reset.Key(string(fsmtest.BucketName(i))), state.Reset{Bucket: fsmtest.BucketName(i), Policy: longestName, Algorithm: 1, Window: 1})
	}
	for i := range 999 {
		b.Store(record.SigningKey.Numbered(uint64(i+1)), state.SigningKey{ID: idOf("kid", i), VerifiesTo: longAgo})
	}
	for i := range 20 {
		b.must(fsmtest.Settings(uint64(i+1), padded("", state.MaxSettingsText)))
	}
}

func largestWebhook(n int) state.Webhook {
	filter := func(first string) []string {
		return append(listOf(state.MaxWebhookFilter-1, func(i int) string { return padded(fmt.Sprint(i), 64) }), first)
	}
	return state.Webhook{Name: padded(fmt.Sprint(n), 64), Events: filter("*"), Organizations: filter(seller)}
}

// webhooks makes all webhooks copy the seller's events. The first has a long queue.
func (b builder) webhooks() {
	b.Store(record.AtWebhooks, listOf(state.MaxWebhooks, largestWebhook))
	name := largestWebhook(0).Name
	b.Store(record.Webhook.Key(name), state.WebhookQueue{Queued: 6000})
	for i := range 6000 {
		b.Store(record.WebhookEventKey(name, uint64(i+1)), state.AuditEvent{ID: idOf("evt", i), OrganizationID: idOf("org", i)})
		b.Store(record.WebhookShareKey(name, idOf("org", i)), state.WebhookQueue{Queued: state.MaxWebhookQueue})
	}
}
