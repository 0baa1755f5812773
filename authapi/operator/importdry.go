package operator

import (
	"bytes"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// dryImport predicts what an import would do, from the current state and the users in the same call.
type dryImport struct {
	s      *Service
	report *ImportReport
	coming map[string]string // names and addresses of users who would be added, each with the other
	shared map[string]bool   // as importRun has it
}

func (d *dryImport) row(line *importedRow) error {
	for {
		code, err := d.try(line)
		again := false
		if err == nil {
			noteShared(d.shared, line, code)
			code, again, err = d.s.settleUser(line, code, d.coming)
		}
		if err != nil {
			return err
		}
		if again {
			continue
		}
		if user := line.row.User; user != nil && code == state.RowDone {
			d.coming[user.Username], d.coming[user.Email] = user.Email, user.Username
		}
		d.report.count(line, code)
		return nil
	}
}

// try returns what the state machine would say.
func (d *dryImport) try(line *importedRow) (byte, error) {
	row, s := &line.row, d.s
	if user := row.User; user != nil {
		if email := d.coming[user.Username]; email != "" {
			return map[bool]byte{true: state.RowExists, false: state.RowUsernameTaken}[email == user.Email], nil
		}
		old, err := s.state.UserByName(user.Username)
		switch {
		case err != nil:
			return 0, err
		case old != nil && old.Email == user.Email:
			return state.RowExists, nil
		case old != nil:
			return state.RowUsernameTaken, nil
		}
		if was, err := s.state.WasUsername(user.Username); err != nil || was {
			return state.RowUsernameTaken, err
		}
		if old, err = s.state.UserByEmail(user.Email); err != nil || old != nil {
			return state.RowEmailTaken, err
		}
		return state.RowDone, nil
	}
	key, org := row.Key, row.Key.OrganizationID
	if org == "" {
		if d.shared[row.Owner] {
			return rowSharedOwner, nil
		}
		owner, err := s.ownerOf(line)
		email, _ := web.NormalEmail(line.given)
		switch {
		case err != nil:
			return 0, err
		case owner != nil:
			org = owner.PersonalOrg
		case d.coming[row.Owner] != "" || d.coming[email] != "":
			return state.RowDone, nil
		default:
			return state.RowNoOwner, nil
		}
	}
	found, err := s.state.Organization(org)
	if err != nil || found == nil || found.DeletedAt != 0 {
		return state.RowNoOwner, err
	}
	auth, err := s.state.KeyAuth([32]byte(key.Hash))
	switch {
	case err != nil:
		return 0, err
	case auth == nil:
		return state.RowDone, nil
	case auth.Key.OrganizationID == org && auth.Key.RevokedAt == 0 && bytes.Equal(auth.Key.Hash, key.Hash):
		return state.RowExists, nil
	}
	return state.RowKeyTaken, nil
}
