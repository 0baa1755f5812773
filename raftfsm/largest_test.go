package raftfsm_test

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/calendar"
	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules"
	"sluice/raftfsm/state"
)

// largest is a row of TestLargest.
type largest struct {
	// command has the largest input. If its field Audit is empty, the test fills the command up with one event.
	command state.Command
	// kib is how much the entries must write at least, in KiB. It shows that the command has reached the large part of the state.
	kib int
	// repeat is true if the proposer repeats the command while its outcome is state.OutcomeMore. count is then the sum of Result.Count.
	repeat bool
	count  int
	// prepare changes the state for this row alone.
	prepare func(builder)
	// refused is the result of a command that no rule ever stores.
	refused string
}

// Every command is stored, with its largest input and on the largest state. Each row is undone, so that all share one state.
func TestLargest_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	f := largestState(t)
	for _, row := range largestRows() {
		t.Run(reflect.TypeOf(row.command).Name(), func(t *testing.T) { row.run(t, f) })
	}
	if err := f.Fatal(); err != nil {
		t.Error(err)
	}
}

func TestLargest_HasARowForEveryCommand(t *testing.T) {
	t.Parallel()
	rows := largestRows()
	for _, number := range state.CommandTypes() {
		if !slices.ContainsFunc(rows, func(row largest) bool { return row.command.CommandType() == number }) {
			t.Errorf("largestRows has no row for the command %d: give it its largest input, and add what it touches to largestState", number)
		}
	}
}

func (row largest) run(t *testing.T, f *fsmtest.Fixture) {
	f.T, f.Now = t, largestNow+1000
	undo := map[string][]byte{}
	defer f.FSM.Overwrite(t, undo)
	preview := func(change func(*batch.Batch)) map[string][]byte {
		changes, previous := f.FSM.Preview(t, change)
		maps.Copy(previous, undo) // the first value of each record counts
		maps.Copy(undo, previous)
		return changes
	}
	if row.prepare != nil {
		f.FSM.Overwrite(t, preview(func(b *batch.Batch) { row.prepare(builder{b, t}) }))
	}
	command, written, count := withLargestEvent(t, row.command), 0, 0
	for more, steps := true, 1; more; steps++ {
		e := state.Envelope{RequestID: f.RequestID(), ProposedAt: f.Now, Command: command}
		preview(func(b *batch.Batch) {
			rules.Apply(b, &record.Applied{Index: f.Index + 1}, e)
			written += b.Written()
		})
		result := f.Send(e)
		if result.Refused != row.refused || steps > 100 {
			t.Fatalf("step %d has the result %+v, want the command to be stored", steps, result)
		}
		count += result.Count
		more = row.repeat && result.Outcome == state.OutcomeMore
	}
	t.Logf("%d KiB", written>>10)
	if written>>10 < row.kib {
		t.Errorf("the entries have written %d KiB, want at least %d", written>>10, row.kib)
	}
	if row.repeat && count != row.count {
		t.Errorf("the steps have counted %d, want %d", count, row.count)
	}
}

// withLargestEvent fills c up to state.MaxCommandSize with an event that every webhook copies, if c has an empty field Audit.
func withLargestEvent(t *testing.T, c state.Command) state.Command {
	filled := reflect.New(reflect.TypeOf(c)).Elem()
	filled.Set(reflect.ValueOf(c))
	if audit := filled.FieldByName("Audit"); audit.IsValid() && audit.Len() == 0 {
		size := len(fsmtest.LogOf(t, 1, state.Envelope{Command: c}).Data)
		audit.Set(reflect.ValueOf(sellersEvents(1, max(state.MaxCommandSize-size-200, 0))))
	}
	return filled.Interface().(state.Command)
}

func sellersEvents(n, size int) []state.AuditEvent {
	return listOf(n, func(i int) state.AuditEvent {
		return state.AuditEvent{ID: idOf("evt", 100_000+i), OrganizationID: seller, Event: "test", At: largestNow, UserAgent: padded("", size)}
	})
}

// blockList returns the row of the longest list of networks with this many bits.
func blockList(first string, bits int) largest {
	list := listOf(min(state.MaxPackedNetworks/(1+bits/8), state.MaxListedBlocks), func(i int) netip.Prefix {
		raw := netip.MustParseAddr(first).AsSlice()
		raw[bits/8-2], raw[bits/8-1] = byte(128+i>>8), byte(i)
		address, _ := netip.AddrFromSlice(raw)
		return netip.PrefixFrom(address, bits)
	})
	block := state.Block{CreatedAt: largestNow, ExpiresAt: 2 * largestNow, Note: padded("", 500)}
	return largest{command: state.SetBlocks{Networks: state.PackNetworks(list), Block: block, PruneAt: largestNow}, kib: 1500, repeat: true, count: len(list)}
}

// newBilling returns a Billing that moves the quotas of the policy "month".
func newBilling() string {
	return string(calendar.Billing("f ").With("month", calendar.Month, calendar.Cycle{Window: calendar.Month, Version: 2}))
}

func largestRows() []largest {
	return slices.Concat(largestOfAccounts(), largestOfOrganizations(), largestOfKeys(), largestOfCounts(), largestOfTheCluster())
}

func largestAnswer(size int) *state.Idempotency {
	answer := fsmtest.Idempotency("new", "body", largestNow)
	answer.SealedBody, answer.OrganizationID = make([]byte, size), seller
	return answer
}

// answerWithMetadata is the size of the largest answer: metadata, scopes, networks and limits.
const answerWithMetadata = state.MaxMetadataJSON + 36<<10

func largestOfAccounts() []largest {
	user, org := largestUser(7000)
	passwordless := user
	passwordless.PasswordHash = ""
	invited := user
	invited.PasswordHash = padded(state.OneTimePrefix, 512)
	password := state.SetPassword{UserID: ada, OldHash: longestName, NewHash: padded("new", 512), At: largestNow}
	signIn := state.CreateSession{Session: largestSession(7000, ada), MaxSessions: 1}
	once := state.Once{Hash: fsmtest.Hash("once"), ExpiresAt: largestNow + 60_000}
	identity, reason := largestIdentity(0, ada), padded("", 64)
	claim := largestAnswer(60 << 10)
	claim.Scope = fsmtest.Hash("claim")
	return []largest{
		{command: state.RegisterUser{User: user, Organization: org, Session: largestSession(7000, user.ID), Idempotency: largestAnswer(8 << 10)}},
		{command: password, kib: 500},
		{command: state.ReplacePassword{UserID: ada, OldHash: longestName, NewHash: password.NewHash}},
		{command: state.SetSecondFactor{UserID: ada, OldFactorAt: 1, SealedSeed: make([]byte, 148), RecoveryHashes: padded("", 1900)}, kib: 500},
		{command: state.UseCode{UserID: ada, FactorAt: 1, Step: 1}},
		{command: state.SecureAccount{UserID: ada, Password: &password, Unlink: true, AllKeys: true}, kib: 500},
		{command: state.SecureAccount{UserID: ada, Operator: true, At: largestNow, Keys: listOf(100, func(i int) string {
			if i < chains {
				return idOf("key", chainKey(i, state.MaxKeyChain-1))
			}
			return idOf("key", 10_000+i)
		})}, kib: 5000, repeat: true, count: 100},
		{command: state.SetUserDisabled{UserID: ada, Disabled: true, Reason: reason}, kib: 500},
		{command: state.DeleteUser{UserID: ada, PasswordHash: longestName, At: largestNow}, kib: 1200},
		{command: state.ImportAccounts{Rows: listOf(200, func(i int) state.ImportRow {
			user := state.User{ID: idOf("usr", 7000+i), Username: fmt.Sprint(i), Email: fmt.Sprint(i), PersonalOrg: idOf("org", 7000+i)}
			return state.ImportRow{User: &user, Organization: &state.Organization{ID: user.PersonalOrg, Personal: true}}
		})}, kib: 100},
		{command: state.PutCertificate{Certificate: state.Certificate{
			Directory: padded("", 512), Name: padded("", 253), Chain: make([]byte, 60<<10),
		}}, kib: 60},
		{command: state.ClaimNames{Changes: listOf(512, func(i int) state.NameClaim {
			return state.NameClaim{Username: fmt.Sprintf("%032d", i), Address: padded("", 80)} // it fills the command
		})}, kib: 60},

		{command: state.StartSession{ByPassword: &signIn, FactorAt: 1, Replaced: sellersEvents(1, 60<<10)}, kib: 500},
		{command: signIn, kib: 500},
		{command: state.RefreshSession{
			SessionID: idOf("ses", 0), PresentedHash: fsmtest.Hash("refresh"), SuccessorHash: fsmtest.Hash("next"), At: largestNow,
			ExpiresAt: 2 * largestNow, GraceMillis: 2 * largestNow, OrganizationID: idOf("org", 0), ChoiceAudit: sellersEvents(1, 60<<10),
		}},
		{command: state.EndSession{SessionID: idOf("ses", 0), UserID: ada, Reason: reason}},
		{command: state.EndSessions{UserID: ada, Reason: reason}, kib: 500},
		{command: state.DenyToken{Denial: state.Denial{Issuer: longestName, Subject: longestName, ExpiresAt: 2 * largestNow}, PruneBefore: largestNow}},

		{command: state.RegisterIdentity{User: passwordless, Organization: org, Identity: largestIdentity(0, user.ID), Session: largestSession(7000, user.ID)}},
		{command: state.SignInByIdentity{Provider: identity.Provider, Subject: identity.Subject, Session: signIn.Session, MaxSessions: 1, Once: once}, kib: 500},
		{command: state.LinkIdentity{Identity: largestIdentity(0, bob), SessionID: idOf("ses", 1000)}},
		{command: state.ClaimAccount{Identity: largestIdentity(0, user.ID), OldHash: invited.PasswordHash, NewHash: longestName},
			prepare: func(b builder) { rules.PutUser(b.Batch, &invited) }},
		{command: state.SetEmail{UserID: user.ID, OldEmail: user.Email, NewEmail: padded("new@", 512)},
			prepare: func(b builder) { rules.PutUser(b.Batch, &user) }},
		{command: state.VerifyEmail{UserID: user.ID, OldEmail: user.Email, NewEmail: padded("new@", 512)},
			prepare: func(b builder) { rules.PutUser(b.Batch, &user) }},
		{command: state.UnlinkIdentity{UserID: ada, Provider: identity.Provider}},
		{command: state.RecordIssuers{Issuers: state.ProviderIssuers{Issuers: listOf(100, func(i int) state.Pair {
			return state.Pair{Name: padded("", 64), Value: longestName}
		})}}},
		{command: state.UseOnce{Once: once}},
		{command: state.EndExchanged{Hash: fsmtest.Hash("used"), UserID: ada, Reason: reason}},

		{command: state.ClaimRequest{Claim: *largestAnswer(60 << 10)}},
		{command: state.EndClaim{Answer: *claim}},
	}
}

func largestOfOrganizations() []largest {
	member := idOf("usr", 0)
	newcomer := state.Membership{OrganizationID: seller, UserID: idOf("usr", 998), Role: state.RoleMember}
	invited := state.Membership{OrganizationID: seller, UserID: idOf("usr", 999), Role: state.RoleMember}
	owner := state.UpdateOwner{
		OrganizationID: seller, Owner: acme, Actor: byOperator, Name: &longestName, Metadata: &longestMetadata, Plan: &longestName,
		Overrides: &longestOverride, Billing: new(newBilling()),
	}
	return []largest{
		{command: state.CreateOrg{
			Organization: state.Organization{ID: idOf("org", 7000), Name: longestName, Metadata: longestMetadata}, OwnerID: bob,
			Idempotency: largestAnswer(answerWithMetadata),
		}},
		{command: state.CreateDefaultOrg{At: largestNow}},
		{command: state.UpdateOrg{OrganizationID: seller, Actor: byBob, Name: &longestName, Metadata: &longestMetadata}},
		{command: state.TransferOrg{OrganizationID: seller, ToUserID: member, Actor: byBob, Idempotency: largestAnswer(answerWithMetadata)}},
		{command: state.DeleteOrg{OrganizationID: seller, Actor: byBob}, kib: 600, prepare: func(b builder) {
			b.must(state.SetOrgTerms{OrganizationID: seller, Seller: new(false)})
		}},
		{command: state.DeleteUser{UserID: ada, Operator: true, At: largestNow}, kib: 1200, prepare: func(b builder) {
			_, personal := largestUser(5000)
			for i := range 999 {
				b.member(personal.ID, idOf("usr", i), state.RoleMember)
			}
		}},
		{command: state.TransferOrg{OrganizationID: seller, ToUserID: member, Actor: byOperator}, kib: 700, prepare: func(b builder) {
			for i := range 998 {
				b.member(seller, idOf("usr", i), state.RoleOwner)
			}
		}},
		{command: state.PruneEnded{}, kib: 1000, repeat: true, prepare: func(b builder) {
			b.must(state.SetOrgTerms{OrganizationID: seller, Seller: new(false)})
			b.must(state.DeleteOrg{OrganizationID: seller, Actor: byOperator, At: 1}) // before all usage, so no key has to stay
		}},
		{command: state.SetPlan{OrganizationID: seller, Plan: longestName}},
		{command: state.AddMember{Membership: newcomer, Actor: byBob, Idempotency: largestAnswer(8 << 10)}},
		{command: state.UpdateMember{OrganizationID: seller, UserID: member, Role: state.RoleOwner, Actor: byBob}},
		{command: state.RemoveMember{OrganizationID: seller, UserID: member, Actor: byBob}},
		{command: state.Invite{
			Invitation:  state.Invitation{OrganizationID: seller, UserID: newcomer.UserID, Role: state.RoleMember, By: byBob},
			Idempotency: largestAnswer(8 << 10),
		}},
		{command: state.AcceptInvitation{Membership: invited}},
		{command: state.EndInvitation{OrganizationID: seller, UserID: invited.UserID, Actor: byBob}},

		{command: state.SetOrgTerms{OrganizationID: seller, Seller: new(false), Overrides: &longestOverride}},
		{command: owner, kib: 1000},
		{command: state.DeleteOwner{OrganizationID: seller, Owner: acme, Actor: byOperator}, kib: 300, prepare: func(b builder) {
			b.Delete(record.AtWebhooks) // their copies would use up the step
		}},
		{command: state.DeleteOwner{OrganizationID: seller, Owner: gone, Continue: true}, kib: 2500, repeat: true},
		{command: state.ImportOwners{Rows: listOf(512, func(i int) state.UpdateOwner {
			return state.UpdateOwner{OrganizationID: seller, Owner: fmt.Sprint(i), Actor: byOperator}
		})}, kib: 50},
		{command: state.ImportOwners{Rows: []state.UpdateOwner{owner}}, kib: 1000, prepare: func(b builder) { b.Delete(record.Owner.Pair(seller, acme)) }},
		{command: state.ImportBackup{Rows: []state.BackupRow{{Organization: &state.Organization{ID: seller}, Named: true}}}, kib: 250, prepare: func(b builder) {
			b.Store(record.Org.Key(seller), state.Organization{ID: seller, DeletedAt: 1})
		}},
		{command: state.ImportBackup{Rows: listOf(150, func(i int) state.BackupRow {
			key := state.APIKey{ID: idOf("key", 20_000+i), OrganizationID: seller, Hash: fsmtest.Hash(fmt.Sprint("returns ", i))}
			key.CreatedBy = idOf("key", chainKey(i%chains, state.MaxKeyChain-2))
			return state.BackupRow{Key: &key}
		})}, kib: 250},
		{command: state.RevokeDeletedKey{KeyID: idOf("key", 0)}, kib: 500, prepare: func(b builder) {
			b.Store(record.TombstoneKey(record.APIKey.Key(idOf("key", 0))), record.Ending{RevokedAt: longAgo})
		}},
	}
}

// startRuns fills the seller's list of revocations of all keys.
func startRuns(b builder) {
	runs := make([]state.RevocationRun, 256)
	for i := range runs {
		runs[i] = state.RevocationRun{Start: largestNow + int64(i), Undone: i > 0}
	}
	b.Store(record.RunsKey(seller), record.Ending{At: largestNow, Runs: runs})
}

func largestOfKeys() []largest {
	last, maker := idOf("key", chainKey(0, state.MaxKeyChain-1)), idOf("key", chainKey(0, state.MaxKeyChain-2))
	byMaker := state.Actor{KeyID: maker, Scopes: longestScopes}
	key := largestKey(7000, maker)
	key.Metadata, key.Owner, key.OwnScopes = longestMetadata, acme, ""
	lastKeys := listOf(chains/2, func(i int) string { return idOf("key", chainKey(i, state.MaxKeyChain-1)) })
	// The key is suspended, so enabling it rewrites all its makers.
	suspend := func(b builder) {
		b.must(state.RevokeKeyAndSuspend{KeyID: maker, Actor: byOperator, At: largestNow})
	}
	return []largest{
		{command: state.CreateKey{Key: key, Actor: byMaker, Audit: sellersEvents(1, 16<<10), Idempotency: largestAnswer(answerWithMetadata)}, kib: 600,
			prepare: func(b builder) { // the test's networks are no prefixes, so no key lies within them
				k := batch.Load[state.APIKey](b.Batch, record.APIKey.Key(maker))
				k.Networks = ""
				b.Store(record.APIKey.Key(maker), k)
			}},
		{command: state.UpdateKey{
			KeyID: last, Actor: state.Actor{Operator: true, Scopes: slices.Concat(longestScopes, longestScopes)}, Name: &longestName,
			Scopes: &longestScopes, Metadata: new(longestMetadata[1:]), Networks: &key.Networks, Enabled: new(true), Audit: sellersEvents(1, 16<<10),
		}, kib: 400, prepare: suspend},
		{command: state.SetKeyLimit{KeyID: last, RateLimit: 1, RateWindow: 1}},
		{command: state.RotateKey{
			KeyID: last, Actor: byOperator, OldHash: fsmtest.Hash(last), NewHash: fsmtest.Hash("rotated"), Idempotency: largestAnswer(8 << 10),
		}, kib: 700},
		{command: state.RotateKey{KeyID: last, Actor: byOperator, OldHash: fsmtest.Hash(last), NewHash: fsmtest.Hash("rotated")}, kib: 1300,
			prepare: func(b builder) {
				for n := range 1000 {
					i := state.Invitation{OrganizationID: seller, Email: padded(idOf("adr", n), 512), By: state.Actor{KeyID: last}}
					b.Store(record.Invitation.Pair(seller, i.Invitee()), i)
				}
			}},
		{command: state.RevokeKey{KeyID: last, Actor: byOperator}, kib: 700},
		{command: state.RevokeKeyAlone{KeyID: last, Actor: byOperator}, kib: 700},
		{command: state.RevokeKeyAndSuspend{KeyID: last, Actor: byOperator}, kib: 700},
		{command: state.RevokeKeyAmongAll{KeyID: last, Run: largestNow}, kib: 700},
		{command: state.StartRevocationRun{OrganizationID: seller}, kib: 3, prepare: startRuns},
		{command: state.UndoRevocationRun{OrganizationID: seller, Run: largestNow}, kib: 3, prepare: startRuns},
		{command: state.ReinstateKeys{KeyIDs: lastKeys}, kib: 500, prepare: func(b builder) {
			for _, id := range lastKeys {
				b.must(state.RevokeKeyAmongAll{KeyID: id, At: largestNow})
			}
		}},
		{command: state.RevokeKeyBySecret{Hash: fsmtest.Hash(last)}, kib: 700},
		{command: state.DisableLeakedKey{Hash: fsmtest.Hash("earlier")}, kib: 700},
		{command: state.RepeatSecret{KeyID: last, Actor: byOperator}, kib: 700},
		{command: state.RecordKeyUse{Keys: listOf(1600, func(i int) state.KeyUses { return state.KeyUses{KeyID: idOf("key", 10_000+i), At: 1} })}, kib: 90},
		{command: state.TouchKeys{Keys: listOf(1800, func(i int) state.KeyUse { return state.KeyUse{KeyID: idOf("key", 10_000+i), At: 1} })}, kib: 90},
	}
}

func largestOfCounts() []largest {
	refused := func(i int) quota.Item { // causes a notice
		it := quotaItem(i)
		it.Refused, it.Spent = it.Limit, it.Limit
		return it
	}
	spendAll := func(i int) quota.Item {
		it := refused(i)
		it.Allowance, it.Close = 1<<20, true
		return it
	}
	pledges := listOf(state.MaxPledges, func(i int) state.Pledge {
		return state.Pledge{Bucket: fsmtest.BucketName(i), Units: 1, Until: 2 * largestNow}
	})
	return []largest{
		{command: state.AddUsage{Run: "run", Batch: 1, Rows: fsmtest.UsageRows(largestDay, 1, 0, 15_000, 55), MaxRows: 100_000}, kib: 100},
		{command: state.PruneUsage{FoldBefore: largestDay + 1}, kib: 100},
		{command: state.AddKeyUses{Run: "run", Batch: 1, Rows: keyUseRows(4000, 10)}, kib: 100},
		{command: state.NoteUsage{Progress: state.UsageProgress{Node: idOf("nod", 0)}, Gaps: listOf(1500, func(i int) state.UsageGap {
			return state.UsageGap{From: largestNow + int64(10*i), Reason: state.GapPowerLoss}
		})}},

		{command: state.ResetBucket{At: largestNow, Buckets: listOf(64, func(i int) state.ResetTarget {
			return state.ResetTarget{Bucket: fsmtest.BucketName(5000 + i), Policy: longestName}
		})}, kib: 1200},
		{command: state.RaisePledges{Node: idOf("nod", 0), Pledges: pledges}, kib: 90, prepare: builder.level4},
		{command: syncOf(1, 1<<20, listOf(quota.MaxItems, spendAll)...), kib: 1900},
		{command: syncOf(1, 1<<20, listOf(fullBalances, func(i int) quota.Item { return quota.Item{Quota: fullBalance(i).ID(), Need: 1} })...), kib: 900},
		{command: state.ImportSpent{Import: quota.Encode(quota.Import{Items: listOf(quota.MaxItems, refused)})}, kib: 1900},
		{command: state.ChangeBalance{Actor: byOperator, Change: quota.Encode(quota.BalanceChange{
			Name: fullBalance(0), Grant: &quota.NewGrant{Reference: padded("new", quota.MaxReference), Amount: 1},
		})}},
		{command: state.ChangeHold{
			Change: quota.Encode(quota.HoldChange{ID: holdOf(0), Organization: seller, Cost: 1 << 30}),
			Usage:  fsmtest.UsageRows(largestDay, 1, 0, 15_000, 1000), MaxRows: 100_000,
		}, kib: 200},
		{command: state.SweepBalances{Sweep: quota.Encode(quota.Sweep{
			Holds: listOf(openHolds, holdOf), Balances: listOf(fullBalances, func(i int) quota.ID { return fullBalance(i).ID() }),
		})}, kib: 1900},
		{command: state.PruneQuotas{Prune: quota.Encode(quota.Prune{Periods: listOf(quota.MaxItems, func(i int) quota.PeriodID {
			return quota.PeriodID{Quota: ownersQuota(i)}
		})})}, kib: 10},
		{command: state.ReportLedger{Node: idOf("nod", 0), Report: quota.Encode(quota.Report{
			Incarnation: 1, Last: true, Pieces: listOf(4096, func(i int) quota.Piece { return quota.Piece{Page: i, Data: []byte{}} }),
		})}, kib: 900, prepare: func(b builder) {
			b.level4()
			b.must(state.RaiseLevel{Level: state.Level})
		}},
	}
}

func (b builder) level4() { b.Store(record.AtLevel, state.ClusterLevel{Level: 4}) }

func largestOfTheCluster() []largest {
	nodes := listOf(128, func(i int) string { return idOf("nod", i) })
	seed, body := sha256.Sum256([]byte("seed")), sha256.Sum256(make([]byte, answerWithMetadata))
	return []largest{
		{command: fsmtest.InitCluster("two"), prepare: func(b builder) { b.Delete(record.AtSecrets) }},
		{command: state.PutSigningKey{Key: state.SigningKey{ID: "new", CreatedAt: largestNow}, PreviousID: idOf("kid", 998)}},
		{command: state.RotateSecretsKey{OldCheck: []byte("check"), NewCheck: make([]byte, 256)}},
		{command: state.Reseal{Records: listOf(state.MaxResealed, func(i int) state.ResealedRecord {
			return state.ResealedRecord{Kind: state.SealedSeed, ID: []byte(idOf("usr", i)), OldHash: seed[:], Sealed: make([]byte, 148)}
		})}, kib: 1800},
		{command: state.Reseal{Records: []state.ResealedRecord{
			{Kind: state.SealedAnswer, ID: fsmtest.Hash("new"), OldHash: body[:], Sealed: make([]byte, answerWithMetadata)},
		}}, kib: 60, prepare: func(b builder) { batch.RememberAnswer(b.Batch, largestAnswer(answerWithMetadata)) }},
		{command: fsmtest.GossipKeyring(1, "a", strings.Fields("a b c d e f g h")...)},

		{command: state.SetStandby{Node: nodes[0], Standby: true}},
		{command: state.PutNode{Node: state.NodeInfo{ID: nodes[0], Name: longestName, RemovedAt: largestNow}}},
		{command: fsmtest.Settings(21, padded("", state.MaxSettingsText))},
		{command: state.RaiseLevel{Level: state.Level}, kib: 700, prepare: builder.level4},
		{command: state.ForceLevel{Level: state.Level}, kib: 700, prepare: builder.level4},
		{command: state.RecoverCluster{Previous: "one", ClusterID: "two", Node: nodes[0], Lost: nodes[1:], Committed: 1000, Since: 2 * largestNow}, kib: 1200},
		{command: state.AppendAudit{Events: sellersEvents(600, 0)}, kib: 1000},
		{command: state.Prune{IdempotencyBefore: largestNow, SessionsBefore: largestNow, AuditBefore: largestNow, RequestsBefore: largestNow}, kib: 1300},
		{command: state.PruneEnded{Before: largestNow}, kib: 1000, prepare: func(b builder) {
			b.must(state.UpdateOwner{OrganizationID: seller, Owner: acme, Actor: byOperator, Billing: new(newBilling())})
		}},
		{command: state.Barrier{}},
		{command: state.StatePart{Data: make([]byte, state.MaxStatePart)}},
		{command: state.SwitchState{}, refused: state.CodeConflict},
		{command: state.SetBlock{Block: state.Block{Network: "192.0.2.0/24", Note: padded("", 500)}, PruneAt: largestNow}, kib: 1300},
		blockList("200.200.0.0", 32),
		blockList("0.0.0.0", 16),
		blockList("2a01:1111:1111:1111:1111:1111:1111::", 128),
		blockList("2a01::", 32),

		{command: state.PutWebhook{Webhook: largestWebhook(0)}, kib: 100},
		{command: state.RemoveWebhook{Name: largestWebhook(0).Name}, kib: 1500},
		{command: state.AckWebhook{Name: largestWebhook(0).Name, EventID: idOf("evt", 0)}},

		{command: state.Horizon{Until: 3 * largestNow}},
		{command: state.SetRoster{Nodes: nodes, PreviousIndex: 189}, kib: 1200},
		{command: state.Leave{Leaver: nodes[1], Heir: nodes[0], List: fsmtest.Hash("list")}, kib: 1200},
		{command: state.ReportLosses{Losses: listOf(128, func(i int) state.Loss {
			return state.Loss{Node: nodes[i], Marks: make([]state.LossMark, 32), Jumps: make([]state.LossJump, 24)}
		})}, kib: 800},
		{command: state.RestoreShares{Refill: true, Excess: &state.Excess{}}, kib: 1200},
		{command: state.SetStandIn{StandIn: state.StandIn{Node: nodes[0], Incarnation: 1, Holder: nodes[1]}}, kib: 800},
	}
}

// The quotas that a new billing day does not reach at once follow with the leader's upkeep.
func TestUpdateOwner_MovesAllQuotasInSteps(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Now = largestNow
	f.Must(state.RaiseLevel{Level: state.Level})
	f.Must(state.Horizon{Until: 2 * largestNow})
	changes, _ := f.FSM.Preview(t, func(b *batch.Batch) {
		b.Store(record.Org.Key(seller), state.Organization{ID: seller, Seller: true})
		builder{b, t}.quotas()
	})
	f.FSM.Overwrite(t, changes)
	f.Must(state.UpdateOwner{OrganizationID: seller, Owner: acme, Actor: byOperator, Billing: new(newBilling())})
	for steps := 1; f.Must(state.PruneEnded{}).Outcome == state.OutcomeMore; steps++ {
		if steps > 20 {
			t.Fatal("the upkeep still has work after 20 steps")
		}
	}
	for n := range ownersQuotas {
		if version := f.Quota(ownersQuota(n)).Cycle.Version; version != 2 {
			t.Fatalf("quota %d has version %d of the cycle, want 2", n, version)
		}
	}
}
