package record

import (
	"bytes"
	"fmt"

	"sluice/raftfsm/state"
)

// Reader reads one moment of an ordered store. One goroutine uses it at a time.
type Reader interface {
	// Get returns the value at key, or nil if the key is missing. An index entry has an empty value that is not nil.
	// The caller may keep the value but must not change it.
	Get(key []byte) ([]byte, error)
	// Decode decodes the value at key with [state.Unmarshal], which saves the copy that Get makes.
	// If the key is missing, entity stays unchanged.
	Decode(key []byte, entity any) (found bool, err error)
	// Ascend visits the records whose keys begin with prefix and are at or after from, in key order.
	Ascend(prefix, from []byte, visit Visit) error
	// Descend visits the records whose keys begin with prefix and are before below, the last one first.
	// below must begin with prefix.
	Descend(prefix, below []byte, visit Visit) error
}

// Visit receives one record and reports whether it wants the next. key and value are valid only during the call.
// It may read other records.
type Visit func(key, value []byte) (more bool, err error)

// find decodes the record at key; nil if it is missing.
func find[T any](r Reader, key []byte) (*T, error) {
	entity := new(T)
	if found, err := r.Decode(key, entity); err != nil || !found {
		return nil, err
	}
	return entity, nil
}

// loadOr is find whose error goes to failure, the first one.
func loadOr[T any](r Reader, key []byte, failure *error) *T {
	entity, err := find[T](r, key)
	if err != nil && *failure == nil {
		*failure = err
	}
	return entity
}

// each calls fn with the rest of every key that begins with prefix and sorts after `after`, until fn returns false.
func each(r Reader, prefix, after []byte, fn func(rest string) (bool, error)) error {
	return r.Ascend(prefix, after, func(key, _ []byte) (bool, error) {
		if bytes.Equal(key, after) {
			return true, nil
		}
		return fn(string(key[len(prefix):]))
	})
}

// Each decodes the records of a kind in key order and calls fn for each, until fn returns an error.
func Each[T any](r Reader, kind Kind, fn func(*T) error) error {
	return r.Ascend(kind.Prefix(), nil, func(_, value []byte) (bool, error) {
		entity := new(T)
		if err := state.Unmarshal(value, entity); err != nil {
			return false, fmt.Errorf("decode state: kind %q: %w", kind, err)
		}
		return true, fn(entity)
	})
}

// All returns the records of a kind in key order.
func All[T any](r Reader, kind Kind) (list []T, err error) {
	err = Each(r, kind, func(entity *T) error {
		list = append(list, *entity)
		return nil
	})
	return list, err
}

// ReadLimiter returns the limiter's state with the present horizon.
func ReadLimiter(r Reader) (*state.LimiterState, error) {
	limiter, err := find[state.LimiterState](r, AtLimiter)
	if err != nil {
		return nil, err
	}
	if limiter == nil {
		limiter = new(state.LimiterState)
	}
	horizon, err := r.Get(AtHorizon)
	limiter.Horizon = max(limiter.Horizon, TimeOf(horizon))
	return limiter, err
}

// ReadLevel returns the cluster's level. If this version does not know the level, the error is ErrSchema.
func ReadLevel(r Reader) (uint64, error) {
	value, err := r.Get(AtLevel)
	if err != nil || value == nil {
		return state.Level1, err
	}
	var l state.ClusterLevel
	if err := state.Unmarshal(value, &l); err != nil {
		return 0, fmt.Errorf("decode level: %w", err)
	}
	if l.Level > state.Level {
		return 0, fmt.Errorf("%w: the cluster is of level %d, this version knows levels up to %d: it takes a newer one", ErrSchema, l.Level, state.Level)
	}
	return l.Level, nil
}

// ReadGossipKeyring returns the gossip keyring. Its version is 0 if no key was installed yet.
func ReadGossipKeyring(r Reader) (*state.GossipKeyring, error) {
	keyring := new(state.GossipKeyring)
	value, err := r.Get(AtGossipKeyring)
	if err != nil || value == nil {
		return keyring, err
	}
	if err := state.Unmarshal(value, keyring); err != nil {
		return nil, fmt.Errorf("decode keyring of gossip: %w", err)
	}
	return keyring, nil
}

// ReadLineage returns the restrictions on the API keys that a user or a key has made.
func ReadLineage(r Reader, maker string) (state.Lineage, error) {
	var failure error
	makers := state.LineageOf(maker,
		func(id string) *state.User { return loadOr[state.User](r, User.Key(id), &failure) },
		func(id string) *state.APIKey { return loadOr[state.APIKey](r, APIKey.Key(id), &failure) })
	return makers, failure
}
