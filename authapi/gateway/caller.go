package gateway

import (
	"github.com/cespare/xxhash/v2"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
)

// caller says who has sent a request: a key, otherwise a user, otherwise an address. It may outlive the call.
type caller struct {
	id      string   // of a key or a user, or the subject of another issuer's token
	issuer  string   // of that token
	address [16]byte // as limits count it
}

// callerOf allocates nothing.
func callerOf(c *edge.Call) (who caller) {
	switch p := c.Principal; {
	case p.Foreign != nil:
		who.id, who.issuer = p.Foreign.Subject, p.Foreign.Issuer
	case p.Method == credential.MethodAPIKey:
		who.id = p.KeyID
	case p.Method == credential.MethodJWT:
		who.id = p.UserID
	default:
		c.Settings.AddressKey(c.Client.Addr, &who.address)
	}
	return who
}

// weight ranks an upstream for the caller (rendezvous hashing). It depends on nothing else, so all nodes agree, and an upstream that
// goes moves only its own callers. A release that computes it differently would break sessions during its upgrade.
func (who *caller) weight(upstreamURL string) uint64 {
	var hash xxhash.Digest
	hash.Reset()
	for _, text := range [...]string{upstreamURL, "\x00", who.issuer, "\x00", who.id} {
		_, _ = hash.WriteString(text)
	}
	_, _ = hash.Write(who.address[:])
	return hash.Sum64()
}

// holder says whose share of a bound a request is: its caller's, or that of the customer who owns the caller's key. Otherwise a customer
// could fill a bound with eleven keys.
type holder struct {
	caller
	organization, owner string
}

func holderOf(c *edge.Call) holder {
	if owner := c.Principal.CountedOwner(); owner != "" {
		return holder{organization: c.Principal.OrganizationID, owner: owner}
	}
	return holder{caller: callerOf(c)}
}

// customerOf returns the caller's owner, otherwise its organization, otherwise its address. Unlike with holderOf, further keys of an
// organization gain nothing.
func customerOf(c *edge.Call) holder {
	who := holder{organization: c.Principal.OrganizationID, owner: c.Principal.CountedOwner()}
	if token := c.Principal.Foreign; who.organization == "" && token != nil && token.Organization != "" {
		who.issuer, who.organization = token.Issuer, token.Organization
	}
	if who.organization == "" {
		c.Settings.AddressKey(c.Client.Addr, &who.address)
	}
	return who
}
