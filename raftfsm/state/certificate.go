package state

// Certificate is what the cluster has for one name from one certificate authority, and the progress of the next order. The record
// without a name is the cluster's account there, and has only a key, and RenewAt if that key is to be replaced.
// Times are Unix milliseconds.
type Certificate struct {
	Directory string `cbor:"1,keyasint"` // the URL of the authority's ACME directory
	Name      string `cbor:"2,keyasint"`
	// Version grows with each change. It is 0 for a record that is not stored.
	Version uint64 `cbor:"3,keyasint"`

	// These are empty until an order succeeds.
	SealedKey []byte `cbor:"4,keyasint"` // PEM, sealed for KeyPurpose
	Chain     []byte `cbor:"5,keyasint"` // PEM
	NotBefore int64  `cbor:"6,keyasint"`
	NotAfter  int64  `cbor:"7,keyasint"`
	Account   string `cbor:"8,keyasint"` // the URL of the account that has ordered it
	RenewAt   int64  `cbor:"9,keyasint"`

	// Attempts counts the orders that have begun since the last success. No order begins before RetryAt.
	Attempts int64 `cbor:"10,keyasint"`
	RetryAt  int64 `cbor:"11,keyasint"`
	// These describe the last failure since then.
	FailedAt int64  `cbor:"12,keyasint"`
	Failure  string `cbor:"13,keyasint"`
	Cure     string `cbor:"14,keyasint"`
}

// ID identifies the record.
func (c *Certificate) ID() string { return c.Directory + "\x00" + c.Name }

// KeyPurpose returns the purpose under which the key is sealed.
func (c *Certificate) KeyPurpose() string { return "certificate-key:" + c.ID() }

// PutCertificate stores or deletes a record. Refused with CodeConflict unless Certificate.Version is that of the stored record, and
// with CodeInvalid if the directory or the name is impossible.
type PutCertificate struct {
	Certificate Certificate `cbor:"1,keyasint"`
	Delete      bool        `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (PutCertificate) CommandType() uint16 { return TypePutCertificate }
