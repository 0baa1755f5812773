package issuer

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"sluice/authapi/base/tick"
)

// This file lets a node that cannot fetch a key set take it from its peers. Only ages travel, so the clocks need not agree.
//
// A node without a set takes the youngest, unless it has had a younger one. A node with a set, even an empty one, takes only what a
// peer has fetched since its own fetches began to fail. So while the issuer is down for all, no node changes its set, and one node's
// bad last answer does not spread.
//
// A removed entry's keys must not return from a node that has missed the removal. For live settings, nodes compare their [Span]. For
// a node's own configuration, which has no history, they tell each other of the removal.

const (
	// followPause is the time between two questions to the peers. Tokens cause none.
	followPause = time.Second
	// MaxOfferBytes bounds an encoded [Offer].
	MaxOfferBytes = maxAnswer + 1<<10
	// unknownAge is the age of a set whose file has a time in the future.
	unknownAge = time.Duration(math.MaxInt64)
)

// The values of [Count.From] other than a peer's id.
const (
	FromIssuer = "issuer"
	FromDisk   = "disk"
)

// AskPeers returns what [Exchange.Offer] says at each peer that answers, and a zero Offer for this node. complete is false if a peer
// has not answered. It must not wait for much longer than a second.
type AskPeers func(context.Context, Want) (offers []Offer, complete bool)

// Want asks for a key set. Keys are on the wire between versions: never reuse a number.
type Want struct {
	Source string `cbor:"1,keyasint"` // the digest of the issuer and its jwks_url
	Span   Span   `cbor:"2,keyasint"`
	// Within asks only for a reliable set that is younger, or a removal. 0 asks for any set.
	Within time.Duration `cbor:"3,keyasint,omitempty"`
}

// Offer is a node's answer to a [Want]. It is zero if the node has nothing that is wanted. Keys are on the wire between versions.
type Offer struct {
	Document []byte        `cbor:"1,keyasint,omitempty"` // the JWKS
	Age      time.Duration `cbor:"2,keyasint,omitempty"` // since its fetch began, or since the removal
	Reliable bool          `cbor:"3,keyasint,omitempty"` // it may replace another set
	// Removed means that the entry was removed from a node's own configuration, and that no set has been fetched since.
	Removed bool   `cbor:"4,keyasint,omitempty"`
	Node    string `cbor:"-"` // the peer's id; AskPeers sets it
}

// Exchange is a Registry as its node uses it, for sharing keys with peers.
type Exchange struct{ r *Registry }

// Exchange returns the calls for the node.
func (r *Registry) Exchange() Exchange { return Exchange{r} }

// Start must be called once the node has caught up with the cluster's settings. Until then, the node asks no peer, and forgets no keys
// of a missing entry, because it may be replaying older settings.
func (x Exchange) Start() {
	r := x.r
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.caughtUp() {
		return
	}
	close(r.started)
	inUse := map[*store]bool{}
	for _, e := range r.now.Load().entries {
		if !e.keys.static {
			inUse[e.keys.store] = true
			e.keys.store.advance(r.history.span(e.Issuer), true)
		}
	}
	for _, st := range r.stores {
		if !inUse[st] {
			st.noteRemoval()
		}
		st.save()
	}
	for _, name := range savedNames(r.cfg.Dir, documentSuffix) {
		os.Remove(filepath.Join(r.cfg.Dir, name+documentSuffix))
	}
}

// Pending reports whether the node lacks keys that it may get in a moment, or has keys that Start must still review.
func (x Exchange) Pending() bool {
	r := x.r
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.caughtUp() {
		return len(r.stores) > 0
	}
	return slices.ContainsFunc(r.now.Load().entries, func(e *entry) bool {
		return !e.keys.static && e.keys.held.Load() == nil && !e.keys.searched.Load()
	})
}

// Offer answers a peer. It offers only sets that are in force here, and never pasted keys.
func (x Exchange) Offer(w Want) Offer {
	for _, e := range x.r.now.Load().entries {
		if !e.keys.static && e.keys.source == w.Source {
			return e.keys.store.offer(w)
		}
	}
	return Offer{}
}

func (st *store) offer(w Want) Offer {
	st.mu.Lock()
	defer st.mu.Unlock()
	set := &st.record
	switch age := set.age(); {
	case !st.span.overlaps(w.Span), set.Received.IsZero():
	case set.Document == nil:
		return Offer{Removed: true, Age: age}
	case w.Within > 0 && (!set.reliable || age >= w.Within):
	case set.Source == w.Source:
		return Offer{Document: set.Document, Age: age, Reliable: set.reliable}
	}
	return Offer{}
}

func (r *record) age() time.Duration {
	if age := time.Since(r.Fetched); age >= 0 {
		return age
	}
	return unknownAge
}

// follow asks the peers while this node has no set or cannot fetch, until ctx ends.
func (ks *keySet) follow(ctx context.Context, ask AskPeers, started <-chan struct{}) {
	wake, again := ks.failed, time.After(followPause) // the first fetch may hang
	tick.Receive(ctx, started)
	for {
		select {
		case <-ctx.Done():
			return
		case <-wake:
		case <-again:
		}
		wake, again = ks.failed, nil
		if ks.borrow(ctx, ask) {
			wake, again = nil, time.After(followPause)
		}
	}
}

// borrow asks the peers once, and takes the youngest set that this node may take. It reports false if the node needs no peer.
func (ks *keySet) borrow(ctx context.Context, ask AskPeers) bool {
	st := ks.store
	st.mu.Lock()
	last, held, failingSince := st.record, ks.held.Load(), ks.failingSince
	want, asked := Want{Source: ks.source, Span: st.span}, time.Now()
	st.mu.Unlock()

	failing := !failingSince.IsZero()
	fresh := failingSince // a set that is fetched after this time is newer than all that the node has seen
	if held != nil {
		if !failing {
			return false
		}
		if held.from != FromDisk && held.Received.After(fresh) {
			fresh = held.Received
		}
		want.Within = max(asked.Sub(fresh), 1)
	}
	offers, complete := ask(ctx, want)
	slices.SortStableFunc(offers, func(a, b Offer) int { return cmp.Compare(a.Age, b.Age) })
	removed := wasRemoved(offers, held)
	for _, o := range offers {
		// The age counts back from the question, so that a copy never gets younger.
		set := record{Source: ks.source, Document: o.Document, Fetched: asked.Add(-o.Age), Received: time.Now(), from: o.Node, reliable: o.Reliable}
		isNewer := last.Received.IsZero() || set.Fetched.After(last.Received)
		var wanted bool
		switch {
		case o.Age < 0:
		case o.Removed:
			set, wanted = record{Fetched: set.Fetched, Received: set.Fetched}, removed && (held != nil || isNewer)
		case o.Document == nil:
		case failing && o.Reliable && set.Fetched.After(fresh):
			wanted = true
		case held == nil:
			wanted = isNewer || bytes.Equal(o.Document, last.Document)
		}
		if wanted && ks.takeOffered(ctx, set, held) == nil {
			break
		}
	}
	ks.searched.Store(failing && complete)
	return true
}

// wasRemoved reports whether a node with the set held, which may be nil, is to follow the removals among the offers. One node that was
// started with a wrong file must not take the keys from the others.
func wasRemoved(offers []Offer, held *record) bool {
	removals, sets := 0, 0
	for _, o := range offers {
		switch {
		case o.Document != nil:
			sets++
		case o.Removed && (held == nil || o.Age < held.age()):
			removals++
		}
	}
	if held == nil {
		return removals >= sets
	}
	return 2*removals > len(offers)
}

// takeOffered puts a peer's set or removal into force. It does nothing if the node's own fetch has replaced held meanwhile.
func (ks *keySet) takeOffered(ctx context.Context, set record, held *record) error {
	defer ks.store.save()
	ks.store.mu.Lock()
	defer ks.store.mu.Unlock()
	switch {
	case ctx.Err() != nil, ks.held.Load() != held:
		return nil
	case set.Document == nil:
		if held != nil {
			ks.log.Warn("keys of an issuer dropped, because most nodes have had its entry removed since they were fetched")
		}
		ks.store.record = set
		ks.replaceKeys(nil, nil)
		ks.held.Store(nil)
		return nil
	}
	if err := ks.takeLocked(set); err != nil {
		return err
	}
	if held == nil || !bytes.Equal(held.Document, set.Document) {
		ks.log.Info("keys of an issuer taken from another node", "from", set.from, "keys", len(*ks.keys.Load()), "age", set.age().Round(time.Second))
	}
	return nil
}
