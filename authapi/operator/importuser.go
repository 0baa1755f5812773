package operator

import (
	"crypto/sha256"

	"sluice/authapi/account"
	"sluice/authapi/operator/importfile"
	"sluice/authapi/organization"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Users of other systems may have no user name, an invalid one or a duplicate. They get a name derived from their e-mail
// address, and keep signing in with the address. The name depends only on the line, so a second import finds the same users.

// GeneratedName is a user name that an import made.
type GeneratedName struct {
	Line     int    `json:"line"`
	Username string `json:"username"`
	Email    string `json:"email"`
}

// importUserRow makes a row of a user's line; detail says what is wrong with it.
func (s *Service) importUserRow(l *importLine, created int64) (line importedRow, detail string) {
	metadata, detail := organization.ReadMetadata(l.Metadata)
	if detail != "" {
		return line, "metadata: " + detail
	}
	if metadata != "" && organization.NeedLevel(s.state.Level()) != nil {
		return line, "metadata: cannot be imported until all nodes run this version"
	}
	if l.Verified && s.state.Level() < state.Level10 {
		return line, "email_verified: cannot be imported until all nodes run this version"
	}
	now := s.clock()
	user := state.User{ID: l.ID, EmailVerified: l.Verified, CreatedAt: created, PersonalOrg: l.PersonalOrg}
	if user.ID == "" {
		user.ID = web.NewID(web.IDUser, now)
	}
	if user.PersonalOrg == "" {
		user.PersonalOrg = web.NewID(web.IDOrganization, now)
	} else if !ownID(user.PersonalOrg, web.IDOrganization) {
		return line, "personal_organization_id: must be a Sluice id; omit it to get a new one"
	}
	var ok bool
	address := l.Email
	if address == "" {
		address = l.Username
	}
	if user.Email, ok = web.NormalEmail(address); !ok {
		return line, "email: must be an e-mail address"
	}
	if !web.IsASCII(user.Email) { // an account of an earlier version may have it in another form
		if old, err := s.accounts.UserWithEmail(user.Email); err == nil && old != nil {
			user.Email = old.Email
		}
	}
	if user.Username, ok = web.NormalUsername(l.Username); !ok {
		user.Username, line.made = line.nameOf(user.Email), true
	}
	if l.PasswordHash != "" {
		var wrong string
		if user.PasswordHash, wrong = s.passwords.ImportedHash(l.PasswordHash); wrong != "" {
			return line, "password_hash: " + wrong
		}
		s.passwords.Learn(user.PasswordHash)
	}
	lacksItsHash := l.PasswordHash == "" && string(l.HasPassword) == "true"
	if lacksItsHash && s.state.Level() >= state.Level7 {
		user.Unclaimed = state.UsedElsewhere
	}
	if l.DisabledAt != "" {
		if user.DisabledAt, detail = importfile.ParseTime(l.DisabledAt); detail != "" {
			return line, "disabled_at: " + detail
		}
	}
	line.row.User, line.givesID = &user, l.ID != "" || l.PersonalOrg != ""
	line.row.Organization = &state.Organization{ID: user.PersonalOrg, Name: user.Username, Personal: true, Metadata: metadata, CreatedAt: created}
	return line, ""
}

// nameOf returns the user name for the line's next try. Its suffix is derived from the address.
func (l *importedRow) nameOf(email string) string {
	return account.NameFor("", email, l.tries, func() string {
		sum := sha256.Sum256([]byte(email))
		end := make([]byte, 6)
		for i := range end {
			end[i] = web.Crockford[sum[3*l.tries+i]&31]
		}
		return string(end)
	})
}

// settleUser handles a user whose name or address is taken. The address identifies the person. If the name belongs to another
// person, it renames the row and again is true. coming holds the names and addresses that a dry run would add.
func (s *Service) settleUser(line *importedRow, code byte, coming map[string]string) (settled byte, again bool, err error) {
	user := line.row.User
	if user == nil || code != state.RowUsernameTaken && (code != state.RowEmailTaken || !line.made) {
		return code, false, nil
	}
	holder, err := s.state.UserByName(user.Username)
	if err != nil {
		return code, false, err
	}
	if holder != nil && holder.FirstEmail == state.HashDigest(user.Email) {
		return rowEmailChanged, false, nil
	}
	known, err := s.state.UserByEmail(user.Email)
	if err != nil || known != nil || coming[user.Email] != "" {
		return state.RowExists, false, err
	}
	// The name of a deleted account stays taken. It may have been this person's, and an import must not bring the account back.
	deleted := holder == nil && coming[user.Username] == ""
	if deleted || line.tries == account.MaxNameTries-1 {
		return code, false, nil
	}
	if line.made {
		line.tries++
	}
	line.made = true
	user.Username = line.nameOf(user.Email)
	line.row.Organization.Name = user.Username
	return code, true, nil
}

// rowEmailChanged is the result for a user whose address has changed here. The line's address may be another person's by now.
const rowEmailChanged = 0xfe

// ownerOf finds the account that a key's line names by its address or id, nil if there is none. An address does not name a locked
// account, because a stranger may have registered that.
func (s *Service) ownerOf(line *importedRow) (*state.User, error) {
	switch {
	case line.given == "":
		return nil, nil
	case !ownID(line.given, web.IDUser):
		user, err := s.accounts.UserWithEmail(line.given)
		if user != nil && s.cfg.Auth.MustVerify(user) {
			return nil, nil
		}
		return user, err
	}
	user, err := s.state.User(line.given)
	if user == nil || user.DeletedAt != 0 {
		return nil, err
	}
	return user, nil
}
