package organization

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// This file finds out what the change of a key has done to other keys. It repeats none of the rules: it reads the key's descendants
// before and after the change. Start with [ReadDescendants].

// maxAffectedIDs is how many keys AffectedKeys names.
const maxAffectedIDs = 5

// AffectedKeys are the other keys that a change has stopped or restricted. The OpenAPI document describes the fields.
type AffectedKeys struct {
	Count    int64    `json:"count"`
	Complete bool     `json:"complete"`
	IDs      []string `json:"ids"`
	Detail   string   `json:"detail"`
}

// Descendants is a key with its descendants, as they were before a change.
type Descendants struct {
	from    replica.State
	now     time.Time
	parent  state.APIKey
	working []state.APIKey
	unread  int64 // at most how many working descendants the search has not reached
}

// ReadDescendants looks for the descendants of a key among at most MaxKeysScanned keys. It never fails, because nothing may keep a
// leaked key from being stopped.
func ReadDescendants(from replica.State, key *state.APIKey, now time.Time) *Descendants {
	d := &Descendants{from: from, now: now, parent: *key, unread: key.Made}
	states := NewKeyStates(from, now)
	// Ids begin with their time, so nearly all descendants follow the key. The search then goes on from the first id.
	after, wrapped := key.ID, false
	for scanned := 0; d.unread > 0 && scanned < MaxKeysScanned; {
		keys, err := from.Keys(key.OrganizationID, after, 100)
		switch {
		case err != nil:
			return d
		case len(keys) == 0 && wrapped:
			d.unread = 0
		case len(keys) == 0:
			after, wrapped = "", true
		}
		for _, k := range keys {
			if wrapped && k.ID >= key.ID {
				d.unread = 0 // the others have stopped before
				return d
			}
			if d.add(states, k) != nil {
				return d
			}
			after = k.ID
		}
		scanned += len(keys)
	}
	return d
}

// add notes k if it is a descendant.
func (d *Descendants) add(states *KeyStates, k state.APIKey) error {
	makers, err := states.Makers(&k)
	if err != nil || !slices.Contains(makers.Makers, state.OnRecord(d.parent.ID)) {
		return err
	}
	if err := states.Apply(&k); err != nil {
		return err
	}
	// Made may not count a descendant that has stopped. If such a key counted here, the search could end too early.
	if k.State(d.now.UnixMilli()) == state.KeyEnabled {
		d.working, d.unread = append(d.working, k), max(d.unread-1, 0)
	}
	return nil
}

// Affected returns the descendants that the key's change has stopped or restricted, or nil for none. It names only those that the
// caller sees. sees is nil for an operator.
func (d *Descendants) Affected(sees func(owner, environment string) bool) *AffectedKeys {
	out := &AffectedKeys{Complete: true, IDs: []string{}}
	var effects []string
	note := func(count int64, found []string) {
		out.Count += count
		effects = append(effects, found...)
	}
	for i := range d.working {
		k := &d.working[i]
		found := d.effects(k)
		if found == nil {
			continue
		}
		note(1, found)
		visible := sees == nil || sees(k.Owner, k.Environment)
		if visible && len(out.IDs) < maxAffectedIDs {
			out.IDs = append(out.IDs, k.ID)
		}
	}
	if d.unread > 0 {
		if found := d.effects(&d.parent); found != nil { // a descendant loses at most what the key has lost
			note(d.unread, found)
			out.Complete = false
		}
	}
	slices.Sort(effects)
	return out.described(slices.Compact(effects)...)
}

const effectStop = "stop working"

// effects returns what a key has lost since it was read, as the predicates of a sentence about several keys.
func (d *Descendants) effects(before *state.APIKey) (list []string) {
	after, err := d.from.Key(before.ID)
	if err != nil || after == nil {
		return []string{"may be affected"}
	}
	now := d.now.UnixMilli()
	if was, is := before.State(now), after.State(now); is != was && is != state.KeyEnabled {
		return []string{effectStop}
	}
	if state.Sooner(before.ExpiresAt, after.ExpiresAt) != before.ExpiresAt {
		list = append(list, "expire at "+web.FormatTime(after.ExpiresAt))
	}
	if !state.ScopeCovers(after.Scopes, before.Scopes) {
		list = append(list, "lose a scope")
	}
	return list
}

// StoppedWith returns the keys that stop with k, as far as k's count of descendants tells. It is for a revocation that has not
// happened yet, or whose response has no body.
func StoppedWith(k *KeyBody) *AffectedKeys {
	return (&AffectedKeys{Count: k.Descendants}).described(effectStop)
}

// described sets the detail. It returns nil if no key is affected.
func (a *AffectedKeys) described(effects ...string) *AffectedKeys {
	if a.Count == 0 {
		return nil
	}
	bound := ""
	if !a.Complete {
		bound = "up to "
	}
	a.Detail = fmt.Sprintf("keys that descend from it, and %s too: %s%d", strings.Join(effects, " or "), bound, a.Count)
	return a
}
