package edge

import (
	"cmp"

	"sluice/authapi/credential"
	"sluice/authapi/edge/identity"
	"sluice/authapi/web"
)

// Claims reports whether a request header, in any spelling, holds a credential or may be set only by this node or a proxy.
func (e *Edge) Claims(key []byte) bool {
	if identity.Reserved(key) {
		return true
	}
	for _, name := range e.credentials.Issuers().Headers() {
		if web.SameName(key, name.Text) {
			return true
		}
	}
	return e.identity.Has(key)
}

// RealIPHeader tells an application the client's address, as limits and the audit log have it. No setting can give this name to
// another header.
const RealIPHeader = "X-Real-Ip"

var headerRealIP = []byte(RealIPHeader)

// setIdentity sets the client's address and all identity headers, even empty ones. Proxies differ in what they do with a client's
// copy of a header that the check did not send.
func (c *Call) setIdentity(h web.HeaderSetter) {
	p, names := c.Principal, &c.edge.identity
	user, organization := p.UserID, p.OrganizationID
	if p.Foreign != nil {
		user, organization = p.Foreign.Subject, cmp.Or(organization, p.Foreign.Organization)
	}
	b := c.Client.Addr.AppendTo(c.scratch[:0])
	h.SetCanonical(headerRealIP, b)
	b = append(b[:0], p.Method...)
	h.SetCanonical(names.Method, b)
	b = append(b[:0], user...)
	h.SetCanonical(names.User, b)
	b = append(b[:0], organization...)
	h.SetCanonical(names.Organization, b)
	b = append(b[:0], p.KeyID...)
	h.SetCanonical(names.Key, b)
	b = b[:0]
	if c.Credential != nil {
		b = append(b, c.Credential.Scopes...)
	}
	h.SetCanonical(names.Scopes, b)
	if names.Owner != nil {
		b = append(b[:0], p.Owner...)
		h.SetCanonical(names.Owner, b)
	}
	if names.Metadata != nil {
		b = append(b[:0], c.Credential.ForwardedMetadata()...)
		h.SetCanonical(names.Metadata, b)
	}
	if names.Environment != nil {
		b = append(b[:0], p.Environment...)
		h.SetCanonical(names.Environment, b)
	}
	if names.Plan != nil {
		if b = b[:0]; c.Credential != nil {
			b = append(b, c.Credential.Payer.PlanName()...)
		}
		h.SetCanonical(names.Plan, b)
	}
	if names.Username != nil || names.Email != nil {
		var u credential.UserNames
		if c.Credential != nil && c.Credential.Names != nil {
			u = *c.Credential.Names
		}
		if names.Username != nil {
			b = append(b[:0], u.Username...)
			h.SetCanonical(names.Username, b)
		}
		if names.Email != nil {
			b = append(b[:0], u.Email...)
			h.SetCanonical(names.Email, b)
		}
	}
	c.scratch = b[:0]
	c.setIssuer(h)
}

// Disguised reports whether name is another spelling of a reserved request header, such as X.Auth.User for X-Auth-User.
// Applications may confuse the two, so such a header must not reach them. Safe for concurrent use.
func (e *Edge) Disguised(name string) bool { return identity.Respelled(name) && e.Claims([]byte(name)) }
