package transfer

import (
	"bytes"
	"context"
	"io"

	"sluice/authapi/account/organization"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// ImportPiece is how many lines the command line sends in one call of an import. A key finds its owner only in the same piece or
// an earlier one.
const ImportPiece = 20_000

// dryImport predicts what an import would do, from the current state and from what its earlier lines would add.
type dryImport struct {
	*Importer
	report *ImportReport
	review *review
	claims *nameClaims

	owners *ownerImport
	again  *reimport

	users, selling, keys, existing []importedRow // of the current piece

	// What would be added.
	coming   map[string]string   // the name and the personKey of users, each with the other
	personal map[string]string   // the personal organization of each of those names, and of the ids that lines give
	hashes   map[[32]byte]string // the organization of each key
	ids      map[string]bool     // only those that the lines give: a generated id cannot be taken
}

// tryImport is Import with dryRun. It holds the rows of one piece at a time.
func (m *Importer) tryImport(ctx context.Context, r io.Reader, firstLine int, report *ImportReport, keys *review) error {
	d := dryImport{
		Importer: m, report: report, review: keys, again: m.newReimport(report, true),
		coming: map[string]string{}, personal: map[string]string{}, hashes: map[[32]byte]string{}, ids: map[string]bool{},
	}
	d.claims = m.newNameClaims(d.holder)
	d.owners = newOwnerImport(m, report)
	d.owners.dryRun, d.owners.coming = true, d.ids
	piece := 0
	err := m.readImport(r, firstLine, func(line importedRow, wrong string) error {
		if next := (line.line - firstLine) / ImportPiece; next != piece {
			piece = next
			if err := d.flush(ctx); err != nil {
				return err
			}
		}
		d.claims.note(line.claim)
		switch {
		case !report.read(&line, wrong):
			if line.invalidOwner != nil {
				d.selling = append(d.selling, line)
			}
		case line.backup != nil:
			return errNoDryRun()
		case line.revokes():
			d.existing = append(d.existing, line)
		case line.selling != nil:
			d.selling = append(d.selling, line)
		case line.row.Key != nil:
			d.keys = append(d.keys, line)
		default:
			d.users = append(d.users, line)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return d.flush(ctx)
}

// flush counts the rows of a piece in the order of a real import: users, then those who get another name, then owners, then keys.
func (d *dryImport) flush(ctx context.Context) error {
	for len(d.users) > 0 {
		users, codes := d.users, make([]byte, len(d.users))
		d.users = nil
		for i := range users {
			var err error
			if codes[i], err = d.addUser(&users[i]); err != nil {
				return err
			}
		}
		for i := range users {
			d.claims.noteResult(&users[i], codes[i])
			switch code, again, err := d.settleUser(&users[i], codes[i], d.coming); {
			case err != nil:
				return err
			case again:
				d.users = append(d.users, users[i])
			default:
				d.count(&users[i], code)
			}
		}
	}
	if err := d.claims.update(); err != nil {
		return err
	}
	if err := d.owners.apply(ctx, d.selling); err != nil {
		return err
	}
	for i := range d.keys {
		code, err := d.addKey(&d.keys[i])
		if err != nil {
			return err
		}
		d.count(&d.keys[i], code)
	}
	err := d.again.apply(ctx, d.existing)
	d.selling, d.keys, d.existing = nil, d.keys[:0], nil
	return err
}

// count counts a line, or keeps it for the comparison with its record.
func (d *dryImport) count(line *importedRow, code byte) {
	if code == state.RowExists {
		d.existing = append(d.existing, *line)
	} else {
		d.report.count(line, code)
		d.review.addLine(line, code)
	}
}

// addUser returns what the state machine would say, and notes a user who would be added.
func (d *dryImport) addUser(line *importedRow) (byte, error) {
	user, person := line.row.User, personKey(line.row.User)
	if email := d.coming[user.Username]; email != "" {
		return map[bool]byte{true: state.RowExists, false: state.RowUsernameTaken}[email == person], nil
	}
	old, err := d.State.UserByName(user.Username)
	switch {
	case err != nil:
		return 0, err
	case line.row.Matches(old):
		return state.RowExists, nil
	case old != nil:
		return state.RowUsernameTaken, nil
	}
	if was, err := d.State.WasUsername(user.Username); err != nil || was {
		return state.RowUsernameTaken, err
	}
	old, err = d.State.UserByEmail(user.Email)
	held := old != nil && !line.row.Take.Takes(old)
	if err != nil || held || d.coming[user.Email] != "" {
		return state.RowEmailTaken, err
	}
	if line.givesID {
		if old, err = d.State.User(user.ID); err != nil || old != nil || d.ids[user.ID] {
			return state.RowConflict, err
		}
		if org, err := d.State.Organization(user.PersonalOrg); err != nil || org != nil || d.ids[user.PersonalOrg] {
			return state.RowConflict, err
		}
		d.ids[user.ID], d.ids[user.PersonalOrg] = true, true
		d.personal[user.ID] = user.PersonalOrg
	}
	d.coming[user.Username], d.coming[person], d.personal[user.Username] = person, user.Username, user.PersonalOrg
	return state.RowDone, d.again.plan(line.row)
}

// addKey returns what the state machine would say, and notes a key that would be added.
func (d *dryImport) addKey(line *importedRow) (byte, error) {
	key, hash := line.row.Key, [32]byte(line.row.Key.Hash)
	if refused, err := d.owners.withholds(key); refused || err != nil {
		return rowRefusedOwner, err
	}
	org, refusal, err := d.organizationOf(line)
	if refusal != 0 {
		return refusal, err
	}
	if err == nil && org == "" && namesOwner(*line) {
		if refusal, err := d.claims.refusal(line.row); err != nil || refusal != 0 {
			return refusal, err
		}
		var holder *state.User
		if holder, err = d.holder(line.row.Owner); holder != nil {
			org = holder.PersonalOrg
		}
	}
	if err != nil || org == "" {
		return state.RowNoOwner, err
	}
	old, err := d.State.KeyByHash(hash)
	switch {
	case err != nil:
		return 0, err
	case d.hashes[hash] == org, old != nil && old.OrganizationID == org && old.RevokedAt == 0 && bytes.Equal(old.Hash, key.Hash):
		return state.RowExists, nil
	case d.hashes[hash] != "", old != nil:
		return state.RowKeyTaken, nil
	}
	if line.givesID {
		if old, err = d.State.Key(key.ID); err != nil || old != nil || d.ids[key.ID] {
			return state.RowConflict, err
		}
		d.ids[key.ID] = true
	}
	d.hashes[hash] = org
	return state.RowDone, d.again.plan(line.row)
}

// holder returns the account that has a name or would have it, or nil.
func (d *dryImport) holder(username string) (*state.User, error) {
	if email := d.coming[username]; email != "" {
		return &state.User{Username: username, Email: email, PersonalOrg: d.personal[username], Origin: state.UnclaimedImported}, nil
	}
	return d.State.UserByName(username)
}

// organizationOf returns the organization that a key's line names by an id or an address, or "" if there is none. refusal is that
// of ownerOf.
func (d *dryImport) organizationOf(line *importedRow) (id string, refusal byte, err error) {
	if id := line.row.Key.OrganizationID; id != "" {
		if d.ids[id] && ownID(id, web.IDOrganization) {
			return id, 0, nil
		}
		org, err := organization.Read(d.State, id)
		if err != nil || org == nil || org.DeletedAt != 0 {
			return "", 0, err
		}
		return id, 0, nil
	}
	switch owner, refusal, err := d.ownerOf(line); {
	case err != nil || refusal != 0:
		return "", refusal, err
	case owner != nil && owner.DeletedAt == 0:
		return owner.PersonalOrg, 0, nil
	}
	if email, ok := web.NormalEmail(line.given); ok {
		return d.personal[d.coming[email]], 0, nil
	}
	return d.personal[line.given], 0, nil
}
