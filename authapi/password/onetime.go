package password

import (
	"crypto/rand"
	"encoding/base32"
	"strconv"
	"strings"
	"time"

	"sluice/raftfsm/state"
)

// An operator sets a one-time password for a user who cannot sign in. The sign-in must bring a new password, so the user never
// keeps one that an operator knows. This avoids a restricted kind of session that every endpoint would have to know.
//
// It is stored as the user's password hash, in the form "once:<expiry in Unix milliseconds>:<PHC string>". Replacing it is an
// ordinary compare-and-set, so it works at most once.
const (
	oneTimePrefix = state.OneTimePrefix
	// OneTimeLife is how long a one-time password is valid.
	OneTimeLife = 24 * time.Hour
)

// OneTimeHash returns the stored form of a one-time password that expires at until, in Unix milliseconds.
func OneTimeHash(phc string, until int64) string {
	return oneTimePrefix + strconv.FormatInt(until, 10) + ":" + phc
}

// Of returns the hash of a user's password, and whether it is a one-time password. hash is "" if the user has no password or it
// has expired.
func Of(user *state.User, now time.Time) (hash string, once bool) {
	rest, once := strings.CutPrefix(user.PasswordHash, oneTimePrefix)
	if !once {
		return user.PasswordHash, false
	}
	text, hash, _ := strings.Cut(rest, ":")
	until, err := strconv.ParseInt(text, 10, 64)
	if err != nil || until <= now.UnixMilli() {
		return "", false
	}
	return hash, true
}

// NewOneTime returns a one-time password of 100 random bits. It is easy to read aloud: four groups without 0, 1, 8 or 9.
func NewOneTime() string {
	b := make([]byte, 15)
	rand.Read(b)
	text := strings.ToLower(base32.StdEncoding.EncodeToString(b))[:20]
	return text[:5] + "-" + text[5:10] + "-" + text[10:15] + "-" + text[15:]
}
