package issuers

import "sluice/authapi/issuer"

// KeySet is an issuer's public keys as JSON or PEM. It is checked while it is read, so that a private key never gets into an [Entry].
type KeySet string

// CheckText implements tomlfile.Document.
func (KeySet) CheckText(text string) error { return issuer.CheckKeySet(text) }
