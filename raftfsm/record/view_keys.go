package record

import (
	"bytes"
	"math"
	"strings"

	"sluice/raftfsm/state"
)

// KeyAuth returns everything needed to authenticate an API key, by the SHA-256 of its present or previous secret. It finds
// revoked and expired keys too.
func (v *View) KeyAuth(hash [32]byte) (auth *state.KeyAuth, err error) {
	epoch := v.Epoch() // before the read: what is read is at least this new
	err = v.read(func(r Reading) error {
		var found struct { // in one allocation
			auth state.KeyAuth
			org  state.Organization
		}
		key := &found.auth.Key
		if ok, err := keyByHash(r, &hash, key); err != nil || !ok {
			return err
		}
		ok, err := v.facts.organization(r, epoch, key.OrganizationID, &found.org)
		if err != nil {
			return err
		}
		if ok {
			found.auth.Organization = &found.org
		}
		makers, err := v.facts.lineage(r, epoch, key.CreatedBy)
		if err != nil {
			return err
		}
		makers.Bind(key)
		found.auth.Disabled = makers.UserStops(found.auth.Organization) || makers.TooLong
		found.auth.TooLong, found.auth.Makers = makers.TooLong, makers.Makers
		if key.Owner != "" && found.org.Owners > 0 { // the first record raises the epoch, so the cached count is good enough
			if found.auth.Owner, err = find[state.Owner](r, Owner.Pair(key.OrganizationID, key.Owner)); err != nil {
				return err
			}
		}
		auth = &found.auth
		return nil
	})
	return auth, err
}

// KeyByHash finds a key by the SHA-256 of its present or previous secret, revoked and expired ones too. LastUsedAt and Metadata
// are not filled in, because that would double the cost.
func (v *View) KeyByHash(hash [32]byte) (key *state.APIKey, err error) {
	epoch := v.Epoch() // before the read: what is read is at least this new
	err = v.read(func(r Reading) error {
		found := new(state.APIKey)
		if ok, err := keyByHash(r, &hash, found); err != nil || !ok {
			return err
		}
		key = found
		return v.facts.bind(r, epoch, key)
	})
	return key, err
}

// keyByHash is View.KeyByHash. The record decides, not the index: a secret that is neither the present nor the previous one
// is dead, whatever still points to the key.
func keyByHash(r Reading, hash *[32]byte, key *state.APIKey) (found bool, err error) {
	has := func(id string) (bool, error) {
		if id == "" {
			return false, nil
		}
		*key = state.APIKey{}
		found, err := r.Decode(APIKey.Key(id), key)
		return found && (bytes.Equal(key.Hash, hash[:]) || bytes.Equal(key.PreviousHash, hash[:])), err
	}
	if id, indexed := r.KeyOfHash(*hash); indexed {
		if found, err := has(id); found || err != nil || id == "" {
			return found, err
		}
	}
	// There is no index, or another key's hash has the same first bytes.
	id, err := r.Get(KeyHash.Key(string(hash[:])))
	if err != nil {
		return false, err
	}
	return has(string(id))
}

// findKey loads a key, with its last use unless the View leaves that out.
func (v *View) findKey(uses *useFinder, id string) (*state.APIKey, error) {
	key, err := find[state.APIKey](uses.r, APIKey.Key(id))
	if err != nil || key == nil || v.noLastUse {
		return key, err
	}
	usage, err := uses.find(id)
	if err != nil {
		return nil, err
	}
	key.LastUsedAt = usage.LastAt
	return key, nil
}

// complete restricts a key by its makers, and fills in the metadata that applies to it. epoch is from before the key was read.
func (v *View) complete(r Reading, epoch uint64, key *state.APIKey) error {
	err := v.facts.bind(r, epoch, key)
	if err == nil && key.HasMetadata {
		key.Metadata, err = ReadMetadata(r, key.MetadataID())
	}
	return err
}

// ReadMetadata returns the metadata of a key or an organization.
func ReadMetadata(r Reader, id string) (state.Metadata, error) {
	text, err := r.Get(Metadata.Key(id))
	return state.Metadata(text), err
}

// Key finds an API key by id.
func (v *View) Key(id string) (key *state.APIKey, err error) {
	epoch := v.Epoch() // before the read: what is read is at least this new
	err = v.read(func(r Reading) error {
		if key, err = v.findKey(&useFinder{r: r, now: math.MaxInt64}, id); err != nil || key == nil {
			return err
		}
		return v.complete(r, epoch, key)
	})
	return key, err
}

// Keys lists an organization's keys that were not revoked themselves, oldest first, after the id `after` ("" for the first
// page). A key that was revoked with its maker is listed, and has a RevokedAt.
func (v *View) Keys(organizationID, after string, limit int) ([]state.APIKey, error) {
	return v.keysIn(OrgKey.Pair(organizationID, ""), OrgKey.Pair(organizationID, after), limit)
}

// KeysOfOwner is Keys for the keys of one owner.
func (v *View) KeysOfOwner(organizationID, owner, after string, limit int) ([]state.APIKey, error) {
	return v.keysIn(OwnerKeyOf(organizationID, owner, ""), OwnerKeyOf(organizationID, owner, after), limit)
}

// AllKeys is Keys for all organizations, by organization and then by id, after the key afterID of the organization afterOrganization.
func (v *View) AllKeys(afterOrganization, afterID string, limit int) ([]state.APIKey, error) {
	return v.keysIn(OrgKey.Prefix(), OrgKey.Pair(afterOrganization, afterID), limit)
}

// keysIn lists keys by a part of an index, after an entry of it.
func (v *View) keysIn(prefix, after []byte, limit int) (keys []state.APIKey, err error) {
	if limit <= 0 {
		return nil, nil
	}
	epoch := v.Epoch() // before the read: what is read is at least this new
	err = v.read(func(r Reading) error {
		uses := &useFinder{r: r, now: math.MaxInt64}
		return each(r, prefix, after, func(rest string) (bool, error) {
			id := rest[strings.IndexByte(rest, 0)+1:]
			key, err := v.findKey(uses, id)
			if err != nil {
				return false, err
			}
			if key != nil && key.RevokedAt == 0 {
				if err := v.complete(r, epoch, key); err != nil {
					return false, err
				}
				keys = append(keys, *key)
			}
			return len(keys) < limit, nil
		})
	})
	return keys, err
}

// SecretsShownIn lists the organizations in which a user was shown the secret of a key, by id. It leaves out the user's personal one.
func (v *View) SecretsShownIn(userID string) (organizations []string, err error) {
	prefix := Recipient.Pair(userID, "")
	err = v.read(func(r Reading) error {
		return each(r, prefix, prefix, func(id string) (bool, error) {
			organizations = append(organizations, id)
			return true, nil
		})
	})
	return organizations, err
}
