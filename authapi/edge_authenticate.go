package authapi

import (
	"crypto/sha256"
	"errors"
	"net/netip"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/histogram"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

// useRecorder is told of every admitted request with an API key.
type useRecorder interface {
	// Note runs on the request's goroutine. It must not block, and must not allocate for a key that it knows.
	Note(key string, from netip.Addr, now time.Time)
}

// authenticator finds out who sends a request, and makes that caller pay for it.
type authenticator struct {
	credentials *credential.Store
	cluster     *cluster.Client
	browsers    *browsers
	uses        useRecorder
	requests    *requestStats
	serveStale  bool
}

// authenticate finds out who calls and whose limit the request spends from, and spends. cost is what the route takes.
//
// A credential that the cache or this node's state knows is never refused for its address, unless a configured policy by
// address counts its layer. One that fails spends from the address. One that is well-formed but unknown makes the node
// catch up once, unless its address is exhausted.
//
// If the route needs no credential, one that is not good counts as none: clients send what they have stored with every request.
func (s *authenticator) authenticate(c *call, cost int64) error {
	cred, err := s.findCredential(c)
	if err != nil {
		if c.route == nil || c.route.auth != authNone || c.oauth.meant {
			return c.refuse(err)
		}
		cred = nil
	}
	if cred == nil {
		s.gatherAnonymous(c, c.target == nil || c.open, cost)
		return c.take()
	}
	c.entry, c.principal = cred, cred.Principal
	c.decide().GatherPayer(&cred.Payer, cost)
	if err := c.take(); err != nil {
		return err
	}
	if cred.Principal.Method == MethodAPIKey {
		s.uses.Note(cred.Principal.KeyID, c.client.Addr, c.now)
	}
	return nil
}

// findCredential returns the request's credential, nil if there is none. The error is a *Problem if the credential is not good, and otherwise says
// why this node cannot decide.
func (s *authenticator) findCredential(c *call) (*credential.Entry, error) {
	raw, bad := s.sentCredential(c)
	switch {
	case bad != nil:
		return nil, bad
	case raw == nil:
		return nil, nil
	}
	hash := sha256.Sum256(raw)
	cred := s.credentials.Remembered(&hash, c.live.Seq(), c.now)
	if cred != nil && s.meantAsKey(c, raw) != (cred.Principal.Method == MethodAPIKey) {
		cred = nil // a token where a key belongs, or the other way round
	}
	looks := &s.requests.looks[c.stripe%histogram.Stripes]
	if cred == nil {
		looks.misses.Add(1)
		return s.resolve(c, raw, hash)
	}
	looks.hits.Add(1)
	if !s.serveStale && !s.cluster.Fresh() {
		c.decide().GatherPayer(&cred.Payer, 1)
		c.decision.Peek()
		return nil, state.ErrUnavailable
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
	c.decide().GatherAddress(false, 1)
	if err := c.take(); err != nil {
		return err
	}
	return p
}

// peekAddress lets the response show the address's policies. refused says that one of them is used up.
func (c *call) peekAddress() (refused bool) {
	c.decide().GatherAddress(false, 1)
	return c.decision.Peek()
}

// takeDocument spends from the address's limit for documents, which no other policy comes on top of.
func (c *call) takeDocument() error {
	c.decide().GatherDocument()
	return c.take()
}

// resolve looks a credential up in the state.
func (s *authenticator) resolve(c *call, raw []byte, hash [32]byte) (*credential.Entry, error) {
	key := s.meantAsKey(c, raw)
	if key && credential.DamagedKey(raw) {
		return nil, s.unknownKey(c, raw)
	}
	stale := !s.serveStale && !s.cluster.Fresh()
	cred, err := s.credentials.Lookup(c.live, raw, hash, key, c.now)
	if key && errors.Is(err, credential.ErrUnknown) && !s.mayBeNew(c, raw) {
		return nil, s.unknownKey(c, raw)
	}
	if errors.Is(err, credential.ErrUnknown) && !stale {
		if c.peekAddress() {
			return nil, policy.ErrRefused
		}
		if err := s.cluster.CatchUp(); err != nil {
			return nil, err
		}
		cred, err = s.credentials.Lookup(c.live, raw, hash, key, c.now)
	}
	var bad *Problem
	switch {
	case errors.As(err, &bad):
		return nil, bad
	case stale:
		c.peekAddress()
		return nil, state.ErrUnavailable
	case errors.Is(err, credential.ErrUnknown):
		if key {
			return nil, s.unknownKey(c, raw)
		}
		return nil, credential.Invalid("the token is not valid").Because(cluster.WhyUnknown)
	case err != nil:
		c.peekAddress()
		return nil, err
	}
	s.credentials.Remember(cred)
	return cred, nil
}

// inKeyPlace reports whether the request's credential stands where only a key does: in X-API-Key, or as the secret of a key's id.
func (c *call) inKeyPlace() bool { return c.inKeyHeader || c.oauth.meant }

// meantAsKey reports whether the request's credential is meant as an API key, by where it stands or how it begins.
func (s *authenticator) meantAsKey(c *call, raw []byte) bool {
	return c.inKeyPlace() || s.credentials.MeantAsKey(raw)
}

// mayBeNew reports whether a key that this node does not know can be one that another node has just made or imported. Anything
// else is looked up here alone: made-up texts must not make the node ask the others.
func (s *authenticator) mayBeNew(c *call, key []byte) bool {
	return s.credentials.WellFormedKey(key) || c.inKeyPlace() && s.credentials.PossibleKey(key)
}

// unknownKey is the 401 for a key that no account has.
func (s *authenticator) unknownKey(c *call, key []byte) *Problem {
	switch mayBeNew := s.mayBeNew(c, key); {
	case !mayBeNew && s.credentials.MeantAsKey(key):
		return credential.Invalid("the API key is mistyped").Because(cluster.WhyMistyped)
	case !mayBeNew && c.inKeyHeader:
		return credential.Invalid("X-API-Key does not hold an API key").Because(cluster.WhyMalformed)
	}
	return credential.Invalid("the API key is not valid").Because(cluster.WhyUnknown)
}

// decide begins the request's decision about limits, and drops an earlier one.
func (c *call) decide() *policy.Decision {
	c.decision.Begin(c.edge.limits, c.live, c.target, c.client.Addr)
	return c.decision
}

// take spends what the decision has gathered.
func (c *call) take() error { return c.decision.Take(c.edge, c.edge.shadows) }

// refund gives back what the request has spent from its limits.
func (c *call) refund() { c.decision.Refund() }
