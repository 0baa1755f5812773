package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// RestoreLoss counts what a state has and a backup lacks.
type RestoreLoss struct {
	Keys        int // unrevoked API keys that would stop working
	Rotations   int // keys that would get another secret back
	Revocations int // keys that would work again: they were revoked, or ended with their maker or organization
	Accounts    int // users that would be gone
}

// LossBy compares m with a snapshot that would replace it. time is the snapshot's [Contents.Time]. It reads the snapshot only as far
// as it needs to, so the caller must have checked it. Errors: ErrSnapshot, and errors of the store.
func (m *Moment) LossBy(snapshot io.Reader, time int64) (RestoreLoss, error) {
	r, err := newSnapshotReader(snapshot)
	if err != nil {
		return RestoreLoss{}, err
	}
	c := comparison{backup: r, time: time, deletedAt: map[string]int64{}}
	err = record.Each(stored{m.txn}, record.Org, func(org *state.Organization) error {
		if org.DeletedAt != 0 {
			c.deletedAt[org.ID] = org.DeletedAt
		}
		return nil
	})
	if err != nil {
		return RestoreLoss{}, err
	}
	// The snapshot has the keys before the users.
	if err := m.Keys(c.apiKey); err != nil {
		return RestoreLoss{}, err
	}
	if _, err := c.find(record.User.Prefix()); err != nil { // passes the last erased keys, even if the state has no user
		return RestoreLoss{}, err
	}
	err = m.Users(c.user)
	return c.loss, err
}

// comparison walks through a backup while it is shown the state's records, both in key order.
type comparison struct {
	backup     *snapshotReader
	time       int64            // the backup's
	key, value []byte           // the backup's next record; key is nil if that is unread
	ended      bool             // the backup has no more records
	deletedAt  map[string]int64 // of the state's deleted organizations
	loss       RestoreLoss
}

// find returns the backup's value of a key, or nil. The state lacks the records that it passes.
func (c *comparison) find(key []byte) (value []byte, err error) {
	for !c.ended {
		if c.key == nil {
			c.key, c.value, err = c.backup.next()
			if errors.Is(err, errEnd) {
				c.ended = true
				break
			}
			if err != nil {
				return nil, err
			}
		}
		order := bytes.Compare(c.key, key)
		if order > 0 {
			break
		}
		kind := record.KindOf(c.key)
		c.key = nil
		if order == 0 {
			return c.value, nil
		}
		if kind == record.APIKey {
			if err := c.erasedKey(c.value); err != nil {
				return nil, err
			}
		}
	}
	return nil, nil
}

func decodeKey(value []byte) (key state.APIKey, err error) {
	if err := state.Unmarshal(value, &key); err != nil {
		return key, fmt.Errorf("decode API key: %w", err)
	}
	return key, nil
}

// erasedKey counts a key that only the backup has. Keys are erased with their organization.
func (c *comparison) erasedKey(value []byte) error {
	old, err := decodeKey(value)
	if err != nil {
		return err
	}
	if old.RevokedAt == 0 && c.deletedAt[old.OrganizationID] > c.time {
		c.loss.Revocations++
	}
	return nil
}

func (c *comparison) apiKey(key *state.APIKey) error {
	value, err := c.find(record.APIKey.Key(key.ID))
	if err != nil {
		return err
	}
	endedAt := state.Sooner(key.RevokedAt, c.deletedAt[key.OrganizationID])
	if value == nil {
		if endedAt == 0 {
			c.loss.Keys++
		}
		return nil
	}
	old, err := decodeKey(value)
	switch {
	case err != nil:
		return err
	case old.RevokedAt != 0:
	case endedAt > c.time: // a key that has ended with its maker or organization has no mark in the backup, so the time decides
		c.loss.Revocations++
	case endedAt == 0 && !bytes.Equal(key.Hash, old.Hash):
		c.loss.Rotations++
	}
	return nil
}

func (c *comparison) user(user *state.User) error {
	value, err := c.find(record.User.Key(user.ID))
	if value == nil && user.DeletedAt == 0 {
		c.loss.Accounts++
	}
	return err
}
