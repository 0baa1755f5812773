package credential

import (
	"time"

	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

// Sizes for the cache's accounts, in bytes.
const (
	usualKeyBytes = 150
	// tokenBytes is a token's Entry and Principal with their ids.
	tokenBytes = 768
	// foreignBytes is the issuer.Token that an Entry keeps alive, without its scopes, headers and kept claims.
	foreignBytes = 1024
)

// Remembered returns the entry of a cached credential under the request's settings, or nil. The entry of an API key is made in buf.
// So it is valid until buf is used again, but its strings may be kept.
func (s *Store) Remembered(buf *Buffer, hash *[32]byte, set *policy.Settings, now time.Time) *Entry {
	start, epoch := hashStart(hash[:]), s.state.Epoch()
	if key, ok := s.keys.get(start, epoch, s.keyChanged); ok && key.is(hash) {
		if e := key.unpack(buf, set); now.UnixMilli() < e.ValidTo {
			e.Epoch = epoch
			return e
		}
		return nil
	}
	e, ok := s.tokenEntries.get(start, epoch, s.tokenChanged)
	if !ok || !sameHash(e.Hash[:], hash) || e.live != set.Seq() || now.UnixMilli() >= e.ValidTo ||
		e.Principal.Foreign != nil && e.Principal.Foreign.Withdrawn() {
		return nil
	}
	return e
}

// Remember puts the result of a look-up into the cache, unless the cache is off.
func (s *Store) Remember(e *Entry, now time.Time) {
	switch {
	case s.cfg.Auth.NoCredentialCache:
	case e.Payer.OrganizationTenant().Customer == 0: // it was looked up before the limiter had started
	case e.IsKey():
		s.keys.put(e.key, e.key.bytes(), e.Epoch, now.UnixMilli())
	default:
		s.tokenEntries.put(e, e.bytes(), e.Epoch, now.UnixMilli())
	}
}

// CacheSize returns how full the cache is.
func (s *Store) CacheSize() (size CacheSize) {
	s.keys.addTo(&size, usualKeyBytes)
	s.tokenEntries.addTo(&size, tokenBytes)
	return size
}

// keyChanged reports whether the key, its organization, its owner or one of its makers may have changed after an epoch.
func (s *Store) keyChanged(key packedKey, since uint64) bool {
	id, organization, makers := key.dependencies()
	changed := s.state.Changed(state.OnRecord(id), since) || s.state.Changed(state.OnRecord(organization), since)
	for makers != "" && !changed {
		changed = s.state.Changed(state.Dependency(makers.word()), since)
	}
	return changed
}

// tokenChanged reports whether something that a token's entry was made from may have changed after an epoch.
func (s *Store) tokenChanged(e *Entry, since uint64) bool {
	changed := func(d state.Dependency) bool { return s.state.Changed(d, since) }
	switch p := e.Principal; {
	case p.Foreign != nil:
		return changed(state.OnDenial(p.Foreign.Subject)) || changed(state.OnDenial(p.Foreign.ID)) || s.ownerChanged(p.Foreign, since)
	case p.Method == MethodAPIKey:
		return changed(state.OnSigningKeys) || s.keyChanged(e.key, since)
	default:
		return changed(state.OnSigningKeys) || changed(state.OnRecord(p.SessionID)) || changed(state.OnRecord(p.UserID)) ||
			changed(state.OnAccount(p.UserID))
	}
}

func (e *Entry) copyTo(*textBlocks) *Entry { return e }

func (e *Entry) hashStart() uint64 { return hashStart(e.Hash[:]) }

func (e *Entry) validTo() int64 { return e.ValidTo }

// bytes estimates the memory that a token's entry keeps alive.
func (e *Entry) bytes() int {
	n := tokenBytes + e.key.bytes() + 2*len(e.Scopes) + 16*len(e.Principal.Scopes)
	if e.Principal.Foreign != nil {
		n += foreignBytes + e.Principal.Foreign.KeptBytes()
		for _, h := range e.Principal.Foreign.Headers() {
			n += len(h.Value)
		}
	}
	return n
}
