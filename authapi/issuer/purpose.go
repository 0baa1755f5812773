package issuer

import (
	"maps"
	"slices"
	"strings"
)

// accessType is the typ header of an access token (RFC 9068, section 2.1).
const accessType = "at+jwt"

// readPurpose checks that the token is a bearer access token for this API, and that it has the required claims.
func (t *Token) readPurpose(claims object) error {
	e := t.entry
	audience := claims.find(e.Claims.Audience)
	switch t.Audiences = e.audiencesIn(audience); {
	case audience.absent():
		return refuse("the token has no audience (%s); expected one of %q", e.Claims.Audience, e.Audience)
	case t.Audiences == nil:
		return refuse("the token's audience is %.200s; expected one of %q", audience, e.Audience)
	case !claims.get("cnf").absent():
		return refuse("the token is bound to a key of its client (cnf); only bearer tokens are accepted")
	}
	t.Audience = t.Audiences[len(t.Audiences)-1]
	if err := e.checkKind(claims, t.typed); err != nil {
		return err
	}
	if len(e.Require) == 0 {
		return nil
	}
	// The refusal does not show the required values, because whoever reads it is not meant to pass.
	for _, name := range slices.Sorted(maps.Keys(e.Require)) {
		switch claim := claims.find(name); {
		case t.matches(name, t.comparedValues(name, claim), e.Require[name]):
		case wantsTyped(name, e.Require[name]):
			return refuse("the token is not declared to be an access token: its typ must be %s", accessType)
		case Omits(t, name):
			return refuse("the token has no %s claim, which this server requires: %s", name, OmittedBecause)
		case claim.absent():
			return refuse("the token has no %s claim, which this server requires", name)
		default:
			return refuse("the token's %s claim is %.200s, which this server does not accept", name, claim)
		}
	}
	return nil
}

// audiencesIn returns the configured audiences that a claim names, or nil.
func (s *Settings) audiencesIn(claim value) (found []string) {
	for item := range claim.items {
		name, _ := item.text()
		if i := slices.Index(s.Audience, name); i >= 0 && !slices.Contains(found, name) {
			found = append(found, s.Audience[i])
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
