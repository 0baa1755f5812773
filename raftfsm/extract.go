package raftfsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// Selection names a user, an owner or an organization of a snapshot.
type Selection struct {
	User         string // id, user name or e-mail address
	Owner        string // id
	Organization string // id or name; beside Owner, it says whose owner is meant
}

// ErrSelection means that a [Selection] names nothing in the snapshot, or several things.
var ErrSelection = errors.New("in this backup")

// accountKinds are the kinds of records that Extract holds in memory.
const accountKinds = string(record.User) + string(record.UserName) + string(record.UserEmail) + string(record.Identity) +
	string(record.UserIdentity) + string(record.Issuers) + string(record.Org) + string(record.Member) + string(record.Owner) +
	string(record.APIKey) + string(record.Metadata) + string(record.Revocation)

// Extract reads a whole snapshot of any level, and returns the rows with which state.ImportBackup brings the selection back:
//
//   - An organization comes with its members and their accounts, its owners and its keys.
//   - A user comes with the memberships, and with the organizations that a deletion of the user ends.
//   - An owner comes with its keys.
//
// Errors: ErrSnapshot, ErrSelection.
func Extract(snapshot io.Reader, what Selection) ([]state.BackupRow, error) {
	r, err := newSnapshotReader(snapshot)
	if err != nil {
		return nil, err
	}
	var all accounts
	for {
		key, value, err := r.next()
		if errors.Is(err, errEnd) {
			return all.rowsOf(what)
		}
		if err == nil {
			err = checkRecord(key, value)
		}
		if err != nil {
			return nil, err
		}
		if strings.IndexByte(accountKinds, key[0]) >= 0 {
			all = append(all, batch.Record{Key: key, Value: value})
		}
	}
}

// accounts are records in key order. They have passed checkRecord, so all of them can be decoded.
type accounts []batch.Record

func (a accounts) search(key []byte) (int, bool) {
	return slices.BinarySearchFunc(a, key, func(r batch.Record, key []byte) int { return bytes.Compare(r.Key, key) })
}

// get returns nil if the key is missing.
func (a accounts) get(key []byte) []byte {
	if i, found := a.search(key); found {
		return a[i].Value
	}
	return nil
}

// under returns the records whose keys begin with prefix.
func (a accounts) under(prefix []byte) accounts {
	first, _ := a.search(prefix)
	end := first
	for end < len(a) && bytes.HasPrefix(a[end].Key, prefix) {
		end++
	}
	return a[first:end]
}

// entityOf decodes a value of accounts. It returns nil for nil.
func entityOf[T any](value []byte) *T {
	entity := new(T)
	if value == nil || state.Unmarshal(value, entity) != nil {
		return nil
	}
	return entity
}

func entities[T any](a accounts, prefix []byte) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for _, r := range a.under(prefix) {
			if !yield(entityOf[T](r.Value)) {
				return
			}
		}
	}
}

func (a accounts) metadata(id string) state.Metadata {
	return state.Metadata(a.get(record.Metadata.Key(id)))
}

func (a accounts) user(id string) *state.User {
	return entityOf[state.User](a.get(record.User.Key(id)))
}

func (a accounts) key(id string) *state.APIKey {
	return entityOf[state.APIKey](a.get(record.APIKey.Key(id)))
}

// organization returns nil for one that is missing or deleted.
func (a accounts) organization(id string) *state.Organization {
	org := entityOf[state.Organization](a.get(record.Org.Key(id)))
	if org == nil || org.DeletedAt != 0 {
		return nil
	}
	org.Metadata = a.metadata(id)
	return org
}

func (a accounts) rowsOf(what Selection) ([]state.BackupRow, error) {
	if what.User != "" {
		name := strings.ToLower(what.User)
		user := a.user(cmp.Or(string(a.get(record.UserName.Key(name))), string(a.get(record.UserEmail.Key(name))), what.User))
		if user == nil || user.DeletedAt != 0 {
			return nil, fmt.Errorf("%w, no user has the id, name or address %q", ErrSelection, what.User)
		}
		return a.rowsOfUser(user), nil
	}
	if what.Organization == "" {
		return a.rowsOfOwner("", what.Owner)
	}
	org, err := a.findOrganization(what.Organization)
	switch {
	case err != nil:
		return nil, err
	case what.Owner != "":
		return a.rowsOfOwner(org.ID, what.Owner)
	}
	rows := []state.BackupRow{{Organization: org, Named: true}}
	for m := range entities[state.Membership](a, record.Member.Pair(org.ID, "")) {
		user := a.user(m.UserID)
		if user.PersonalOrg == org.ID { // neither exists without the other
			return a.rowsOfUser(user), nil
		}
		rows = append(rows, a.userRow(user, false), state.BackupRow{Member: m})
	}
	return append(rows, a.ownersAndKeys(func(id, _ string) bool { return id == org.ID }, false)...), nil
}

func (a accounts) findOrganization(name string) (*state.Organization, error) {
	id := name
	if name == state.DefaultOrgName { // a user's organization may have that name too
		id = state.DefaultOrgID
	}
	var found []string
	for org := range entities[state.Organization](a, record.Org.Prefix()) {
		// Users choose names, so a text that looks like an id is never taken for one.
		byName := org.Name == name && !strings.HasPrefix(id, "org_")
		matches := org.ID == id || byName
		if matches && org.DeletedAt == 0 {
			found = append(found, org.ID)
		}
	}
	switch len(found) {
	case 0:
		return nil, fmt.Errorf("%w, no organization has the id or name %q", ErrSelection, name)
	case 1:
		return a.organization(found[0]), nil
	}
	return nil, fmt.Errorf("%w, several organizations have the name %q, such as %s and %s: give the id", ErrSelection, name, found[0], found[1])
}

func (a accounts) userRow(user *state.User, named bool) state.BackupRow {
	row := state.BackupRow{User: user, Organization: a.organization(user.PersonalOrg), Named: named}
	prefix, issuers := record.UserIdentity.Pair(user.ID, ""), entityOf[state.ProviderIssuers](a.get(record.AtIssuers))
	for _, r := range a.under(prefix) {
		i := entityOf[state.Identity](a.get(record.Identity.Key(string(r.Key[len(prefix):]))))
		if i.Issuer == "" && issuers != nil {
			i.Issuer = issuers.Of(i.Provider)
		}
		row.Identities = append(row.Identities, *i)
	}
	return row
}

func (a accounts) rowsOfUser(user *state.User) []state.BackupRow {
	rows := []state.BackupRow{a.userRow(user, true)}
	own := map[string]bool{user.PersonalOrg: true}
	for m := range entities[state.Membership](a, record.Member.Prefix()) {
		if (m.UserID == user.ID) == (m.OrganizationID == user.PersonalOrg) { // it is a stranger's, or the user's row brings it
			continue
		}
		if m.Role == state.RoleOwner && len(a.under(record.Member.Pair(m.OrganizationID, ""))) == 1 {
			own[m.OrganizationID] = true
			rows = append(rows, state.BackupRow{Organization: a.organization(m.OrganizationID)})
		}
		rows = append(rows, state.BackupRow{Member: m})
	}
	return append(rows, a.ownersAndKeys(func(org, _ string) bool { return own[org] }, false)...)
}

// rowsOfOwner searches all organizations if org is "".
func (a accounts) rowsOfOwner(org, owner string) ([]state.BackupRow, error) {
	rows := a.ownersAndKeys(func(orgID, id string) bool {
		return id == owner && cmp.Or(org, orgID) == orgID && a.organization(orgID) != nil
	}, true)
	var found []string // the organizations in which the owner exists
	for _, row := range rows {
		if row.Owner != nil {
			found = append(found, row.Owner.OrganizationID)
		} else if row.Key.RevokedAt == 0 {
			found = append(found, row.Key.OrganizationID)
		}
	}
	slices.Sort(found)
	found = slices.Compact(found)
	switch {
	case len(found) == 0:
		return nil, fmt.Errorf("%w, there is no owner %q", ErrSelection, owner)
	case len(found) > 1:
		return nil, fmt.Errorf("%w, %s and %s both have an owner %q: name the organization too", ErrSelection, found[0], found[1], owner)
	}
	return slices.DeleteFunc(rows, func(row state.BackupRow) bool { return row.Key != nil && row.Key.OrganizationID != found[0] }), nil
}

// causeOf returns why a key is revoked, or 0, and the run that has revoked it. bound is the key under its makers' restrictions.
func (a accounts) causeOf(key, bound *state.APIKey) (cause state.Cause, run int64) {
	switch r := entityOf[state.Revocation](a.get(record.RevocationKey(key.OrganizationID, key.ID))); {
	case r != nil:
		return r.Cause, r.Run
	case key.RevokedAt != 0:
		return state.CauseAge, 0
	case bound.RevokedAt != 0:
		return state.CauseMaker, 0
	}
	return 0, 0
}

// ownersAndKeys returns the rows of the wanted owners and keys. Each key follows the key that made it.
func (a accounts) ownersAndKeys(wanted func(org, owner string) bool, named bool) (rows []state.BackupRow) {
	revoking := map[string]bool{}
	for o := range entities[state.Owner](a, record.Owner.Prefix()) {
		id := record.OwnerID(o.OrganizationID, o.ID)
		switch {
		case o.Revoking:
			revoking[id] = true
		case !o.Deleted() && wanted(o.OrganizationID, o.ID):
			o.Metadata = a.metadata(id)
			rows = append(rows, state.BackupRow{Owner: o, Named: named})
		}
	}
	var generations [state.MaxKeyChain + 1][]state.BackupRow
	for key := range entities[state.APIKey](a, record.APIKey.Prefix()) {
		if !wanted(key.OrganizationID, key.Owner) {
			continue
		}
		bound, makers := *key, state.LineageOf(key.CreatedBy, a.user, a.key)
		makers.Bind(&bound)
		cause, run := a.causeOf(key, &bound)
		// What has ended the key may not be among the rows.
		key.RevokedAt = bound.RevokedAt
		if revoking[record.OwnerID(key.OrganizationID, key.Owner)] {
			key.RevokedAt = cmp.Or(key.RevokedAt, key.LastChange())
		}
		if bound.HasMetadata {
			key.Metadata = a.metadata(bound.MetadataID())
		}
		depth := len(makers.Makers)
		generations[depth] = append(generations[depth], state.BackupRow{Key: key, Named: named, Cause: cause, Run: run})
	}
	return append(rows, slices.Concat(generations[:]...)...)
}
