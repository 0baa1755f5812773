package gossip

import (
	"bytes"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"sluice/node/cluster/peer"
	"sluice/node/secret"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// Key is a decrypted key of the keyring.
type Key struct {
	id  string
	key []byte
}

// ID returns the key's fingerprint.
func (k Key) ID() string { return k.id }

// runningKeyring is the keyring that this node's gossip uses. It is immutable.
type runningKeyring struct {
	version uint64 // 0: the derived key alone
	keys    []Key
	primary string
	// newest is the keyring in the log. problem is why it is not in use, or nil.
	newest  state.GossipKeyring
	problem error
}

// ids are the keys' names, the primary's first.
func (r *runningKeyring) ids() []string {
	ids := make([]string, 0, len(r.keys))
	for _, k := range r.keys {
		ids = append(ids, k.id)
	}
	return ids
}

// material is what memberlist takes, the primary first.
func (r *runningKeyring) material() [][]byte {
	keys := make([][]byte, 0, len(r.keys))
	for _, k := range r.keys {
		keys = append(keys, k.key)
	}
	return keys
}

// KeyringConfig is what NewKeyring needs. All fields are required.
type KeyringConfig struct {
	Keys   secret.ClusterKeys
	Log    *slog.Logger
	Sealer *secret.Sealer
	FSM    *raftfsm.FSM
	Gossip *Gossip
}

// Keyring keeps gossip's keys in step with the newest keyring in the log.
type Keyring struct {
	cfg     KeyringConfig
	derived []Key // from the cluster secrets; the first is in use until a keyring is stored

	mu  sync.Mutex // held while the keys in use change
	now atomic.Pointer[runningKeyring]
	// gossiping says that gossip runs and takes changes; guarded by mu.
	gossiping bool
}

// NewKeyring returns the keyring of a gossip that has not started.
func NewKeyring(c KeyringConfig) *Keyring {
	kr := &Keyring{cfg: c}
	// The previous secret comes first, because the nodes that have not restarted yet hold only that one.
	for _, k := range slices.Concat(c.Keys.Previous, []secret.ClusterKeys{c.Keys}) {
		kr.derived = append(kr.derived, Key{id: gossipKeyID(k.Gossip[:]), key: k.Gossip[:]})
	}
	return kr
}

// gossipKeyFrom derives a key from a secret's material.
func gossipKeyFrom(material []byte) ([]byte, error) {
	key, err := hkdf.Key(sha256.New, material, nil, secret.LabelGossipKey, 32)
	if err != nil {
		return nil, fmt.Errorf("derive key of gossip: %w", err)
	}
	return key, nil
}

// gossipKeyID returns a key's fingerprint: 16 hexadecimal digits of a one-way hash.
func gossipKeyID(key []byte) string {
	digest := sha256.Sum256(append([]byte("sluice/v1 fingerprint of a key of gossip\x00"), key...))
	return hex.EncodeToString(digest[:8])
}

// openKeyring decrypts a stored keyring.
func (kr *Keyring) openKeyring(stored state.GossipKeyring) (*runningKeyring, error) {
	if stored.Version == 0 {
		return &runningKeyring{keys: kr.derived[:1], primary: kr.DerivedID()}, nil
	}
	r := &runningKeyring{version: stored.Version, primary: stored.Primary, newest: stored}
	for _, k := range stored.Keys {
		key, err := kr.cfg.Sealer.Open(state.GossipKeyPurpose(k.ID), k.Sealed)
		if err != nil {
			return nil, fmt.Errorf("%w: the key of gossip %s: %w", state.ErrSecretsKey, k.ID, err)
		}
		if len(key) != 32 || gossipKeyID(key) != k.ID {
			return nil, fmt.Errorf("the key of gossip %s is garbled", k.ID)
		}
		r.keys = append(r.keys, Key{id: k.ID, key: key})
	}
	slices.SortStableFunc(r.keys, func(a, b Key) int {
		switch stored.Primary {
		case a.id:
			return -1
		case b.id:
			return 1
		}
		return 0
	})
	return r, nil
}

// Check returns an error if this node cannot decrypt the stored keyring.
func (kr *Keyring) Check() error {
	_, err := kr.openKeyring(kr.cfg.FSM.GossipKeyring())
	return err
}

// Start begins to gossip with the stored keyring. members lists the nodes that should be seen. Packets from senders that known
// rejects are dropped.
func (kr *Keyring) Start(clusterID string, members func() []peer.Addr, known func(id string) bool) error {
	kr.mu.Lock()
	defer kr.mu.Unlock()
	running, err := kr.openKeyring(kr.cfg.FSM.GossipKeyring())
	if err != nil {
		return err
	}
	if err := kr.cfg.Gossip.start(clusterID, running.material(), members, known); err != nil {
		return err
	}
	kr.now.Store(running)
	kr.gossiping = true
	return nil
}

// Adopt switches gossip to the newest keyring that this node has applied. It is cheap if nothing has changed.
func (kr *Keyring) Adopt() {
	running := kr.now.Load()
	if running == nil || sameKeyring(running.newest, kr.cfg.FSM.GossipKeyring()) {
		return
	}
	kr.mu.Lock()
	defer kr.mu.Unlock()
	stored := kr.cfg.FSM.GossipKeyring()
	running = kr.now.Load()
	if sameKeyring(running.newest, stored) || !kr.gossiping {
		return
	}
	log := kr.cfg.Log.With("component", "gossip")
	next, err := kr.openKeyring(stored)
	if err == nil && running.problem == nil && sameKeys(running, next) {
		kr.now.Store(next) // only re-encrypted, so gossip needs no change
		return
	}
	if err == nil {
		err = kr.cfg.Gossip.setKeys(next.material())
	}
	if err != nil {
		// Keep the current keys. The other nodes still have them, because a key cannot be removed while this node needs it.
		kr.now.Store(&runningKeyring{version: running.version, keys: running.keys, primary: running.primary, newest: stored, problem: err})
		log.Error("the newest keyring is not in use", "newest", stored.Version, "running", running.version, "error", err)
		return
	}
	kr.now.Store(next)
	log.Info("keyring in use", "version", next.version, "keys", next.ids(), "primary", next.primary)
}

// sameKeys reports whether two keyrings have the same version and keys, however they are encrypted in the log.
func sameKeys(a, b *runningKeyring) bool {
	return a.version == b.version && a.primary == b.primary && slices.Equal(a.ids(), b.ids())
}

// sameKeyring compares two stored keyrings in full, because a restore can bring different keys under the same version.
func sameKeyring(a, b state.GossipKeyring) bool {
	return a.Version == b.Version && a.Primary == b.Primary && slices.EqualFunc(a.Keys, b.Keys, func(x, y state.GossipKey) bool {
		return x.ID == y.ID && bytes.Equal(x.Sealed, y.Sealed)
	})
}

// NewKey derives a key from text, a secret such as `sluice secret new` prints. If text is "", the key is random.
func NewKey(text string) (Key, error) {
	var key []byte
	if text == "" {
		key = make([]byte, 32)
		rand.Read(key) // never fails: crypto/rand ends the process instead
	} else {
		material, err := secret.Material("key", text)
		if err != nil {
			return Key{}, err
		}
		if key, err = gossipKeyFrom(material); err != nil {
			return Key{}, err
		}
	}
	return Key{id: gossipKeyID(key), key: key}, nil
}

// Stored returns the keyring in its stored form, as the base for a change. Before the first change it holds only the derived
// key. That change stores the derived key too, so the record is complete from then on.
func (kr *Keyring) Stored() (state.GossipKeyring, error) {
	stored := kr.cfg.FSM.GossipKeyring()
	if stored.Version > 0 {
		stored.Keys = slices.Clone(stored.Keys)
		return stored, nil
	}
	id := kr.DerivedID()
	sealed, err := kr.Seal(kr.derived[0])
	if err != nil {
		return stored, fmt.Errorf("seal key of gossip: %w", err)
	}
	return state.GossipKeyring{Keys: []state.GossipKey{{ID: id, Sealed: sealed}}, Primary: id}, nil
}

// DerivedID returns the fingerprint of the key that is in use until a keyring is stored.
func (kr *Keyring) DerivedID() string { return kr.derived[0].id }

// IsDerived reports whether the key with this fingerprint comes from the cluster secret or from a previous one.
func (kr *Keyring) IsDerived(id string) bool {
	return slices.ContainsFunc(kr.derived, func(k Key) bool { return k.id == id })
}

// Seal encrypts a key for the replicated state.
func (kr *Keyring) Seal(k Key) ([]byte, error) {
	return kr.cfg.Sealer.Seal(state.GossipKeyPurpose(k.id), k.key)
}

// Version returns the version of the keyring in use. It is 0 for the derived key, and before gossip runs.
func (kr *Keyring) Version() uint64 {
	if r := kr.now.Load(); r != nil {
		return r.version
	}
	return 0
}
