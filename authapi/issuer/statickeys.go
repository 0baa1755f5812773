package issuer

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file reads a key set that is written into the settings. People paste the wrong half of a key pair, so no error quotes the text.

var errSecretKey = errors.New("has a private or symmetric key, and settings are not secret: give only the public keys of RSA, EC or Ed25519 pairs")

// CheckKeySet returns why a text is not valid as [Settings.JWKS]. Valid are "", a JWKS (RFC 7517), its list of keys, and a single key.
// At least one key must be usable for signatures, and no key may be secret.
func CheckKeySet(text string) error {
	if text == "" {
		return nil
	}
	_, _, err := readStaticKeys(text)
	return err
}

// readStaticKeys is readKeys for [Settings.JWKS].
func readStaticKeys(text string) (keys Keys, skipped map[string]string, err error) {
	const want = `want the public keys as JSON, as in '{"keys": [{"kty": "RSA", …}]}'`
	text = strings.Trim(text, " \t\r\n\ufeff")
	var top struct{ Kty string }
	syntax, broken := errors.AsType[*json.SyntaxError](json.Unmarshal([]byte(text), &top))
	isList := strings.HasPrefix(text, "[")
	switch {
	case hasSecret(text):
		return nil, nil, errSecretKey
	case strings.HasPrefix(text, "-----BEGIN"):
		return nil, nil, errors.New(want + ", not PEM: convert the public key to a JWK")
	case !isList && !strings.HasPrefix(text, "{"):
		return nil, nil, errors.New(want + ": paste a file's contents, or put a URL into jwks_url")
	case broken:
		line := 1 + strings.Count(text[:min(int(syntax.Offset), len(text))], "\n")
		return nil, nil, fmt.Errorf("is not valid JSON in its line %d: paste the whole key set between ''' and '''", line)
	case isList:
		text = `{"keys":` + text + `}`
	case top.Kty != "":
		text = `{"keys":[` + text + `]}`
	}
	keys, skipped, err = readKeys([]byte(text))
	switch {
	case err != nil, len(keys)+len(skipped) == 0:
		return nil, nil, errors.New("has no keys: " + want)
	case len(keys) == 0:
		flaws := slices.Compact(slices.Sorted(maps.Values(skipped)))
		return nil, nil, errors.New("has no key that can verify tokens: " + strings.Join(flaws, "; "))
	}
	return keys, skipped, nil
}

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
