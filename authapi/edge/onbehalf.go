package edge

import (
	"cmp"
	"errors"
	"net/netip"
	"strings"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/web"
)

// Check describes a request that a service has received from its own client.
type Check struct {
	Settings   *policy.Set       // that the credential was looked up with
	Credential *credential.Entry // nil if the look-up failed
	Failure    error             // why it failed
	Client     netip.Addr        // zero if it is not known
	Scopes     string            // separated by spaces; all are required. The text is valid only during the call
	Cost       int64
	DryRun     bool
	Trusted    bool // the service speaks for all organizations
}

// Detached returns a call without a request. It serves only for dry runs of OnBehalf.
func (e *Edge) Detached() *Call {
	return &Call{edge: e, Settings: e.Live(), Now: e.clock(), Principal: credential.Anonymous}
}

// OnBehalf takes a request that c describes through the steps of the forward-auth check: network, limit, scopes. It returns the error that
// the request would get. After policy.ErrMoved, look the credential up again.
func OnBehalf(c *Call, q *Check) (policy.Standing, error) {
	other := c.edge.acquireCall(c.HTTP)
	defer other.release()
	other.Settings, other.route, other.idBuf, other.idLen = q.Settings, c.route, c.idBuf, c.idLen
	other.Client.Addr = cmp.Or(c.edge.gate.Untranslated(q.Client), c.Client.Addr)
	other.claimedAddr = q.Client.IsValid() && !q.Trusted
	err := q.run(other)
	if !q.DryRun {
		other.countCheck(err)
	}
	if p, refused := errors.AsType[*web.Problem](err); refused && !q.DryRun {
		other.noteRefusal(p)
		c.edge.remember(other, p)
	} else if errors.Is(err, policy.ErrRefused) && !q.DryRun {
		c.edge.remember(other, limitUsedUp)
	}
	return other.decision.Standing(other.Now.Unix()), err
}

func (q *Check) run(c *Call) (err error) {
	cred := q.Credential
	if cred == nil {
		return q.Failure
	}
	if outside := cred.CheckNetwork(c.edge.gate.Untranslated(q.Client)); outside != nil {
		return outside
	}
	if q.DryRun {
		c.Credential, c.Principal = cred, cred.Principal
		c.decide().GatherPayer(&cred.Payer, q.Cost)
		err = c.decision.DryRun()
	} else {
		err = c.edge.auth.admit(c, cred, q.Cost)
	}
	for scope := range strings.FieldsSeq(q.Scopes) {
		if err == nil && !c.has(scope) {
			return web.MissingScope(strings.Clone(scope))
		}
	}
	return err
}
