package edge

import (
	"slices"

	"sluice/authapi/issuer"
	"sluice/authapi/web"
)

// details is a Call as [route.Details]. A policy thus counts the value that the application gets.
type details Call

// Query implements [route.Details].
func (o *details) Query() []byte { return o.described.queryOr(&o.HTTP.Request) }

// Site implements [route.Details].
func (o *details) Site() []byte { return o.described.site }

// Has implements [route.OwnHeaders].
func (o *details) Has(name string) bool {
	isClaim := func(claim issuer.HeaderName) bool { return web.SameName(claim.Bytes, name) }
	return web.SameName(headerRealIP, name) || o.edge.identity.Has([]byte(name)) ||
		slices.ContainsFunc(o.edge.cfg.Credentials.Issuers().Headers(), isClaim)
}

// Append implements [route.OwnHeaders].
func (o *details) Append(b []byte, name string) []byte {
	c := (*Call)(o)
	if c.statedCost.claimedAddr && web.SameName(headerRealIP, name) { // see policy.Request.Claimed
		b = append(append(b, c.Principal.OrganizationID...), 0)
	}
	c.buf.picker = headerPicker{name: name, to: b}
	c.setIdentity(&c.buf.picker)
	return c.buf.picker.to
}

// headerPicker appends the value of one header, in any spelling, and ignores the others.
type headerPicker struct {
	name string
	to   []byte
}

// SetCanonical implements web.HeaderSetter.
func (p *headerPicker) SetCanonical(name, value []byte) {
	if web.SameName(name, p.name) {
		p.to = append(p.to, value...)
	}
}
