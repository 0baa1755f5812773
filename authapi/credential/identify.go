package credential

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"sluice/authapi/issuer"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Kind says what a credential is. It does not say that the credential is valid.
type Kind uint8

// The kinds of credentials.
const (
	KindUnknown Kind = iota // not a token, and not a key that this node knows
	KindKey                 // the current or previous secret of an API key, which may have ended
	KindAccess              // a JWT that does not name another issuer
	KindRefresh             // a refresh token of this cluster
	KindForeign             // a token that another issuer is responsible for
)

// Identity is the result of [Store.Identify].
type Identity struct {
	Kind    Kind
	Key     *state.KeyAuth // of KindKey
	Refresh RefreshToken   // of KindRefresh
	Foreign *issuer.Token  // of KindForeign, if Failure is nil
	// Failure of KindForeign is the error of issuer.Registry.Verify. Failure of KindUnknown is ErrUnknown if the node should
	// catch up and try again, and otherwise a *web.Problem.
	Failure error
}

// Identify says what a credential is. Every call that takes a key or a token asks it, so that all of them agree. hash is the
// SHA-256 of raw. It uses only what this node knows, and never waits. The error is the state's.
//
// An imported key can have any form, even that of a token or of a mistyped key. So the state is asked first, and the form
// counts only for a text that is no key's secret. The index of hashes is in memory, so a made-up key does not cost a read from disk.
func (s *Store) Identify(raw []byte, hash [32]byte, now time.Time) (Identity, error) {
	if key, err := s.state.KeyAuth(hash); err != nil {
		return Identity{}, err
	} else if key != nil {
		return Identity{Kind: KindKey, Key: key}, nil
	}
	switch {
	case s.hasKeyPrefix(raw):
		return Identity{Failure: s.unknownKey(raw)}, nil
	case bytes.HasPrefix(raw, []byte(RefreshPrefix)): // it is never sent to another issuer
		if secrets, err := s.Secrets(); err == nil {
			if token, ok := secrets.Parse(string(raw)); ok {
				return Identity{Kind: KindRefresh, Refresh: token}, nil
			}
		}
	case s.ownToken(raw):
		return Identity{Kind: KindAccess}, nil
	default:
		if token, err := s.issuers.Verify(raw, hash, now); !errors.Is(err, issuer.ErrNotForeign) {
			return Identity{Kind: KindForeign, Foreign: token, Failure: err}, nil
		}
		if bytes.HasPrefix(raw, []byte("eyJ")) && bytes.IndexByte(raw, '.') >= 0 {
			return Identity{Kind: KindAccess}, nil
		}
	}
	if len(raw) < ImportedKeyMin {
		return Identity{Failure: invalidToken()}, nil
	}
	return Identity{Failure: ErrUnknown}, nil
}

// MeantAsKey reports whether a text is an API key or begins like one, so that it cannot be meant for another server.
func (s *Store) MeantAsKey(raw []byte) bool {
	if s.hasKeyPrefix(raw) {
		return true
	}
	key, err := s.state.KeyAuth(sha256.Sum256(raw))
	return err == nil && key != nil
}

// MeantForSluice reports whether a text begins like a key or a token of this cluster. It runs for admitted requests, so it does not
// read the store, and misses an imported key that has no prefix.
func (s *Store) MeantForSluice(raw []byte) bool {
	return s.hasKeyPrefix(raw) || s.ownToken(raw) || bytes.HasPrefix(raw, []byte(RefreshPrefix))
}

// ownToken reports whether a text begins like an access token of this cluster. Such a text is never sent to another issuer.
func (s *Store) ownToken(raw []byte) bool {
	header, _, _ := bytes.Cut(raw, []byte("."))
	ring, err := s.tokens.current()
	return err == nil && ring.byHeader[string(header)] != nil
}

func (s *Store) hasKeyPrefix(raw []byte) bool {
	return looksLikeKey(raw, s.cfg.Auth.KeyPrefix) || s.hasImportedPrefix(raw)
}

func (s *Store) hasImportedPrefix(raw []byte) bool {
	for _, prefix := range s.importedPrefixes {
		if bytes.HasPrefix(raw, prefix) {
			return true
		}
	}
	return false
}

// ImportedKeyMin is the length, in bytes, from which an unknown text makes the node catch up with the cluster.
const ImportedKeyMin = 16

var errUnknownAPIKey = fmt.Errorf("%w: an API key", ErrUnknown)

// unknownKey returns the error for a text that is meant as a key, if this node does not know it. A short or mistyped text is
// refused at once. It may be an imported key all the same, but an import waits until the connected nodes have its keys.
func (s *Store) unknownKey(raw []byte) error {
	switch {
	case validAPIKey(raw):
		return errUnknownAPIKey
	case looksLikeKey(raw, s.cfg.Auth.KeyPrefix) && !s.hasImportedPrefix(raw):
		return Invalid("the API key is mistyped").Because(replica.WhyMistyped)
	case len(raw) < ImportedKeyMin:
		return Invalid("the API key is not valid").Because(replica.WhyMalformed)
	}
	return errUnknownAPIKey
}

// StillUnknown returns the 401 for an ErrUnknown that remains after the node has caught up.
func StillUnknown(err error) *web.Problem {
	if errors.Is(err, errUnknownAPIKey) {
		return Invalid("the API key is not valid").Because(replica.WhyUnknown)
	}
	return Invalid("the token is not valid").Because(replica.WhyUnknown)
}

func invalidToken() *web.Problem {
	return Invalid("the token is not valid").Because(replica.WhyInvalid)
}
