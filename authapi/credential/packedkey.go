package credential

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/limiter/calendar"
	"sluice/raftfsm/state"
)

// packedKey is all that a request needs to know of a valid API key. It takes a fifth of the memory of an Entry, and does not
// depend on the settings. It is immutable.
type packedKey struct {
	// text has the hash of the secret, and then numbers as varints and texts after their length:
	//
	//	Entry.ValidTo, or 0 for Never; the key's id; its organization; the dependencies of its makers and its owner, 8 bytes each
	//	owner, environment, the organization's plan, scopes with spaces between them
	//	its tenant, expiry, own limit, its window, and the flags below
	//	with flagTerms: the owner's plan and overrides, the organization's overrides, the owner's billing
	text   packed
	fields *keyFields // nil for most keys
}

// The flags of a packedKey.
const (
	flagCapped = 1 << iota // state.APIKey.RateCapped
	flagSeller
	flagOwnerDisabled
	flagTerms
)

func flagIf(set bool, flag int64) int64 {
	if set {
		return flag
	}
	return 0
}

// Buffer is the memory for the Entry of an API key. The zero value is ready for use.
type Buffer struct {
	entry     Entry
	principal Principal
	scopes    [bufferScopes]string
}

// bufferScopes is how many scopes a Buffer has room for. A longer list is kept in keyFields.
const bufferScopes = 8

// packKey packs a key that is valid with the secret of this hash until validTo.
func packKey(auth *state.KeyAuth, hash *[32]byte, validTo int64, tenant limiter.Tenant, fields *keyFields) packedKey {
	k := &auth.Key
	var room [256]byte
	b := append(room[:0], hash[:]...)
	number := func(n int64) { b = binary.AppendUvarint(b, uint64(n)) }
	text := func(s string) {
		number(int64(len(s)))
		b = append(b, s...)
	}
	number(validTo % Never)
	text(k.ID)
	text(k.OrganizationID)
	others := auth.Makers
	if k.Owner != "" {
		others = append(slices.Clip(others), state.OnOwner(k.OrganizationID, k.Owner))
	}
	number(int64(8 * len(others)))
	for _, dependency := range others {
		b = binary.LittleEndian.AppendUint64(b, uint64(dependency))
	}
	text(k.Owner)
	text(k.Environment)
	text(auth.Organization.Plan)
	text(strings.Join(k.Scopes, " "))
	number(int64(tenant))
	number(k.ExpiresAt)
	number(k.RateLimit)
	number(k.RateWindow)
	org, terms := auth.Organization, auth.Owner.Terms(auth.Organization)
	hasTerms := terms != state.OwnerTerms{} || org.Overrides != ""
	number(flagIf(k.RateCapped, flagCapped) | flagIf(org.Seller, flagSeller) | flagIf(hasTerms, flagTerms) |
		flagIf(org.DisabledAt != 0 || auth.Owner != nil && auth.Owner.Disabled, flagOwnerDisabled))
	if hasTerms {
		text(terms.Plan)
		text(string(terms.Overrides))
		text(string(org.Overrides))
		text(string(terms.Billing))
	}
	return packedKey{packed(b), fields}
}

// unpack makes the key's entry in buf. It allocates nothing.
func (k packedKey) unpack(buf *Buffer, set *policy.Settings) *Entry {
	e, p := &buf.entry, &buf.principal
	*e = Entry{Principal: p, key: k}
	copy(e.Hash[:], k.text)
	rest := k.text[sha256.Size:]
	e.ValidTo = rest.end()
	key := policy.Key{ID: rest.text(), Organization: rest.text()}
	rest.text() // the dependencies
	key.Owner, key.Environment, key.Plan, e.Scopes = rest.text(), rest.text(), rest.text(), rest.text()
	key.Tenant = limiter.Tenant(rest.number())
	*p = Principal{Method: MethodAPIKey, KeyID: key.ID, OrganizationID: key.Organization, Owner: key.Owner, ExpiresAt: rest.number()}
	p.Environment = (&state.APIKey{Environment: key.Environment}).Env()
	key.First = state.KeyLimit{
		KeyID: key.ID, Environment: key.Environment, RateLimit: rest.number(), RateWindow: rest.number(),
	}
	flags := rest.number()
	key.First.RateCapped, key.Seller, e.ownerDisabled = flags&flagCapped != 0, flags&flagSeller != 0, flags&flagOwnerDisabled != 0
	if flags&flagTerms != 0 {
		key.Terms.Plan, key.Terms.Overrides, key.OrgOverrides = rest.text(), state.Overrides(rest.text()), state.Overrides(rest.text())
		key.Terms.Billing = calendar.Billing(rest.text())
	}
	if f := k.fields; f != nil && f.limits != nil {
		key.Shared, key.First, key.Narrower = true, f.limits[0], f.limits[1:]
	}
	e.Payer = set.KeyPayer(&key)
	p.SelfService = e.Payer.IsSelfService()

	if k.fields != nil && k.fields.scopes != nil {
		p.Scopes = k.fields.scopes
		return e
	}
	scopes := buf.scopes[:0]
	for scope := range strings.SplitSeq(e.Scopes, " ") {
		if scope != "" {
			scopes = append(scopes, scope)
		}
	}
	p.Scopes = slices.Clip(scopes)
	return e
}

// is reports whether the key has this hash.
func (k packedKey) is(hash *[32]byte) bool {
	var own [sha256.Size]byte
	copy(own[:], k.text)
	return sameHash(own[:], hash)
}

func sameHash(a []byte, b *[32]byte) bool { return subtle.ConstantTimeCompare(a, b[:]) == 1 }

func (k packedKey) copyTo(b *textBlocks) packedKey {
	k.text = packed(b.add(string(k.text)))
	return k
}

func (k packedKey) hashStart() uint64 { return k.text.word() }

func (k packedKey) validTo() int64 {
	rest := k.text[sha256.Size:]
	return rest.end()
}

// dependencies returns the ids of the key and its organization, and a word for each maker and the owner.
func (k packedKey) dependencies() (id, organization string, makers packed) {
	rest := k.text[sha256.Size:]
	rest.end()
	return rest.text(), rest.text(), packed(rest.text())
}

// bytes estimates the memory that the key refers to, with its share of what blocks waste.
func (k packedKey) bytes() int { return len(k.text) + len(k.text)/8 + k.fields.bytes() }

// packed is a part of packedKey.text. Its methods take a value off the beginning.
type packed string

func (p *packed) number() int64 {
	var n uint64
	for i, rest := 0, *p; ; i++ {
		n |= uint64(rest[i]&0x7f) << (7 * uint(i) % 64)
		if rest[i] < 0x80 {
			*p = rest[i+1:]
			return int64(n)
		}
	}
}

// end takes a time for which 0 means Never.
func (p *packed) end() int64 {
	if n := p.number(); n != 0 {
		return n
	}
	return Never
}

func (p *packed) text() string {
	n := p.number()
	text := (*p)[:n]
	*p = (*p)[n:]
	return string(text)
}

func (p *packed) word() uint64 {
	word := binary.LittleEndian.Uint64([]byte((*p)[:8]))
	*p = (*p)[8:]
	return word
}
