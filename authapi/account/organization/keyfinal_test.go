package organization_test

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

var revocationSeeds = flag.Uint64("revocation-seeds", 12, "how many histories TestRevocation_IsFinalUnlessUndone plays at each level")

const longAgo = "2000-01-01T00:00:00Z"

// modelRun is one revocation of all keys.
type modelRun struct {
	since  string
	undone bool
}

// modelKey is what the manual says about a key.
type modelKey struct {
	object
	backup *state.APIKey // from just after its creation
	maker  *modelKey

	single, final bool        // it was revoked by name, or in a way that cannot be undone
	run           *modelRun   // the run that has revoked it
	deleted       bool        // with its owner
	missedBy      []*modelRun // the runs since that deletion
}

func (k *modelKey) revoked() bool { return k.single || k.final || k.run != nil }

// revocationHistory makes the same changes to an organization and to a model of it.
type revocationHistory struct {
	*apitest.API
	rand       *rand.Rand
	admin      apitest.Person
	org        *state.Organization
	orgDeleted bool
	keys       []*modelKey
	runs       []*modelRun
	steps      []string
}

func (h *revocationHistory) dead(k *modelKey) bool { return h.orgDeleted || k.deleted || k.revoked() }

func (h *revocationHistory) create(*modelKey) {
	if h.orgDeleted {
		return
	}
	k, by, fields := new(modelKey), h.admin.Token, object{}
	if len(h.keys) > 0 {
		fields["owner"] = fmt.Sprint("cus_", h.rand.IntN(3))
		if signup := h.keys[0]; !h.dead(signup) && h.rand.IntN(2) == 0 {
			k.maker, by = signup, apitest.SecretOf(signup.object)
		}
	}
	k.object = h.KeyWith(by, h.org.ID, fields)
	k.backup = storedKey(h.API, k.object)
	h.keys = append(h.keys, k)
}

// revoke names a key by one of the calls that can.
func (h *revocationHistory) revoke(k *modelKey) {
	switch way := h.rand.IntN(3); {
	case way == 0 && !h.orgDeleted:
		h.Send("DELETE", apitest.PathOf(k.object), h.admin.Token, nil)
	case way == 1:
		h.Import(object{"type": "api_key", "name": "k", "organization_id": h.org.ID, "key": k.object["key"], "revoked_at": longAgo})
	default:
		_, err := h.Server.Operator.RevokeKey(h.T.Context(), apitest.Operator, k.backup.ID, "")
		if (err != nil) != (k.single || k.final) {
			h.T.Fatalf("the revocation returns %v after %q", err, h.steps)
		}
	}
	switch {
	case k.single, k.final:
	case k.deleted, h.orgDeleted:
		k.final, k.run = true, nil
	default:
		k.single, k.run = true, nil
	}
}

func (h *revocationHistory) leak(k *modelKey) {
	if h.orgDeleted || h.rand.IntN(2) == 0 {
		reportLeak(h.API, k.object)
	} else {
		h.Want(h.Revoke("", apitest.SecretOf(k.object)), 200, "")
	}
	k.final, k.single, k.run = true, false, nil
}

func (h *revocationHistory) revokeAll(*modelKey) {
	run := &modelRun{since: h.Clock.Now().Format(time.RFC3339Nano)}
	if printed := revokeAll(h.API, h.org.ID); printed != "" {
		run.since = printed
	}
	h.runs = append(h.runs, run)
	for _, k := range h.keys {
		switch {
		case k.revoked():
		case k.deleted && h.Cluster.Level() >= state.Level9:
			k.missedBy = append(k.missedBy, run)
		case k.deleted:
		case h.orgDeleted:
			k.final = true
		default:
			k.run = run
		}
	}
}

func (h *revocationHistory) reinstate(k *modelKey) {
	reinstate(h.API, k.object)
	if !h.orgDeleted {
		k.single, k.run = false, nil
	}
}

// reinstateRun names the start of a run, or a time before all runs. Below level 9, only its keys remember a run.
func (h *revocationHistory) reinstateRun(*modelKey) {
	known := slices.DeleteFunc(slices.Clone(h.runs), func(run *modelRun) bool {
		return h.Cluster.Level() < state.Level9 && !slices.ContainsFunc(h.keys, func(k *modelKey) bool { return k.run == run })
	})
	if h.orgDeleted || len(known) == 0 {
		return
	}
	run := known[h.rand.IntN(len(known))]
	since := run.since
	if h.rand.IntN(3) == 0 {
		since = longAgo
	}
	if since == longAgo && len(known) > 1 {
		if listed := listedRuns(h.API, h.org.ID, since); len(listed) != min(len(known), 20) {
			h.T.Fatalf("the refusal lists %q, want %d runs after %q", listed, len(known), h.steps)
		}
		return
	}
	reinstateAll(h.API, h.org.ID, since)
	run.undone = true
	for _, k := range h.keys {
		if k.run == run {
			k.run = nil
		}
	}
}

// restore enables the keys that the revocation of their maker has disabled. It must revive no other.
func (h *revocationHistory) restore(*modelKey) {
	if signup := h.keys[0]; signup.revoked() && !h.orgDeleted {
		restoreKeys(h.API, h.admin.Token, signup.object, h.Clock.Now())
	}
}

func (h *revocationHistory) deleteOwner(of *modelKey) {
	if h.orgDeleted || of.backup.Owner == "" || of.deleted || of.final {
		return
	}
	deleteOwner(h.API, h.org.ID, of.backup.Owner)
	for _, k := range h.keys {
		switch {
		case k.backup.Owner != of.backup.Owner, k.deleted:
		case k.revoked():
			k.final, k.single, k.run = true, false, nil
		default:
			k.deleted, k.missedBy = true, nil
		}
	}
}

func (h *revocationHistory) importOwner(of *modelKey) {
	var rows []state.BackupRow
	for _, k := range h.keys {
		if k.backup.Owner != of.backup.Owner {
			continue
		}
		rows = append(rows, state.BackupRow{Key: k.backup, Named: true})
		if !h.orgDeleted && !slices.ContainsFunc(k.missedBy, func(run *modelRun) bool { return !run.undone }) {
			k.deleted = false
		}
	}
	importRows(h.API, rows...)
}

func (h *revocationHistory) deleteOrg(*modelKey) {
	if !h.orgDeleted {
		propose(h.API, state.DeleteOrg{OrganizationID: h.org.ID, Actor: state.Actor{Operator: true}, At: h.Clock.Now().UnixMilli()})
	}
	h.orgDeleted = true
}

func (h *revocationHistory) importOrg(*modelKey) {
	rows := []state.BackupRow{
		{Organization: h.org, Named: true},
		{Member: &state.Membership{OrganizationID: h.org.ID, UserID: h.admin.ID, Role: state.RoleOwner}},
	}
	for _, k := range h.keys {
		rows = append(rows, state.BackupRow{Key: k.backup})
	}
	importRows(h.API, rows...)
	h.orgDeleted = false
}

func (h *revocationHistory) check() {
	for i, k := range h.keys {
		shown, err := h.Server.Operator.FindKey(k.backup.ID)
		if err != nil {
			h.T.Fatal(err)
		}
		suspended := shown.State == state.KeyDisabled && k.maker != nil && k.maker.revoked()
		right := shown.State == state.KeyEnabled || suspended
		if h.dead(k) {
			right = shown.State == state.KeyRevoked
		}
		if !right {
			h.T.Fatalf("key %d is %s after %q; the model has %+v", i, shown.State, h.steps, *k)
		}
	}
}

func TestRevocation_IsFinalUnlessUndone(t *testing.T) {
	t.Parallel()
	for seed := range 2 * *revocationSeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			h := &revocationHistory{API: apitest.StartAccounts(t, nil), rand: rand.New(rand.NewPCG(seed, 0))}
			h.admin = h.Register()
			var err error
			if h.org, err = h.Cluster.Organization(h.Team(h.admin)); err != nil {
				t.Fatal(err)
			}
			moves := map[string]func(*modelKey){
				"create": h.create, "revoke": h.revoke, "leak": h.leak, "revokeAll": h.revokeAll, "reinstate": h.reinstate,
				"reinstateRun": h.reinstateRun, "restore": h.restore, "deleteOwner": h.deleteOwner, "importOwner": h.importOwner,
				"deleteOrg": h.deleteOrg, "importOrg": h.importOrg,
			}
			deck := strings.Fields(`create create create revoke revoke leak revokeAll revokeAll reinstate reinstateRun reinstateRun
				reinstateRun restore deleteOwner deleteOwner importOwner importOwner importOwner deleteOrg importOrg importOrg importOrg`)
			for range 5 {
				h.create(nil)
			}
			for range 80 {
				h.Clock.Advance(time.Second)
				move, key := deck[h.rand.IntN(len(deck))], h.rand.IntN(len(h.keys))
				h.steps = append(h.steps, fmt.Sprint(move, " ", key))
				moves[move](h.keys[key])
				h.check()
			}
		})
	}
}

// The keys of a run are revoked at different times. The first two runs are as 0.8.0 has left them, without a record.
func TestReinstateAll_TellsRunsApart(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	var printed []string
	var keys [][]object
	e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		e.Clock.Advance(time.Millisecond)
		return cmd.CommandType() == state.TypeStartRevocationRun && len(printed) < 2, nil
	})
	for range 4 {
		keys = append(keys, []object{e.KeyWith(p.Token, p.Org, nil), e.KeyWith(p.Token, p.Org, nil)})
		done, err := e.Server.Operator.RevokeKeys(t.Context(), apitest.Operator, p.Org, "leak")
		if err != nil {
			t.Fatal(err)
		}
		printed = append(printed, done.UndoSince)
		e.Clock.Advance(time.Second)
	}
	changes := e.Cluster.Changes()
	listed := listedRuns(e, p.Org, longAgo)
	if len(listed) != len(printed) || e.Cluster.Changes() != changes {
		t.Fatalf("the refusal lists %q after %d changes, want %q and no change", listed, e.Cluster.Changes()-changes, printed)
	}
	for i, since := range printed {
		if !strings.HasPrefix(listed[i], since+"  # 2 keys, revoked by") || !strings.HasSuffix(listed[i], `"leak"`) {
			t.Errorf("run %d is listed as %q, want %s with two keys and the note", i, listed[i], since)
		}
		if done := reinstateAll(e, p.Org, since); done.Reinstated != 2 || done.Left != 2*len(printed[i+1:]) {
			t.Errorf("undoing run %d returns %+v, want two keys back, and those of the later runs left", i, done)
		}
		e.WantKeys("of the undone run", 200, keys[i]...)
		e.WantKeys("of the later runs", 401, slices.Concat(keys[i+1:]...)...)
	}
}

func TestRevokeDeletedKey_CanKeepItsDescendants(t *testing.T) {
	t.Parallel()
	for query, want := range map[string]string{"": state.KeyDisabled, "?keep_children=true": state.KeyEnabled} {
		e := apitest.StartAccounts(t, nil)
		p := e.Register()
		maker := e.KeyWith(p.Token, p.Org, object{"owner": "acme"})
		child, backup := e.KeyWith(apitest.SecretOf(maker), p.Org, nil), storedKey(e, maker)
		e.PatchKey(p.Token, child, object{"owner": "bolt"})
		deleteOwner(e, p.Org, "acme")
		e.Want(e.Send("DELETE", apitest.PathOf(maker)+query, p.Token, nil), 404, "not_found")
		importRows(e, state.BackupRow{Key: backup, Named: true})
		e.WantKeys("revoked during the deletion", 401, maker)
		if shown, err := e.Server.Operator.FindKey(child["id"].(string)); shown.State != want || err != nil {
			t.Errorf("with %q, the descendant is %s, %v; want %s", query, shown.State, err, want)
		}
	}
}

func TestRevokeDeletedKey_ByItsPreviousSecret(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	previous := e.KeyWith(p.Token, p.Org, object{"owner": "acme"})
	backup := storedKey(e, rotated(e, p.Token, previous, 3600))
	deleteOwner(e, p.Org, "acme")
	e.Want(e.Revoke("", apitest.SecretOf(previous)), 200, "")
	importRows(e, state.BackupRow{Key: backup, Named: true})
	e.WantKeys("revoked during the deletion", 401, previous)
}

func storedKey(e *apitest.API, key object) *state.APIKey {
	e.T.Helper()
	stored, err := e.Cluster.Key(key["id"].(string))
	if err != nil {
		e.T.Fatal(err)
	}
	return stored
}

func deleteOwner(e *apitest.API, org, owner string) {
	e.T.Helper()
	propose(e, state.DeleteOwner{OrganizationID: org, Owner: owner, Actor: state.Actor{Operator: true}})
}

// importRows imports the lines of a backup. Some of them may be refused.
func importRows(e *apitest.API, rows ...state.BackupRow) {
	e.T.Helper()
	var lines bytes.Buffer
	if err := operator.WriteBackupLines(&lines, rows); err != nil {
		e.T.Fatal(err)
	}
	if _, err := e.Server.Operator.Importer(operator.Operator{}).Import(e.T.Context(), &lines, 1, false); err != nil {
		e.T.Fatal(err)
	}
}

// listedRuns wants a time refused because it covers several runs. It returns what follows --since in each listed command.
func listedRuns(e *apitest.API, org, since string) (listed []string) {
	e.T.Helper()
	done, err := e.Server.Operator.ReinstateKeys(e.T.Context(), apitest.Operator, org, since, "")
	p, ok := errors.AsType[*web.Problem](err)
	if !ok || p.Status != 409 {
		e.T.Fatalf("reinstating returns %+v, %v; want a 409", done, err)
	}
	for _, line := range regexp.MustCompile("sluice key reinstate --organization "+org+" --since (.*)").FindAllStringSubmatch(p.Detail, -1) {
		listed = append(listed, line[1])
	}
	return listed
}
