package password

import (
	"crypto/rand"
	"encoding/base32"
	"strconv"
	"strings"
	"time"

	"sluice/raftfsm/state"
)

// A one-time password is set by an operator for a user who cannot sign in. It opens nothing by itself: signing in with
// it takes the password that replaces it, so it is used once at most, and nobody goes on with one that an operator knows.
//
// In the user's record it stands where every password's hash does, as "once:<time>:<PHC string>", and works until that
// time, Unix milliseconds. So what compares and swaps the hash does so with this one too.
const (
	oneTimePrefix = "once:"
	// OneTimeLife is how long one works.
	OneTimeLife = 24 * time.Hour
)

// OneTimeHash is what the user's record holds of a one-time password.
func OneTimeHash(phc string, until int64) string {
	return oneTimePrefix + strconv.FormatInt(until, 10) + ":" + phc
}

// Of is the PHC string of a user's password, "" where there is none that works now, and whether it is a one-time
// one.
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

// NewOneTime makes one of 100 random bits, in groups that can be read out: no 0, 1, 8 or 9.
func NewOneTime() string {
	b := make([]byte, 15)
	rand.Read(b)
	text := strings.ToLower(base32.StdEncoding.EncodeToString(b))[:20]
	return text[:5] + "-" + text[5:10] + "-" + text[10:15] + "-" + text[15:]
}
