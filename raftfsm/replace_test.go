package raftfsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/raftfsm"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func moment(t testing.TB, f *fsmtest.Fixture) *raftfsm.Moment {
	t.Helper()
	m, err := f.FSM.Moment()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	return m
}

func contents(t testing.TB, f *fsmtest.Fixture) raftfsm.Contents {
	t.Helper()
	m, err := f.FSM.Moment()
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	c, err := m.Contents()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// replaced is what WriteReplaced makes of backup for f's cluster.
func replaced(t testing.TB, f *fsmtest.Fixture, backup []byte, how raftfsm.Replacement) []byte {
	t.Helper()
	var out bytes.Buffer
	if err := moment(t, f).WriteReplaced(&out, bytes.NewReader(backup), how); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func TestContents_OfStateAndSnapshot(t *testing.T) {
	t.Parallel()
	f := fsmtest.GoldenState(t)
	snapshot := fsmtest.TakeSnapshot(t, f.FSM)
	of, err := raftfsm.InspectSnapshot(bytes.NewReader(snapshot))
	if err != nil {
		t.Fatal(err)
	}
	here := contents(t, f)
	if of.Hash != here.Hash || !slices.Equal(of.Sections, here.Sections) || of.Header != here.Header {
		t.Errorf("snapshot and state differ: %+v, %+v", of, here)
	}
	counts := map[string]uint64{}
	for _, s := range of.Sections {
		counts[s.Name] = s.Records
	}
	if counts["users"] != 1 || counts["api_keys"] != 2 || counts["signing_keys"] != 1 || counts["secrets"] != 1 || counts["key_usage"] != 0 {
		t.Errorf("counted %v", counts)
	}
	// What a cluster does by itself leaves the hash alone, what people do changes it.
	f.Must(state.Horizon{Until: f.Now + 100_000})
	f.Must(state.RecordKeyUse{Keys: []state.KeyUses{{KeyID: "key_1", At: f.Now, Count: 3}}})
	f.Must(state.PutNode{Node: state.NodeInfo{ID: "node_b"}})
	if now := contents(t, f); now.Hash != here.Hash {
		t.Error("the hash changed by itself")
	}
	f.Must(state.RevokeKey{KeyID: "key_1", Actor: fsmtest.Owner("ada"), At: f.Now})
	if now := contents(t, f); now.Hash == here.Hash {
		t.Error("the hash does not see a revocation")
	}
}

// A backup of one cluster goes into another one, which keeps what is its own.
func TestWriteReplaced_KeepsTheClustersOwn(t *testing.T) {
	t.Parallel()
	source := fsmtest.GoldenState(t)
	once := source.Now + 100_000
	source.Must(state.UseOnce{Once: state.Once{Kind: "k", Hash: fsmtest.Hash("used there"), ExpiresAt: once}})
	backup := fsmtest.TakeSnapshot(t, source.FSM)
	want := contents(t, source)

	target := fsmtest.Fresh(t)
	target.Must(fsmtest.InitCluster("cluster_other"))
	target.Register("zoe")
	target.Must(state.Horizon{Until: target.Now + 900_000})
	target.Must(state.SetRoster{Nodes: []string{"node_x"}})
	target.Must(state.ResetBucket{Buckets: []state.ResetTarget{{Bucket: bytes.Repeat([]byte{7}, 16)}}, At: target.Now})
	target.Must(state.PutNode{Node: state.NodeInfo{ID: "node_x", JoinedAt: target.Now}})
	target.Must(state.UseOnce{Once: state.Once{Kind: "k", Hash: fsmtest.Hash("used here"), ExpiresAt: once}})
	target.Must(state.ClaimNames{Changes: []state.NameClaim{{Username: "ada", Address: "another"}}})
	own, limits, resets, index := fsmtest.Get[*state.ClusterSecrets](t)(target.View.ClusterSecrets()), target.FSM.Limiter(), slices.Clone(target.FSM.Resets()), target.FSM.AppliedIndex()

	merged := replaced(t, target, backup, raftfsm.Replacement{})
	if err := raftfsm.CheckSnapshot(bytes.NewReader(merged)); err != nil {
		t.Fatal(err)
	}
	if err := target.FSM.Restore(fsmtest.Reader(merged)); err != nil {
		t.Fatal(err)
	}
	if got := contents(t, target); got.Hash != want.Hash {
		t.Errorf("content hash %x, want %x", got.Hash, want.Hash)
	}
	if got := target.FSM.AppliedIndex(); got != index {
		t.Errorf("applied index %d, want %d", got, index)
	}
	now := target.FSM.Limiter()
	if now.Horizon != limits.Horizon || len(now.Rosters) != 1 || now.Rosters[0].Nodes[0] != "node_x" || len(target.FSM.Resets()) != 1 || target.FSM.Resets()[0].Generation != resets[0].Generation {
		t.Errorf("limits changed: %+v, %+v", now, target.FSM.Resets())
	}
	secrets := fsmtest.Get[*state.ClusterSecrets](t)(target.View.ClusterSecrets())
	if secrets.ClusterID != "cluster_other" || !bytes.Equal(secrets.BucketKey, own.BucketKey) {
		t.Errorf("secrets of the cluster: %+v", secrets)
	}
	if u := fsmtest.Get[*state.User](t)(target.View.UserByName("zoe")); u != nil {
		t.Error("a user of before is there")
	}
	if u := fsmtest.Get[*state.User](t)(target.View.UserByName("ada")); u == nil {
		t.Error("the backup's user is not there")
	}
	nodes := fsmtest.Get[[]state.NodeInfo](t)(target.FSM.Nodes())
	if len(nodes) != 1 || nodes[0].ID != "node_x" {
		t.Errorf("nodes: %+v", nodes)
	}
	// What was used up in either stays so.
	for _, what := range []string{"used here", "used there"} {
		if r := target.Do(state.UseOnce{Once: state.Once{Kind: "k", Hash: fsmtest.Hash(what), ExpiresAt: once}}); r.Refused != state.CodeAlreadyUsed {
			t.Errorf("%s: %+v", what, r)
		}
	}
	if claims := fsmtest.Get[state.NameClaims](t)(target.View.NameClaims("ada")); len(claims.Addresses) != 1 {
		t.Errorf("the claims to a username are %v after the restore", claims)
	}
	// The log goes on.
	target.Register("bob")
}

func TestWriteReplaced_EndsSessions(t *testing.T) {
	t.Parallel()
	f := fsmtest.GoldenState(t)
	backup := fsmtest.TakeSnapshot(t, f.FSM)
	if len(fsmtest.Get[[]state.Session](t)(f.View.SessionsOf("usr_ada"))) == 0 {
		t.Fatal("no session to end")
	}
	merged := replaced(t, f, backup, raftfsm.Replacement{EndSessionsAt: f.Now})
	if err := f.FSM.Restore(fsmtest.Reader(merged)); err != nil {
		t.Fatal(err)
	}
	if live := fsmtest.Get[[]state.Session](t)(f.View.SessionsOf("usr_ada")); len(live) != 0 {
		t.Errorf("sessions live: %+v", live)
	}
	s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_2"))
	if s == nil || s.EndedAt != f.Now || s.EndReason != "restored" {
		t.Errorf("session %+v", s)
	}
	// They are pruned when they would have expired.
	f.Now = s.ExpiresAt + 1
	f.Must(state.Prune{SessionsBefore: f.Now, Max: 10})
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_2")); s != nil {
		t.Errorf("not pruned: %+v", s)
	}
}

func TestWriteReplaced_RefusesDamage_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	f := fsmtest.GoldenState(t)
	backup := fsmtest.TakeSnapshot(t, f.FSM)
	m := moment(t, f)
	for i := range backup {
		damaged := bytes.Clone(backup)
		damaged[i] ^= 0x10
		var out bytes.Buffer
		if err := m.WriteReplaced(&out, bytes.NewReader(damaged), raftfsm.Replacement{}); err == nil {
			t.Fatalf("byte %d flipped: taken", i)
		}
	}
	empty := fsmtest.Fresh(t)
	var out bytes.Buffer
	if err := m.WriteReplaced(&out, bytes.NewReader(fsmtest.TakeSnapshot(t, empty.FSM)), raftfsm.Replacement{}); !errors.Is(err, raftfsm.ErrSnapshot) {
		t.Errorf("a snapshot of no cluster: %v", err)
	}
	if !moment(t, empty).Empty() || m.Empty() {
		t.Error("Empty is wrong")
	}
}

// A new kind of record has to be thought of here.
func TestWriteReplaced_KnowsEveryKind(t *testing.T) {
	t.Parallel()
	if kinds := raftfsm.UnclassedKinds(); len(kinds) != 0 {
		t.Errorf("kinds %q are in no section and under no rule", kinds)
	}
}

func TestWriteReplaced_DropsResetCodes(t *testing.T) {
	t.Parallel()
	source, target := fsmtest.GoldenState(t), fsmtest.GoldenState(t)
	codes := map[string][]*fsmtest.Fixture{"there": {source}, "here": {target}, "both": {source, target}}
	for code, sides := range codes {
		for _, f := range sides {
			f.Must(state.UseOnce{Once: state.Once{Kind: state.OnceResetCode, Hash: fsmtest.Hash(code), ExpiresAt: f.Now + 100_000}})
		}
	}
	if err := target.FSM.Restore(fsmtest.Reader(replaced(t, target, fsmtest.TakeSnapshot(t, source.FSM), raftfsm.Replacement{}))); err != nil {
		t.Fatal(err)
	}
	for code := range codes {
		if once, err := target.View.Once(fsmtest.Hash(code)); once != nil || err != nil {
			t.Errorf("code %q: %+v, %v", code, once, err)
		}
	}
}

// A backup brings neither a keyring nor the lack of one to a cluster that runs.
func TestWriteReplaced_KeepsTheKeyring(t *testing.T) {
	t.Parallel()
	plain, rotated := fsmtest.GoldenState(t), fsmtest.GoldenState(t)
	rotated.Must(fsmtest.GossipKeyring(1, "b", "a", "b"))
	for _, tt := range []struct {
		name            string
		cluster, backup *fsmtest.Fixture
	}{{"of before a rotation", rotated, plain}, {"of another rotation", plain, rotated}} {
		want := fmt.Sprint(tt.cluster.FSM.GossipKeyring())
		snapshot := replaced(t, tt.cluster, fsmtest.TakeSnapshot(t, tt.backup.FSM), raftfsm.Replacement{})
		other := fsmtest.Fresh(t)
		if err := other.FSM.Restore(fsmtest.Reader(snapshot)); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(other.FSM.GossipKeyring()); got != want {
			t.Errorf("a backup %s: %s, want %s", tt.name, got, want)
		}
	}
}

func TestLossBy(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: state.Level})
	f.Must(fsmtest.InitCluster("cluster_a"))
	ada := fsmtest.Owner("ada")
	f.Register("ada")
	for _, id := range []string{"key_same", "key_rotated", "key_revoked", "key_revoked_before"} {
		f.CreateKey(id, "ada")
	}
	for _, name := range []string{"deleted", "deleted_before", "zapped"} {
		f.CreateOrg("org_"+name, "ada")
		f.Must(state.CreateKey{Key: fsmtest.NewKey("key_"+name, "org_"+name, f.Now), Actor: ada})
	}
	f.Must(state.RevokeKey{KeyID: "key_revoked_before", Actor: ada, At: f.Now})
	f.Must(state.DeleteOrg{OrganizationID: "org_deleted_before", Actor: ada, At: f.Now})
	backup, time := fsmtest.TakeSnapshot(t, f.FSM), contents(t, f).Time
	wantLoss := func(want raftfsm.RestoreLoss) {
		t.Helper()
		if got, err := moment(t, f).LossBy(bytes.NewReader(backup), time); got != want || err != nil {
			t.Errorf("the loss is %+v, %v; want %+v", got, err, want)
		}
	}
	wantLoss(raftfsm.RestoreLoss{})

	f.Now += 1000
	for _, id := range []string{"key_a", "key_new", "key_new_revoked", "key_y"} {
		f.CreateKey(id, "ada")
	}
	for _, name := range []string{"abe", "bob", "zoe"} {
		f.Register(name)
	}
	f.Must(state.DeleteUser{UserID: "usr_bob", PasswordHash: "hash of bob", At: f.Now})
	f.Must(state.RotateKey{KeyID: "key_rotated", Actor: ada, OldHash: fsmtest.Hash("secret key_rotated"), NewHash: fsmtest.Hash("two"), At: f.Now})
	f.Must(state.RevokeKey{KeyID: "key_revoked", Actor: ada, At: f.Now})
	f.Must(state.RevokeKey{KeyID: "key_new_revoked", Actor: ada, At: f.Now})
	f.Must(state.DeleteOrg{OrganizationID: "org_deleted", Actor: ada, At: f.Now})
	f.Must(state.DeleteOrg{OrganizationID: "org_zapped", Actor: state.Actor{Operator: true}, At: f.Now})
	f.Must(state.PruneEnded{})
	wantLoss(raftfsm.RestoreLoss{Keys: 3, Rotations: 1, Revocations: 3, Accounts: 2})

	f.Now += state.TombstoneMillis + 1
	f.Must(state.PruneEnded{Before: f.Now})
	if key := fsmtest.Get[*state.APIKey](t)(f.View.Key("key_zapped")); key != nil {
		t.Fatalf("the key is %+v, want it erased", key)
	}
	wantLoss(raftfsm.RestoreLoss{Keys: 3, Rotations: 1, Revocations: 3, Accounts: 2})
}

func TestWriteReplaced_BringsNoRetiredSigningKeyBack(t *testing.T) {
	t.Parallel()
	// cluster returns a state whose newest signing key is kid_<rotatedAt>.
	cluster := func(id string, level uint64, rotatedAt int64, users ...string) *fsmtest.Fixture {
		f := fsmtest.Fresh(t)
		f.Must(state.RaiseLevel{Level: level})
		f.Must(fsmtest.InitCluster(id))
		key := state.SigningKey{ID: fmt.Sprint("kid_", rotatedAt), Algorithm: "HS256", CreatedAt: rotatedAt}
		f.Must(state.PutSigningKey{Key: key, PreviousID: "kid_1", PreviousVerifiesTo: rotatedAt})
		for _, name := range users {
			f.Register(name)
		}
		return f
	}
	source := cluster("cluster_a", state.Level7, 5, "ada")
	backup, held := fsmtest.TakeSnapshot(t, source.FSM), contents(t, source)
	for name, test := range map[string]struct {
		target *fsmtest.Fixture
		want   string
	}{
		"the same cluster, after its clock was ahead": {cluster("cluster_a", state.Level8, 4), "kid_4"},
		"a new cluster":                 {cluster("cluster_b", state.Level8, 9), "kid_5"},
		"a copy that has rotated":       {cluster("cluster_b", state.Level8, 9, "ada"), "kid_9"},
		"a copy from before a rotation": {cluster("cluster_b", state.Level8, 3, "ada"), "kid_5"},
	} {
		f := test.target
		keeps := fsmtest.Get[bool](t)(moment(t, f).KeepsSigningKeys(held))
		if err := f.FSM.Restore(fsmtest.Reader(replaced(t, f, backup, raftfsm.Replacement{KeepSigningKeys: keeps}))); err != nil {
			t.Fatal(err)
		}
		if keys := fsmtest.Get[[]state.SigningKey](t)(f.View.SigningKeys()); len(keys) != 2 || keys[1].ID != test.want {
			t.Errorf("%s: the keys are %+v, want kid_1 and %s", name, keys, test.want)
		}
	}
}

// The result must be what the restore and a later state.AppendAudit would give, whichever side's queues stay.
func TestWriteReplaced_HasTheEvent(t *testing.T) {
	t.Parallel()
	cluster := func(hook bool, events ...string) *fsmtest.Fixture {
		f := fsmtest.Fresh(t)
		f.Must(fsmtest.InitCluster("c"))
		f.Must(state.RaiseLevel{Level: state.Level10})
		if hook {
			f.Must(state.PutWebhook{Webhook: state.Webhook{Name: "all", Events: []string{"*"}, Organizations: []string{state.AllOrganizations}}})
		}
		for _, id := range events {
			f.Must(state.AppendAudit{Events: []state.AuditEvent{fsmtest.Event(id, "", "a.b", f.Now)}})
		}
		return f
	}
	backup := fsmtest.TakeSnapshot(t, cluster(true, "a", "z").FSM)
	for name, test := range map[string]struct {
		f      *fsmtest.Fixture
		queued uint64
	}{"the backup's queue": {cluster(false), 3}, "the cluster's queue": {cluster(true, "own"), 2}} {
		f := test.f
		event := fsmtest.Event("restored", "", "cluster.restored", f.Now)
		with, without := replaced(t, f, backup, raftfsm.Replacement{Event: &event}), replaced(t, f, backup, raftfsm.Replacement{})
		if err := f.FSM.Restore(fsmtest.Reader(without)); err != nil {
			t.Fatal(err)
		}
		changes, _ := f.FSM.Preview(t, func(b *batch.Batch) { batch.Audit(b, []state.AuditEvent{event}) })
		f.FSM.Overwrite(t, changes)
		if !bytes.Equal(with, fsmtest.TakeSnapshot(t, f.FSM)) {
			t.Errorf("%s: the snapshot with the event differs from the state after the event", name)
		}
		if queue, _, err := f.View.WebhookQueue("all"); queue.Queued != test.queued {
			t.Errorf("%s: got %+v, %v, want %d queued events", name, queue, err, test.queued)
		}
	}
}
