package account

import (
	"cmp"
	"crypto/rand"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/base/textfile"
	"sluice/raftfsm/state"
)

// The audit events about addresses name no address, because events outlast a deleted account.
const (
	EventEmailChanged  = "user.email_changed"
	EventEmailVerified = "user.email_verified"
)

// UserWithEmail finds the account that has an address, nil if there is none.
func (s *Service) UserWithEmail(address string) (*state.User, error) {
	for _, form := range web.EmailForms(address) {
		if user, err := s.cfg.State.UserByEmail(form); user != nil || err != nil {
			return user, err
		}
	}
	return nil, nil
}

// HasProvenEmail reports whether a user's address is more than the user's own word. Otherwise a stranger may have registered the
// account, and whoever names that address means another person.
func (s *Service) HasProvenEmail(user *state.User) (bool, error) {
	if user.Origin == state.UnclaimedCreated {
		return true, nil
	}
	identities, err := s.cfg.State.IdentitiesOf(user.ID)
	return err == nil && (user.OwnsEmail(identities) || user.UnclaimedAs(len(identities) > 0) != ""), err
}

// CheckLegacyEmail refuses a normalized address if an account from an earlier version has it in another Unicode form. The state
// machine would not see that the two are the same.
func (s *Service) CheckLegacyEmail(normal string) error {
	if textfile.IsASCII(normal) {
		return nil
	}
	user, err := s.UserWithEmail(normal)
	if err == nil && user != nil && user.Email != normal {
		err = &state.Refusal{Code: state.CodeEmailTaken}
	}
	return err
}

// CheckNewEmail is CheckLegacyEmail for an account that exists, and that may itself have the address in another form.
func (s *Service) CheckNewEmail(user *state.User, normal string) error {
	if own, _ := web.NormalEmail(user.Email); own == normal {
		return nil
	}
	return s.CheckLegacyEmail(normal)
}

// UserNamed finds an account by its user name or e-mail address, nil if there is none.
func (s *Service) UserNamed(name string) (*state.User, error) {
	if strings.Contains(name, "@") {
		return s.UserWithEmail(name)
	}
	if username, ok := web.NormalUsername(name); ok {
		return s.cfg.State.UserByName(username)
	}
	return nil, nil
}

// signInUser finds the account that may sign in under a name or an address, nil if there is none.
func (s *Service) signInUser(name string) (*state.User, error) {
	user, err := s.UserNamed(name)
	if err != nil || user == nil || user.DisabledAt != 0 || user.DeletedAt != 0 {
		return nil, err
	}
	return user, nil
}

// guardedName returns the name under which sign-in attempts are counted. It is the same for all spellings.
func guardedName(name string) string {
	if email, ok := web.NormalEmail(name); ok {
		return email
	}
	if username, ok := web.NormalUsername(name); ok {
		return username
	}
	return strings.ToLower(web.Trimmed(name))
}

// MaxNameTries is how many user names are tried for a new account.
const MaxNameTries = 8

// latin transliterates letters that do not decompose into ASCII.
var latin = strings.NewReplacer("ß", "ss", "æ", "ae", "œ", "oe", "ø", "o", "ł", "l", "đ", "d", "ð", "d", "þ", "th", "ı", "i")

// NameFor derives a user name from the user's name in another system, or from the e-mail address. If try is above 0 or the name
// is too short, it appends a hyphen and suffix(), which has at most 6 characters.
func NameFor(name, email string, try int, suffix func() string) string {
	const least, most, ending = 3, 32, 6
	if name == "" || strings.Contains(name, "@") {
		name, _, _ = strings.Cut(email, "@")
	}
	text := asciiName(name, most)
	if try > 0 || len(text) < least {
		text = cmp.Or(text, "user")
		text = strings.TrimRight(text[:min(len(text), most-ending-1)], ".-_") + "-" + suffix()
	}
	return text
}

// WithFreeName calls register with user names that it derives as [NameFor] does, until one is not taken.
func WithFreeName(name, email string, register func(username string) error) (err error) {
	for try := range MaxNameTries {
		if err = register(NameFor(name, email, try, randomEnding)); !replica.RefusedWith(err, state.CodeUsernameTaken) {
			break
		}
	}
	return err
}

// randomEnding makes the end of a user name that sets it apart from others.
func randomEnding() string {
	end := make([]byte, 6)
	rand.Read(end)
	for i := range end {
		end[i] = web.Crockford[end[i]&31]
	}
	return string(end)
}

// asciiName reduces text to the characters allowed in a user name.
func asciiName(text string, most int) string {
	b := make([]byte, 0, most)
	for _, r := range norm.NFKD.String(latin.Replace(strings.ToLower(text))) {
		switch {
		case len(b) == most:
		case r > unicode.MaxASCII:
		case web.IsBase62(byte(r)) || r == '.' || r == '_' || r == '-':
			b = append(b, byte(r))
		case len(b) > 0 && b[len(b)-1] != '-':
			b = append(b, '-')
		}
	}
	return strings.Trim(string(b), ".-_")
}
