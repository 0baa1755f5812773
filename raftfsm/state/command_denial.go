package state

import "crypto/sha256"

// Denial refuses one token of another issuer, or all tokens of one of its subjects. Exactly one of Subject and TokenID is set.
type Denial struct {
	Issuer    string `cbor:"1,keyasint"`
	Subject   string `cbor:"2,keyasint"`
	TokenID   string `cbor:"3,keyasint"`
	CreatedAt int64  `cbor:"4,keyasint"`
	ExpiresAt int64  `cbor:"5,keyasint"` // 0: never
}

// Hash identifies what is denied. The names must not contain a zero byte.
func (d *Denial) Hash() [sha256.Size]byte {
	return sha256.Sum256([]byte(d.Issuer + "\x00" + d.Subject + "\x00" + d.TokenID))
}

// HoldsAt reports whether the denial is in force at a time in Unix milliseconds.
func (d *Denial) HoldsAt(at int64) bool { return d.ExpiresAt == 0 || at < d.ExpiresAt }

// DenyToken stores a Denial. If the same one exists already, the later expiry counts. With Lift it removes the denial, and is refused
// with CodeNotFound if there is none. Result.ExpiresAt is the expiry in force.
type DenyToken struct {
	Denial Denial `cbor:"1,keyasint"`
	Lift   bool   `cbor:"2,keyasint"`
	// PruneBefore also removes some denials that expired before this time.
	PruneBefore int64        `cbor:"3,keyasint"`
	Audit       []AuditEvent `cbor:"4,keyasint"`
}

// CommandType implements Command.
func (DenyToken) CommandType() uint16 { return TypeDenyToken }
