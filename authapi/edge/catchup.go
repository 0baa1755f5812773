package edge

import (
	"errors"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/replica/waiting"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// lookUpAgain catches up with the leader and repeats a look-up that has ended with credential.ErrUnknown. Another node may just have
// made the credential. If the address has used up its limit for failures, exhausted is true, and the limit for unknown credentials
// applies: the error may then be policy.ErrRefused. service is the caller who names the address, or nil.
func (c *Call) lookUpAgain(exhausted bool, service *policy.Payer, lookUp func() (*credential.Entry, error)) (*credential.Entry, error) {
	if exhausted {
		c.decide().GatherUnknown(service)
		if c.decision.Peek() { // nothing is spent yet, so any number of requests with a new key can arrive at once
			return nil, policy.ErrRefused
		}
	}
	if err := c.catchUp(); err != nil {
		return nil, err
	}
	cred, err := lookUp()
	if exhausted && errors.Is(err, credential.ErrUnknown) {
		_ = c.take() // the credential is refused in any case
	}
	return cred, err
}

// catchUp waits until this node has all changes that were acknowledged before the request came.
func (c *Call) catchUp() error {
	if c.wait.CaughtUp() {
		return nil
	}
	err := c.edge.cfg.Cluster.CatchUpFor(c.Settings.AddressKey(c.Client.Addr, new([16]byte)))
	if errors.Is(err, state.ErrUnavailable) {
		return waiting.ErrLeader
	}
	return err
}

// LookUpAgain is for a check whose credential is unknown. It catches up with the leader and returns the result of lookUp. If the
// limits for failures have no room for that, the credential stays unknown. It changes nothing in c.
func (c *Call) LookUpAgain(q *Check, lookUp func() (*credential.Entry, error)) (*credential.Entry, error) {
	if c.Credential == nil { // an operator asks
		if err := c.edge.cfg.Cluster.CatchUp(); err != nil {
			return nil, err
		}
		return lookUp()
	}
	other := q.described(c)
	defer other.release()
	q.gatherFailure(other, c.Credential)
	exhausted := other.decision.Peek()
	_, _, ofService := other.decision.At(0)
	if ofService == limiter.Refused || q.blocked(other) {
		return nil, credential.ErrUnknown
	}
	cred, err := other.lookUpAgain(exhausted, &c.Credential.Payer, lookUp)
	q.notSought = errors.Is(err, policy.ErrRefused)
	if q.notSought {
		return nil, credential.ErrUnknown
	}
	return cred, err
}
