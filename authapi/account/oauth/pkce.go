package oauth

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"strings"

	"sluice/authapi/web"
)

// A code travels through the address of a page or an application, where other programs may see it. So whoever begins a sign-in
// can bind its code to a secret (PKCE, RFC 7636): the hash comes with the beginning, the secret with the exchange. It is the
// client's proof to Sluice; signIn.Verifier is Sluice's own to the provider.
const methodS256 = "S256"

// checkChallenge refuses a challenge that could prove nothing. If strict, an application's own scheme requires a challenge:
// every program on a device may register the same scheme (RFC 8252, section 8.1).
func (t *target) checkChallenge() error {
	scheme, _, _ := strings.Cut(t.RedirectURI, ":")
	own := scheme != "" && !strings.EqualFold(scheme, "https") && !strings.EqualFold(scheme, "http")
	switch {
	case own && t.ResponseMode != modeCode:
		return web.Invalid("response_mode", "must be code: other programs may see a redirect to an application's scheme")
	case own && t.challenge == "":
		return web.Invalid("code_challenge", "is required for the scheme of an application: the SHA-256 of a code_verifier, in base64url")
	case t.challenge == "":
		return nil
	case t.ResponseMode != modeCode:
		return web.Invalid("code_challenge", "needs response_mode=code")
	}
	if sum, err := base64.RawURLEncoding.Strict().DecodeString(t.challenge); err != nil || len(sum) != sha256.Size {
		return web.Invalid("code_challenge", "must be the SHA-256 of a code_verifier, in base64url without padding")
	}
	return nil
}

// provenBy reports whether a verifier shows that the same client began the sign-in. A verifier for a code without a
// challenge shows that somebody took the challenge away; if strict, it is refused.
func (code *exchangeCode) provenBy(verifier string) bool {
	if code.Challenge == "" {
		return verifier == ""
	}
	return proves(verifier, code.Challenge)
}

// proves reports whether challenge is the hash of verifier.
func proves(verifier, challenge string) bool {
	sum := sha256.Sum256([]byte(verifier))
	return subtle.ConstantTimeCompare([]byte(base64.RawURLEncoding.EncodeToString(sum[:])), []byte(challenge)) == 1
}
