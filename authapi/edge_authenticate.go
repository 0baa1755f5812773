package authapi

import (
	"crypto/sha256"
	"errors"

	"sluice/authapi/histogram"
	"sluice/limiter"
)

// authenticate finds out who calls and whose limit the request spends from, and spends. cost is what the route takes.
//
// A credential that the cache or this node's state knows is never refused for its address, unless a configured policy by
// address counts its layer. One that fails spends from the address. One that is well-formed but unknown makes the node
// catch up once, unless its address is exhausted.
//
// If the route needs no credential, one that is not good counts as none: clients send what they have stored with every request.
func (c *call) authenticate(cost int64) error {
	cred, err := c.findCredential()
	if err != nil {
		if c.route == nil || c.route.auth != authNone || c.oauth.meant {
			return c.refuse(err)
		}
		cred = nil
	}
	if cred == nil {
		group := c.live.policies.failed
		if c.target == nil || c.open {
			group = c.live.policies.open
		}
		p, bucket := c.layerOfNobody()
		c.gather(p, bucket, group, nil, cost)
		return c.take(nil)
	}
	c.entry, c.principal = cred, cred.principal
	c.gather(cred.policy, cred.bucket, cred.group, cred, cost)
	if err := c.take(cred); err != nil {
		return err
	}
	if cred.principal.Method == MethodAPIKey {
		c.srv.noteKeyUse(cred.principal.KeyID, c.client.addr, c.now)
	}
	return nil
}

// findCredential returns the request's credential, nil if there is none. The error is a *Problem if the credential is not good, and otherwise says
// why this node cannot decide.
func (c *call) findCredential() (*credential, error) {
	s := c.srv
	raw, bad := c.sentCredential()
	switch {
	case bad != nil:
		return nil, bad
	case raw == nil:
		return nil, nil
	}
	hash := sha256.Sum256(raw)
	cred := s.remembered(&hash, c.live.seq, c.now)
	if cred != nil && c.meantAsKey(raw) != (cred.principal.Method == MethodAPIKey) {
		cred = nil // a token where a key belongs, or the other way round
	}
	looks := &s.requests.looks[c.stripe%histogram.Stripes]
	if cred == nil {
		looks.misses.Add(1)
		return c.resolve(raw, hash)
	}
	looks.hits.Add(1)
	if !s.cfg.Auth.ServeStale && !s.cluster.Fresh() {
		c.gather(cred.policy, cred.bucket, cred.group, cred, 1)
		c.peek()
		return nil, ErrUnavailable
	}
	return cred, nil
}

// refuse is the answer for a request whose credential findCredential did not accept.
func (c *call) refuse(err error) error {
	var bad *Problem
	if errors.As(err, &bad) {
		return c.reject(bad)
	}
	return err
}

// reject spends from the address for a credential that failed, and gives the answer: p, or the 429 or 503 of the address.
func (c *call) reject(p *Problem) error {
	c.gatherAddress(c.live.policies.failed, 1)
	if err := c.take(nil); err != nil {
		return err
	}
	return p
}

// peekAddress lets the response show the address's policies. refused says that one of them is used up.
func (c *call) peekAddress() (refused bool) {
	c.gatherAddress(c.live.policies.failed, 1)
	return c.peek()
}

// takeDocument spends from the address's limit for documents, which no other policy comes on top of.
func (c *call) takeDocument() error {
	p := c.live.policies.documents
	c.decision.reset()
	c.decision.add(p, c.addressBucket(p), 1)
	return c.take(nil)
}

// resolve looks a credential up in the state.
func (c *call) resolve(raw []byte, hash [32]byte) (*credential, error) {
	s := c.srv
	key := c.meantAsKey(raw)
	if key && damagedKey(raw) {
		return nil, c.unknownKey(raw)
	}
	stale := !s.cfg.Auth.ServeStale && !s.cluster.Fresh()
	cred, err := s.lookup(c.live, raw, hash, key, c.now)
	if key && errors.Is(err, errUnknownCredential) && !c.mayBeNew(raw) {
		return nil, c.unknownKey(raw)
	}
	if errors.Is(err, errUnknownCredential) && !stale {
		if c.peekAddress() {
			return nil, errRefused
		}
		if err := s.catchUp(); err != nil {
			return nil, err
		}
		cred, err = s.lookup(c.live, raw, hash, key, c.now)
	}
	var bad *Problem
	switch {
	case errors.As(err, &bad):
		return nil, bad
	case stale:
		c.peekAddress()
		return nil, ErrUnavailable
	case errors.Is(err, errUnknownCredential):
		if key {
			return nil, c.unknownKey(raw)
		}
		return nil, failed("the token is not valid").because(whyUnknown)
	case err != nil:
		c.peekAddress()
		return nil, err
	}
	if !s.cfg.Auth.NoCredentialCache && cred.bucket != (limiter.BucketID{}) { // else the limiter is not there yet, and its buckets have no names
		s.credentials.put(cred)
	}
	return cred, nil
}

// inKeyPlace reports whether the request's credential stands where only a key does: in X-API-Key, or as the secret of a key's id.
func (c *call) inKeyPlace() bool { return c.inKeyHeader || c.oauth.meant }

// meantAsKey reports whether the request's credential is meant as an API key, by where it stands or how it begins.
func (c *call) meantAsKey(raw []byte) bool { return c.inKeyPlace() || c.srv.meantAsKey(raw) }

// mayBeNew reports whether a key that this node does not know can be one that another node has just made or imported. Anything
// else is looked up here alone: made-up texts must not make the node ask the others.
func (c *call) mayBeNew(key []byte) bool {
	return c.srv.wellFormedKey(key) || c.inKeyPlace() && c.srv.possibleKey(key)
}

// unknownKey is the 401 for a key that no account has.
func (c *call) unknownKey(key []byte) *Problem {
	switch mayBeNew := c.mayBeNew(key); {
	case !mayBeNew && c.srv.meantAsKey(key):
		return failed("the API key is mistyped").because(whyMistyped)
	case !mayBeNew && c.inKeyHeader:
		return failed("X-API-Key does not hold an API key").because(whyMalformed)
	}
	return failed("the API key is not valid").because(whyUnknown)
}
