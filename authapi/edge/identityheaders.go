package edge

import (
	"cmp"
	"net/http"
	"slices"

	"sluice/authapi/credential"
	"sluice/authapi/issuer"
	"sluice/authapi/traffic/warning"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
	"sluice/authapi/web/identity"
)

// Claims reports whether a request header, in any spelling, holds a credential or may be set only by this node or a proxy.
func (e *Edge) Claims(key []byte) bool {
	return identity.Reserved(key) || e.isIssuerHeader(key) || e.identity.HasCustom(key) // the other identity headers are reserved
}

// isIdentity reports whether a header, in any spelling, is one in which this node describes the caller.
func (e *Edge) isIdentity(key []byte) bool { return e.isIssuerHeader(key) || e.identity.Has(key) }

// isIssuerHeader reports whether a header, in any spelling, carries a claim of another issuer's token.
func (e *Edge) isIssuerHeader(key []byte) bool {
	for _, name := range e.cfg.Credentials.Issuers().Headers() {
		if web.SameName(key, name.Text) {
			return true
		}
	}
	return false
}

// refuseForgedIdentity returns the 400 for a check with a client's copy of an identity header that the shipped proxy files would pass on to
// the application. Otherwise it returns nil. Over gRPC, this node makes the proxy replace every such header.
func (c *Call) refuseForgedIdentity() *web.Problem {
	if c.described.asked != nil {
		return nil
	}
	for _, name := range c.edge.identity.Custom {
		if c.sentHeader(name) {
			return forgedIdentity(name)
		}
	}
	for _, name := range c.edge.cfg.Credentials.Issuers().Headers() {
		if identity.IsCustom(name.Text) && c.sentHeader(name.Text) {
			return forgedIdentity(name.Text)
		}
	}
	return nil
}

// sentHeader reports whether the request has a header, in any spelling.
func (c *Call) sentHeader(name string) bool {
	return slices.ContainsFunc(c.Header.Lines(), func(line header.Line) bool { return web.SameName(line.Name, name) })
}

func forgedIdentity(name string) *web.Problem {
	return web.NewProblem(http.StatusBadRequest, "malformed_request", "only Sluice may set the header "+name+": leave it out of the request")
}

// RealIPHeader tells an application the client's address, as limits and the audit log have it. No setting can give this name to
// another header.
const RealIPHeader = "X-Real-Ip"

var headerRealIP = []byte(RealIPHeader)

// setIdentity sets the client's address and all identity headers, even empty ones. Proxies differ in what they do with a client's
// copy of a header that the check did not send.
func (c *Call) setIdentity(h web.HeaderSetter) {
	p, names := c.Principal, &c.edge.identity
	user, organization, issuedBy := p.UserID, p.OrganizationID, ""
	if p.Foreign != nil {
		user, organization, issuedBy = p.Foreign.Subject, cmp.Or(organization, p.Foreign.Organization), p.Foreign.Issuer
	}
	var scopes, plan string
	var person credential.UserNames
	if cred := c.Credential; cred != nil {
		scopes, plan = cred.Scopes, cred.Payer.PlanName()
		if cred.Names != nil {
			person = *cred.Names
		}
	}
	c.buf.scratch = c.Client.Addr.AppendTo(c.buf.scratch[:0])
	h.SetCanonical(headerRealIP, c.buf.scratch)
	c.setHeader(h, names.Method, string(p.Method))
	c.setHeader(h, names.User, user)
	c.setHeader(h, names.Organization, organization)
	c.setHeader(h, names.Key, p.KeyID)
	if p.SelfService {
		c.setListedScopes(h, names.Scopes)
	} else {
		c.setHeader(h, names.Scopes, scopes)
	}
	c.setHeader(h, names.Owner, p.CountedOwner())
	c.setHeader(h, names.Metadata, c.Credential.ForwardedMetadata())
	// Of the identity headers, a claim may fill only these five.
	claims := c.edge.cfg.Credentials.Issuers().Headers()
	c.setHeader(h, names.Environment, c.claimOr(claims, names.Environment, p.Environment))
	c.setHeader(h, names.Plan, c.claimOr(claims, names.Plan, plan))
	c.setHeader(h, names.Username, c.claimOr(claims, names.Username, person.Username))
	c.setHeader(h, names.Email, c.claimOr(claims, names.Email, person.Email))
	if names.Role != nil {
		role := ""
		if c.Credential != nil {
			role = c.Credential.Role
		}
		c.setHeader(h, names.Role, c.claimOr(claims, names.Role, role))
	}
	c.setHeader(h, names.Issuer, issuedBy)
	for _, name := range claims {
		if !slices.Contains(names.All, name.Text) {
			c.setHeader(h, name.Bytes, c.claimOr(claims, name.Bytes, ""))
		}
	}
	c.buf.scratch = c.buf.scratch[:0]
}

// setHeader sets a header, unless its name is nil.
func (c *Call) setHeader(h web.HeaderSetter, name []byte, value string) {
	if name != nil {
		c.buf.scratch = append(c.buf.scratch[:0], value...)
		h.SetCanonical(name, c.buf.scratch)
	}
}

// setListedScopes is setHeader for the scopes of a credential of a self-service organization.
func (c *Call) setListedScopes(h web.HeaderSetter, name []byte) {
	if name == nil {
		return
	}
	b := c.buf.scratch[:0]
	c.Settings.EachListed(c.Principal.Scopes, func(scope string) {
		if len(b) > 0 {
			b = append(b, ' ')
		}
		b = append(b, scope...)
	})
	c.buf.scratch = b
	h.SetCanonical(name, b)
}

// claimOr returns a foreign token's value for a header, if the header is one of claims. Otherwise it returns own.
func (c *Call) claimOr(claims []issuer.HeaderName, name []byte, own string) string {
	t := c.Principal.Foreign
	if t == nil {
		return own
	}
	i := slices.IndexFunc(claims, func(claim issuer.HeaderName) bool { return claim.Text == string(name) })
	switch {
	case i < 0:
		return own
	case t.Seller != "": // another issuer's setting must not erase the owner's plan
		return cmp.Or(t.Header(claims[i].Text), own)
	}
	return t.Header(claims[i].Text)
}

// NoteRemovedFromRequest logs the name of a reserved header in an admitted request once, if Sluice never sets that header.
func (e *Edge) NoteRemovedFromRequest(key []byte) {
	if !identity.Replaced(key) && !e.isIdentity(key) {
		e.noteRemoved(warning.RequestHeaderRemoved, key)
	}
}

// NoteRemovedFromResponse logs the name of a reserved header in an upstream's response once, if Sluice never sets that header.
func (e *Edge) NoteRemovedFromResponse(key []byte) {
	if !e.isIdentity(key) {
		e.noteRemoved(warning.ResponseHeaderRemoved, key)
	}
}

// noteRemoved warns of a header that may be an application's own, such as X-Auth-Token. It logs no value, which may be a secret.
func (e *Edge) noteRemoved(kind *warning.Kind, key []byte) {
	var room [32]byte // a longer string would be allocated
	folded := room[:copy(room[:], key)]
	for i, c := range folded {
		folded[i] = web.FoldName(c)
	}
	const maxName = 64 // bytes
	e.cfg.Warnings.Report(kind, string(folded), func() []any { return []any{"header", string(key[:min(len(key), maxName)])} })
}
