package state

import "slices"

// NameClaims lists the people whose imported lines had a username, but who did not get an account with it. It keeps an import from
// giving their keys to the account that has the name.
type NameClaims struct {
	// Addresses are the [HashDigest]s of their e-mail addresses. "" stands for all lines without a valid address.
	Addresses []string `cbor:"1,keyasint"`
}

// maxNameClaims is enough because only one account ever has a name. That account can settle its own claim and the one without an
// address, and the third remains.
const maxNameClaims = 3

// Contest reports whether one of the people may be another person than holder, who has the name.
func (c NameClaims) Contest(holder *User) bool {
	return slices.ContainsFunc(c.Addresses, func(address string) bool {
		return address == "" || address != HashDigest(holder.Email) && address != holder.FirstEmail
	})
}

// After returns the claims with one change.
func (c NameClaims) After(change NameClaim) NameClaims {
	addresses := slices.Clone(c.Addresses)
	switch {
	case change.Settled:
		addresses = slices.DeleteFunc(addresses, func(address string) bool { return address == "" || address == change.Address })
	case len(addresses) < maxNameClaims && !slices.Contains(addresses, change.Address):
		addresses = append(addresses, change.Address)
	}
	return NameClaims{Addresses: addresses}
}

// NameClaim is a change of [NameClaims].
type NameClaim struct {
	Username string `cbor:"1,keyasint"`
	Address  string `cbor:"2,keyasint"` // as in NameClaims.Addresses
	// Settled means that an import has now created the account with this name and address. Its line counts as the correction of a
	// line without an address.
	Settled bool `cbor:"3,keyasint"`
}

// ClaimNames applies its changes in their order. Applying it again changes nothing. Refused with CodeInvalid if a field has an
// impossible value.
type ClaimNames struct {
	Changes []NameClaim `cbor:"1,keyasint"` // 1 to 512
}

// CommandType implements Command.
func (ClaimNames) CommandType() uint16 { return TypeClaimNames }
