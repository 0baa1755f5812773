package issuer

import (
	"cmp"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"sluice/authapi/web"
	"sluice/raftfsm/base/textfile"
)

// This file reads a key set that is written into the settings. People paste the wrong half of a key pair, so no error quotes the text.

var errSecretKey = errors.New("has a private or symmetric key, and settings are not secret: give only the public keys of RSA, EC or Ed25519 pairs")

const wantKeys = `want the public keys as JSON, as in '{"keys": [{"kty": "RSA", …}]}', or as PEM`

// CheckKeySet returns why a text is not valid as [Settings.JWKS]. Valid are "", a JWKS (RFC 7517), its list of keys, a single key, and
// public keys or certificates in PEM. At least one key must be usable for signatures, and no key may be secret.
func CheckKeySet(text string) error {
	if text == "" {
		return nil
	}
	_, err := readStaticKeys(text)
	return err
}

// UnusableKey is a key in [Settings.JWKS] that verifies no token, although it seems to be meant for signatures.
type UnusableKey struct {
	Name string // for people, such as `key 2 (kid "2027-01")`
	ID   string // stays the same if other keys are added or removed
	Flaw string
}

// UnusableKeys returns the unusable keys of a text that [CheckKeySet] accepts.
func UnusableKeys(text string) []UnusableKey {
	set, _ := readStaticKeys(text)
	return set.unusable
}

// staticKeys is what [Settings.JWKS] contains.
type staticKeys struct {
	keys     Keys
	skipped  map[string]string // see readKeys
	flaws    []string          // of all skipped keys
	unusable []UnusableKey
}

func readStaticKeys(text string) (staticKeys, error) {
	text = strings.Trim(text, aroundKeys)
	if hasSecret(text) {
		return staticKeys{}, errSecretKey
	}
	set, read := staticKeys{skipped: map[string]string{}}, (*staticKeys).readJSON
	if isPEM(text) {
		read = (*staticKeys).readPEM
	}
	switch err := read(&set, text); {
	case err != nil:
		return staticKeys{}, err
	case len(set.keys)+len(set.flaws) == 0:
		return staticKeys{}, errors.New("has no keys: " + wantKeys)
	case len(set.keys) == 0:
		slices.Sort(set.flaws)
		return staticKeys{}, errors.New("has no key that can verify tokens: " + strings.Join(slices.Compact(set.flaws), "; "))
	}
	return set, nil
}

// aroundKeys are the characters that may surround a key set.
const aroundKeys = " \t\r\n\ufeff"

func isJSON(text string) bool { return strings.IndexAny(strings.TrimLeft(text, aroundKeys), "{[") == 0 }

func (set *staticKeys) readJSON(text string) error {
	var top struct{ Kty string }
	_ = json.Unmarshal([]byte(text), &top) // a list has no such member
	at, mistake := web.SyntaxMistake(web.UnmarshalStrictly([]byte(text), new(jsontext.Value), web.Lenient))
	broken := mistake != ""
	if broken {
		line := 1 + strings.Count(text[:at], "\n")
		if r, _ := utf8.DecodeRuneInString(text[at:]); textfile.Lookalike(r) != "" {
			return fmt.Errorf("is not valid JSON in its line %d: %U is %s", line, r, textfile.Lookalike(r))
		}
		if isJSON(text) {
			return fmt.Errorf("is not valid JSON in its line %d: paste the whole key set between ''' and '''", line)
		}
	}
	switch {
	case !isJSON(text):
		return errors.New(wantKeys + ": paste a file's contents, or put a URL into jwks_url")
	case text[0] == '[':
		text = `{"keys":` + text + `}`
	case top.Kty != "":
		text = `{"keys":[` + text + `]}`
	}
	list, _ := keyList([]byte(text)) // without a list, the set has no keys
	listed := 0
	for i, raw := range list {
		k, flaw := readKey(raw)
		var in jwk
		if flaw != "" && json.Unmarshal(raw, &in) == nil && in.encrypts() {
			set.skip(k, flaw)
		} else {
			set.add(i, string(raw), k, flaw)
		}
		if flaw == "" {
			listed++
		} else {
			listed += countKeys(string(raw))
		}
	}
	// A decoder drops the earlier of two members with one name, and all unknown members.
	if lost := countKeys(text) - listed; lost > 0 {
		set.unusable = append(set.unusable, UnusableKey{
			Name: "a key", ID: fmt.Sprint(lost, " outside the list"), Flaw: `it is not an object of its own in the one list named "keys"`,
		})
	}
	return nil
}

// add notes the key with index i, which was read from source.
func (set *staticKeys) add(i int, source string, k *key, flaw string) {
	if flaw == "" {
		set.keys = append(set.keys, k)
	} else {
		set.skip(k, flaw)
	}
	// Such a key verifies nothing, but it does not make the set invalid.
	if public, ok := k.public.(*rsa.PublicKey); ok && flaw == "" && (public.N.Bit(0) == 0 || public.E%2 == 0) {
		flaw = "its n or e is an even number, as if characters were lost"
	}
	if flaw == "" {
		return
	}
	name := fmt.Sprint("key ", i+1)
	if k.id != "" {
		name += fmt.Sprintf(" (kid %.100q)", k.id)
	}
	digest := sha256.Sum256([]byte(strings.Join(strings.Fields(source), "")))
	set.unusable = append(set.unusable, UnusableKey{Name: name, ID: cmp.Or(k.id, digestID(digest)), Flaw: flaw})
}

func (set *staticKeys) skip(k *key, flaw string) {
	set.flaws = append(set.flaws, flaw)
	if k.id != "" {
		set.skipped[k.id] = flaw
	}
}

// countKeys returns how many keys a JSON text has, at any depth.
func countKeys(text string) int { return len(keyType.FindAllStringIndex(text, -1)) }

var keyType = regexp.MustCompile(`(?i)"kty"\s*:`)

// secretMembers are the private and symmetric parameters of a JWK (RFC 7518, section 6). ML-DSA keys have "priv".
var secretMembers = []string{"d", "p", "q", "dp", "dq", "qi", "k", "priv"}

// hasSecret reports whether a text has a secret key anywhere. The whole text is stored and shown, so this includes what a decoder would
// drop, such as a repeated member. Some libraries write the private members of a public key as null or "".
func hasSecret(text string) bool {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber() // a huge number must not end the search
	for afterSecretName := false; ; {
		token, err := decoder.Token()
		if err != nil {
			return strings.Contains(text, "PRIVATE KEY")
		}
		if afterSecretName && token != nil && token != "" {
			return true
		}
		word, _ := token.(string)
		isName := strings.HasPrefix(strings.TrimLeft(text[decoder.InputOffset():], " \t\r\n"), ":")
		afterSecretName = isName && slices.Contains(secretMembers, strings.ToLower(word))
	}
}
