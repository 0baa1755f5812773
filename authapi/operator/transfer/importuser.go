package transfer

import (
	"cmp"
	"crypto/sha256"
	"slices"

	"sluice/authapi/account"
	"sluice/authapi/account/organization"
	"sluice/authapi/operator/importfile"
	"sluice/authapi/password"
	"sluice/authapi/web"
	"sluice/raftfsm/base/textfile"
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
func (m *Importer) importUserRow(l *importLine, fields []string, created int64) (line importedRow, detail string) {
	metadata, detail := organization.ReadMetadata(l.Metadata)
	if detail != "" {
		return line, "metadata: " + detail
	}
	verified := valueOf(l.Verified)
	now := m.Clock()
	user := state.User{ID: l.ID, EmailVerified: verified, CreatedAt: created, PersonalOrg: l.PersonalOrg}
	if user.ID == "" {
		user.ID = web.NewID(web.IDUser, now)
	}
	if user.PersonalOrg == "" {
		user.PersonalOrg = web.NewID(web.IDOrganization, now)
	} else if !ownID(user.PersonalOrg, web.IDOrganization) {
		return line, "personal_organization_id: must be a Sluice id; omit it to get a new one"
	}
	var ok bool
	user.Email, ok = web.NormalEmail(cmp.Or(l.Email, l.Username))
	// An export has such a line for an account that has lost its address.
	lostEmail := l.ID != "" && l.Email == "" && slices.Contains(fields, "email") && !verified
	switch {
	case ok:
	case !lostEmail:
		return line, "email: must be an e-mail address"
	default:
		user.Email = ""
	}
	if !textfile.IsASCII(user.Email) { // an account of an earlier version may have it in another form
		if old, err := m.Accounts.UserWithEmail(user.Email); err == nil && old != nil {
			user.Email = old.Email
		}
	}
	if user.Username, ok = web.NormalUsername(l.Username); !ok {
		user.Username, line.made = line.nameOf(personKey(&user)), true
	}
	if l.PasswordHash != "" {
		var wrong string
		if user.PasswordHash, wrong = m.Passwords.ImportedHash(l.PasswordHash); wrong != "" {
			return line, "password_hash: " + wrong
		}
		m.Passwords.Learn(user.PasswordHash)
		if m.State.Level() < state.Level16 { // for wasImported
			user.RehashedFrom = state.HashDigest(user.PasswordHash)
		}
	}
	lacksItsHash := l.PasswordHash == "" && string(l.HasPassword) == "true"
	if lacksItsHash {
		user.Unclaimed = state.UsedElsewhere
	}
	if l.DisabledAt != "" {
		if user.DisabledAt, detail = importfile.ParseTime(l.DisabledAt); detail != "" {
			return line, "disabled_at: " + detail
		}
	}
	user.KeepSellerKeys = valueOf(l.KeepSellerKeys)
	switch {
	case !user.KeepSellerKeys:
	case user.DisabledAt == 0:
		return line, "keep_seller_keys: needs disabled_at"
	}
	line.row.User, line.givesID = &user, l.ID != "" || l.PersonalOrg != ""
	line.row.Organization = &state.Organization{ID: user.PersonalOrg, Name: user.Username, Personal: true, Metadata: metadata, CreatedAt: created}
	return line, ""
}

// personKey returns what identifies the person of a user's line: the address, or the id if there is none. It is never a username.
func personKey(user *state.User) string {
	return cmp.Or(user.Email, "@"+user.ID)
}

// avoidLocked keeps a row from resolving to a locked account, and lets a new user take such an account's address.
func (m *Importer) avoidLocked(row *state.ImportRow) (err error) {
	row.SkipLocked = m.Accounts.ProvisionalEmails()
	if row.User != nil {
		row.Take, err = m.TransferEmail(row.User, row.User.Email, "reason", "import")
	}
	return err
}

// storedUser returns the account of the person in a user's row, or nil.
func (m *Importer) storedUser(row state.ImportRow) (user *state.User, err error) {
	if row.User.Email == "" {
		user, err = m.State.User(row.User.ID)
	} else {
		user, err = m.State.UserByEmail(row.User.Email)
	}
	if !row.Matches(user) {
		return nil, err
	}
	return user, nil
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
func (m *Importer) settleUser(line *importedRow, code byte, coming map[string]string) (settled byte, again bool, err error) {
	user := line.row.User
	if user == nil || code != state.RowUsernameTaken && (code != state.RowEmailTaken || !line.made) {
		return code, false, nil
	}
	holder, err := m.State.UserByName(user.Username)
	if err != nil {
		return code, false, err
	}
	hadEmail := holder != nil && holder.FirstEmail == state.HashDigest(user.Email) && user.Email != "" && !line.row.Skips(holder)
	hasID := holder != nil && holder.ID == user.ID && holder.Email != user.Email
	if hadEmail || hasID {
		return rowEmailChanged, false, nil
	}
	known, err := m.storedUser(line.row)
	if err != nil || known != nil || coming[personKey(user)] != "" {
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
	user.Username = line.nameOf(personKey(user))
	line.row.Organization.Name = user.Username
	return code, true, nil
}

// rowEmailChanged is the result for a user whose address has changed here. The line's address may be another person's by now.
const rowEmailChanged = 0xfe

// ownerOf finds the account that a key's line names by its address or id, nil if there is none. An address does not name a locked
// account, because a stranger may have registered that. If refusal is not 0, it is the line's result.
func (m *Importer) ownerOf(line *importedRow) (owner *state.User, refusal byte, err error) {
	switch {
	case line.given == "":
		return nil, 0, nil
	case !ownID(line.given, web.IDUser):
		if owner, err = m.Accounts.UserWithEmail(line.given); owner == nil || m.Auth.MustVerify(owner) {
			return nil, 0, err
		}
		if refusal, err = m.refuseStranger(line.row.Key, owner); refusal != 0 || err != nil {
			return nil, refusal, err
		}
		return owner, 0, nil
	}
	if owner, err = m.State.User(line.given); owner == nil || owner.DeletedAt != 0 {
		return nil, 0, err
	}
	return owner, 0, nil
}

// rowUnprovenOwner is the result of a new key that would go to an account that a stranger may have registered.
const rowUnprovenOwner = 0xfc

// wasImported reports whether an import has made an account. One from below level 16 has no origin, so its password must show that.
func wasImported(user *state.User) bool {
	return user.Origin == state.UnclaimedImported || user.Unclaimed == state.UsedElsewhere || user.RehashedFrom != "" || password.Foreign(user.PasswordHash)
}

// refuseStranger returns rowUnprovenOwner or 0, for a key that names its owner by a username or an address. A stranger can register
// either. The line of a key that exists passes, because it may remove access.
func (m *Importer) refuseStranger(key *state.APIKey, owner *state.User) (byte, error) {
	if wasImported(owner) {
		return 0, nil
	}
	if proven, err := m.Accounts.HasProvenEmail(owner); proven || err != nil {
		return 0, err
	}
	if old, err := m.State.KeyByHash([32]byte(key.Hash)); old != nil || err != nil {
		return 0, err
	}
	return rowUnprovenOwner, nil
}
