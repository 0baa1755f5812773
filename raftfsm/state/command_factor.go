package state

import "encoding/base64"

// SetSecondFactor gives a user a second factor, or removes it if SealedSeed is empty. All sessions but SessionID end.
// Refused with CodeNotFound (no active user), CodeSessionEnded, or CodeConflict (User.FactorAt is not OldFactorAt).
type SetSecondFactor struct {
	UserID         string       `cbor:"1,keyasint"`
	SessionID      string       `cbor:"2,keyasint"` // that makes the change; "" for an operator
	OldFactorAt    int64        `cbor:"3,keyasint"`
	SealedSeed     []byte       `cbor:"4,keyasint"`
	Step           int64        `cbor:"5,keyasint"` // of the code that has confirmed the seed
	RecoveryHashes string       `cbor:"6,keyasint"` // as in User
	At             int64        `cbor:"7,keyasint"`
	Audit          []AuditEvent `cbor:"8,keyasint"`
}

// CommandType implements Command.
func (SetSecondFactor) CommandType() uint16 { return TypeSetSecondFactor }

// UseCode spends a recovery code, or the TOTP code of a step and all earlier ones. Refused with CodeAlreadyUsed, or with
// CodeNotFound if no active user has this second factor.
type UseCode struct {
	UserID       string       `cbor:"1,keyasint"`
	FactorAt     int64        `cbor:"2,keyasint"`
	Step         int64        `cbor:"3,keyasint"`
	RecoveryHash string       `cbor:"4,keyasint"` // "" for a TOTP code
	Audit        []AuditEvent `cbor:"5,keyasint"`
	// Wrong means that the code was wrong. The command then spends nothing, and raises User.WrongCodes.
	Wrong bool `cbor:"90,keyasint,omitempty" level:"7"`
}

// CommandType implements Command.
func (UseCode) CommandType() uint16 { return TypeUseCode }

// SeedPurpose returns the purpose under which a user's TOTP seed is sealed.
func SeedPurpose(userID string) string { return "totp-seed:" + userID }

// SealedSeed returns the encrypted seed of the user's second factor.
func (u *User) SealedSeed() []byte {
	sealed, _ := base64.StdEncoding.DecodeString(u.SealedTOTP) // no key opens a damaged value
	return sealed
}

// SetSealedSeed sets what SealedSeed returns.
func (u *User) SetSealedSeed(sealed []byte) { u.SealedTOTP = base64.StdEncoding.EncodeToString(sealed) }
