package credential

import "bytes"

// Imported keys have the formats of other programs, and are found by their hash like any key. In X-API-Key every text counts as
// a key. In Authorization the prefix tells a key from a token (Config.ImportedKeyPrefixes).

// importedKeyMin is the length, in bytes, from which on an unknown key makes the node catch up with the cluster.
const importedKeyMin = 16

// MeantAsKey reports whether a credential is meant as an API key rather than as a JWT, well-formed or not.
func (s *Store) MeantAsKey(b []byte) bool {
	return looksLikeKey(b, s.cfg.KeyPrefix) || s.importedForm(b)
}

// WellFormedKey reports whether a credential can be an API key, without a look-up.
func (s *Store) WellFormedKey(b []byte) bool {
	return validAPIKey(b) || s.importedForm(b) && len(b) >= importedKeyMin
}

func (s *Store) importedForm(b []byte) bool {
	for _, prefix := range s.importedPrefixes {
		if bytes.HasPrefix(b, prefix) {
			return true
		}
	}
	return false
}

// PossibleKey is WellFormedKey for a text that is known not to be a token.
func (s *Store) PossibleKey(b []byte) bool {
	return s.WellFormedKey(b) || !s.MeantAsKey(b) && len(b) >= importedKeyMin
}
