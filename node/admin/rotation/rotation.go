// Package rotation replaces the key that encrypts a cluster's stored secrets.
//
// [Rotation.Reload] gives this node new keys, and [Rotation.Rotate] makes one of them the cluster's. The package is separate
// from secret, which encrypts, because it needs the log and the other members.
//
// A node holds several keys. The replicated state selects the key in use: the one that decrypts its check text. The order in
// the configuration only decides which key a rotation would take. Rotate first asks every member whether it has that key. So
// nodes can reload and restart in any order, and no node encrypts what another cannot decrypt.
//
// If each node encrypted with its own first key, a rotation would need two rolling restarts in the right order. A data key in
// the state, wrapped by the nodes' key, would not help: the wrapping key needs rotation too, and decrypts every old backup.
//
// Reload refuses to drop a previous key until the leader has found that everything is re-encrypted. That result is not
// replicated, so a new leader checks again.
package rotation

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/node/membership"
	"sluice/node/secret"
)

// Config is what New needs. All fields are required.
type Config struct {
	Log        *slog.Logger
	Sealer     *secret.Sealer
	Data       *datadir.Dir
	Replica    *consensus.Replica
	Membership *membership.Membership
	Operator   func() *operator.Service // it exists before Raft starts
	Context    context.Context          // ends with the node
	// PreviousCluster is true if the node accepts a previous cluster secret. The status shows that beside the keys.
	PreviousCluster bool
}

// Rotation keeps this node's keys for secrets at rest in step with the cluster. It is safe for concurrent use.
type Rotation struct {
	cfg Config

	secretsAmiss atomic.Bool // the key for secrets at rest that is in use is not held here
	secretsKeys  sync.Mutex  // held while the keys for secrets at rest are exchanged or rotated

	recording sync.Mutex // guards recorded
	recorded  string     // the key's name in the data directory; "" before Confirm
}

// New returns the rotation of the keys that c.Sealer holds.
func New(c Config) *Rotation {
	return &Rotation{cfg: c}
}

// Sealing returns this node's keys for its hello. On the leader it includes the progress of re-encryption.
func (ks *Rotation) Sealing() *peer.Sealing {
	ring := ks.cfg.Sealer.Ring()
	out := &peer.Sealing{Keys: ring.Fingerprints(), InUse: ring.InUse().Fingerprint(), PreviousCluster: ks.cfg.PreviousCluster}
	if k := ks.cfg.Replica.Running(); k == nil || !k.Leads() {
		return out
	}
	if r, ok := ks.cfg.Operator().Resealing(); ok {
		out.Known, out.Records, out.Checked, out.Resealed, out.Unopenable, out.Done = true, r.Records, r.Checked, r.Resealed, r.Unopenable, r.Done
		out.CheckedAt = r.CheckedAt.UnixMilli()
	}
	return out
}

// Reload replaces this node's keys with those that next configures. It fails if a missing key may still be needed. undo
// restores the previous keys.
func (ks *Rotation) Reload(next config.Config) (undo func(), err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("reload keys for secrets at rest: %w", err)
		}
	}()
	keys, err := next.Secrets.ReadKeys()
	if err != nil {
		return nil, err
	}
	ks.secretsKeys.Lock()
	defer ks.secretsKeys.Unlock()
	if err := ks.mayDropKeys(keys); err != nil {
		return nil, err
	}
	undo, err = ks.cfg.Sealer.Replace(keys)
	if err != nil {
		return nil, err
	}
	if err := ks.cfg.Operator().CheckSecrets(); err != nil {
		undo()
		return nil, fmt.Errorf("%w: something is still sealed under a key that is not among them (`sluice secret status`)", err)
	}
	ks.Adopt() // the new keys may include the one that this node lacked
	return undo, nil
}

// mayDropKeys returns an error if keys lacks a current key that may still be needed.
func (ks *Rotation) mayDropKeys(keys [][]byte) error {
	dropped, err := ks.cfg.Sealer.Ring().NotAmong(keys)
	if err != nil || dropped == "" {
		return err
	}
	s := ks.Status(ks.cfg.Context)
	if p := s.Progress; p == nil || !p.Done || p.Key != s.Key {
		return fmt.Errorf("key %s may still be needed: the leader has not found yet that everything is sealed under %s (`sluice secret status`)", dropped, s.Key)
	}
	return nil
}

// Adopt switches to the key that the replicated state selects.
func (ks *Rotation) Adopt() {
	before := ks.cfg.Sealer.Ring().InUse()
	err := ks.cfg.Operator().UseSecretsKey()
	if ks.secretsAmiss.Swap(err != nil) != (err != nil) && err != nil {
		ks.cfg.Log.Error("secrets are sealed under a key that this node does not hold", "component", "secrets", "error", err)
	}
	if now := ks.cfg.Sealer.Ring().InUse(); now.Name() != before.Name() {
		ks.cfg.Log.Info("secrets are sealed under another key from now on", "component", "secrets", "key", now.Name(), "before", before.Name())
	}
	if err == nil {
		ks.record(false)
	}
}

// Confirm says that the key in use has decrypted the cluster's secrets. From then on, the data directory has its name.
func (ks *Rotation) Confirm() { ks.record(true) }

func (ks *Rotation) record(confirmed bool) {
	ks.recording.Lock()
	defer ks.recording.Unlock()
	name := ks.cfg.Sealer.Ring().InUse().Name()
	if name == ks.recorded || (ks.recorded == "" && !confirmed) {
		return
	}
	ks.recorded = name
	if err := ks.cfg.Data.SetSecretsKey(name); err != nil {
		ks.cfg.Log.Warn("the name of the key for secrets at rest is not recorded", "component", "secrets", "error", err)
	}
}

// Status asks all members which keys they hold.
func (ks *Rotation) Status(ctx context.Context) adminapi.SecretsStatus {
	members := ks.cfg.Membership.Members()
	return ks.StatusOf(members, ks.cfg.Membership.AskMembers(ctx, members))
}

// StatusOf builds the status from the members' hellos, which are in the order of members.
func (ks *Rotation) StatusOf(members []datadir.Member, hellos []membership.MemberHello) adminapi.SecretsStatus {
	ring := ks.cfg.Sealer.Ring()
	s := adminapi.SecretsStatus{Key: ring.InUse().Name(), Configured: ring.Configured().Name(), Nodes: []adminapi.SecretsNode{}, Unused: []string{}, Problems: []string{}}
	leader := ks.cfg.Replica.LeaderID()
	for i, m := range members {
		node := adminapi.SecretsNode{ID: m.ID, Keys: []string{}}
		if h := hellos[i]; h.Err == nil {
			node.Name, node.Alive = h.Reply.Name, true
			said := h.Reply.Sealing
			if said == nil {
				said = new(peer.Sealing)
			}
			node.PreviousCluster = said.PreviousCluster
			for _, fingerprint := range said.Keys {
				node.Keys = append(node.Keys, secret.KeyName(fingerprint))
			}
			if len(said.Keys) > 0 && !slices.Contains(node.Keys, s.Key) {
				s.Problems = append(s.Problems, fmt.Sprintf("%s does not hold the key for secrets at rest that is in use, %s", m.ID, s.Key))
			}
			if m.ID == leader && said.Known {
				s.Progress = &adminapi.SecretsProgress{
					Leader: leader, Key: secret.KeyName(said.InUse), Records: said.Records, Checked: said.Checked, Resealed: said.Resealed,
					Unopenable: said.Unopenable, Done: said.Done, CheckedAt: time.UnixMilli(said.CheckedAt).UTC(),
				}
			}
		}
		s.Nodes = append(s.Nodes, node)
	}
	slices.SortFunc(s.Nodes, func(a, b adminapi.SecretsNode) int { return strings.Compare(a.ID, b.ID) })
	p := s.Progress
	if p != nil && p.Unopenable > 0 {
		s.Problems = append(s.Problems, fmt.Sprintf("%d secrets at rest are sealed under a key that the leader does not hold: put it back into secrets.previous_key_file", p.Unopenable))
	}
	if p != nil && p.Done && p.Key == s.Key {
		for _, node := range s.Nodes {
			for _, key := range node.Keys[min(1, len(node.Keys)):] { // the first is what a rotation would use
				if key != s.Key && key != s.Configured && !slices.Contains(s.Unused, key) {
					s.Unused = append(s.Unused, key)
				}
			}
		}
	}
	return s
}

// Rotate makes this node's configured key the key in use, if every member holds it. force ignores members that do not answer.
func (ks *Rotation) Rotate(ctx context.Context, by operator.Operator, force bool) (adminapi.RotatedSecrets, error) {
	ks.secretsKeys.Lock()
	defer ks.secretsKeys.Unlock()
	if err := ks.cfg.Replica.UpToDate(ctx); err != nil {
		return adminapi.RotatedSecrets{}, err
	}
	ks.Adopt()
	ring := ks.cfg.Sealer.Ring()
	configured, inUse := ring.Configured(), ring.InUse()
	if configured.Name() == inUse.Name() {
		return adminapi.RotatedSecrets{}, web.NewAdminProblem(http.StatusConflict, "conflict",
			"secrets are sealed under this node's first key already; put a new one into secrets.key_file and the present one into secrets.previous_key_file on every node, and reload them")
	}
	members := ks.cfg.Membership.Members()
	for i, h := range ks.cfg.Membership.AskMembers(ctx, members) {
		id := members[i].ID
		switch {
		case h.Err != nil && !force:
			return adminapi.RotatedSecrets{}, web.NewAdminProblem(http.StatusConflict, "conflict",
				fmt.Sprintf("%s does not answer, and may not hold the key %s, which it needs to run; use force to rotate anyway", id, configured.Name()))
		case h.Err != nil:
		case h.Reply.Sealing == nil:
			return adminapi.RotatedSecrets{}, web.NewAdminProblem(http.StatusConflict, "conflict", fmt.Sprintf("%s runs a version that knows one key only: upgrade it first", id))
		case !slices.ContainsFunc(h.Reply.Sealing.Keys, func(key []byte) bool { return bytes.Equal(key, configured.Fingerprint()) }):
			return adminapi.RotatedSecrets{}, web.NewAdminProblem(http.StatusConflict, "conflict", fmt.Sprintf("%s does not hold the key %s yet", id, configured.Name()))
		}
	}
	if err := ks.cfg.Operator().RotateSecretsKey(ctx, by, configured.Name(), configured.Seal); err != nil {
		return adminapi.RotatedSecrets{}, err
	}
	ks.cfg.Log.Info("key for secrets at rest rotated", "component", "secrets", "key", configured.Name(), "before", inUse.Name())
	return adminapi.RotatedSecrets{Key: configured.Name(), Previous: inUse.Name()}, nil
}

// KeyMissing reports whether the cluster uses a key that this node does not hold.
func (ks *Rotation) KeyMissing() bool { return ks.secretsAmiss.Load() }
