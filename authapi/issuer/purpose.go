package issuer

import (
	"maps"
	"slices"
	"strings"
)

// accessType is the typ header of an access token (RFC 9068, section 2.1).
const accessType = "at+jwt"

// readPurpose checks that the token is a bearer access token for this API, and that it has the required claims. typed means that the
// issuer has declared it to be an access token.
func (t *Token) readPurpose(claims object, typed bool) error {
	e := t.entry
	audience := claims.find(e.Claims.Audience)
	switch t.Audience = e.audienceIn(audience); {
	case audience.absent():
		return refuse("the token has no audience (%s); expected one of %q", e.Claims.Audience, e.Audience)
	case t.Audience == "":
		return refuse("the token's audience is %.200s; expected one of %q", audience, e.Audience)
	case !claims.get("cnf").absent():
		return refuse("the token is bound to a key of its client (cnf); only bearer tokens are accepted")
	}
	if err := e.checkKind(claims, typed); err != nil {
		return err
	}
	if len(e.Require) == 0 {
		return nil
	}
	// The refusal does not show the required values, because whoever reads it is not meant to pass.
	for _, name := range slices.Sorted(maps.Keys(e.Require)) {
		wantsTyped := name == "typ" && slices.Contains(e.Require[name], accessType)
		switch claim := claims.find(name); {
		case wantsTyped && typed, e.meets(name, claim):
		case wantsTyped:
			return refuse("the token is not declared to be an access token: its typ must be %s", accessType)
		case claim.absent():
			return refuse("the token has no %s claim, which this server requires", name)
		default:
			return refuse("the token's %s claim is %.200s, which this server does not accept", name, claim)
		}
	}
	return nil
}

// audienceIn returns the configured audience that a claim names, or "".
func (s *Settings) audienceIn(claim value) (found string) {
	for item := range claim.items {
		if name, ok := item.text(); ok && slices.Contains(s.Audience, name) {
			found = s.Audience[slices.Index(s.Audience, name)]
		}
	}
	return found
}

// checkKind refuses tokens whose claims show that they are not access tokens. An entry accepts ID tokens if it requires what marks them.
func (s *Settings) checkKind(claims object, typed bool) error {
	takesID := s.Require["at_hash"] != nil || s.Require["nonce"] != nil || slices.Contains(s.Require["token_use"], "id")
	for _, name := range [...]string{"typ", "token_use", "token_type"} {
		kind := claims.get(name)
		if !takesID && kind.among("id", "id_token", "id-token") ||
			kind.among("refresh", "refresh_token", "refresh-token", "refreshtoken", "offline", "logout", "authorization_code", "dpop") {
			return refuse("the token is not an access token: its %s is %s", name, kind)
		}
	}
	switch {
	case strings.HasPrefix(string(claims.get("events")), "{") && !typed: // RFC 8417, section 2.2
		return refuse("the token is not an access token: it has the events claim of a logout token")
	case takesID, typed:
	case !claims.get("at_hash").absent(), !claims.get("c_hash").absent():
		return refuse("the token is not an access token: it has the at_hash or c_hash claim of an ID token")
	// Some issuers copy the nonce into their access tokens, which have scopes.
	case !claims.get("nonce").absent() && claims.get("scope").absent() && claims.get("scp").absent():
		return refuse("the token is not an access token: it has the nonce claim of an ID token, and no scope")
	}
	return nil
}

// meets reports whether a claim has one of its required values. One is enough among the elements of a list, the names of an object
// and the scopes in a text.
func (s *Settings) meets(name string, claim value) bool {
	fits := func(text string) bool {
		return text != "" && (name != "typ" || text != accessType) && slices.ContainsFunc(s.Require[name], func(want string) bool {
			prefix, open := strings.CutSuffix(want, "*")
			return text == want || open && strings.HasPrefix(text, prefix)
		})
	}
	if text, ok := claim.text(); ok && (name == "scope" || name == "scp") {
		return fits(text) || slices.ContainsFunc(strings.Split(text, " "), fits)
	}
	list, _ := claim.values()
	return slices.ContainsFunc(list, fits)
}
