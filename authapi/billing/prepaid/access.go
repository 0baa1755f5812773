package prepaid

import (
	"cmp"
	"net/http"

	"sluice/authapi/account/organization"
	"sluice/authapi/edge"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/web"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// scopeVerify is the scope of keys/verify.
const scopeVerify = "tokens:introspect"

// allow returns the balance in the path, if the caller may do op with it.
func (s *Service) allow(c *edge.Call, op organization.Operation) (*quota.Balance, error) {
	b, err := s.Find(c.Param(0))
	if err != nil {
		return nil, err
	}
	access, err := s.Organizations.Allow(c, op, b.Name.Organization)
	if err == nil && op != organization.OpReadBalances {
		err = s.mayChange(c, access.Organization(), b.Name)
	}
	return b, err
}

// mayChange refuses the balances that an organization or a key has bought, rather than sold.
func (s *Service) mayChange(c *edge.Call, org *state.Organization, name quota.BalanceName) error {
	switch {
	case name.By == quota.ByCheck:
		return nil
	case name.By == quota.ByOrganization:
		return forbidden("only an operator can change an organization's own balance")
	case !org.Seller:
		return web.NewProblem(http.StatusForbidden, state.CodeNotASeller,
			"only a seller can change the balances of its keys and owners; an operator makes the organization one with `sluice org set-seller`")
	case name.By == quota.ByKey:
		return s.refuseOwn(c, name.Subject)
	}
	return nil
}

// refuseOwn returns a 403 if the caller is the key that pays, or descends from it. Otherwise a key could grant itself units or
// settle its hold at no cost, directly or through a key that it has made.
func (s *Service) refuseOwn(c *edge.Call, payer string) error {
	for id, steps := c.Principal.KeyID, 0; id != "" && steps <= state.MaxKeyChain; steps++ {
		key, err := s.State.Key(id)
		if key == nil { // the chain begins with a user or an operator
			return err
		}
		if key.ID == payer {
			return forbidden("a key cannot change its own balance or settle its own hold, nor those of a key that it descends from")
		}
		id = key.CreatedBy
	}
	return nil
}

// refuseLive returns a 403 if the caller is a test key, and the hold is on a live balance.
func (s *Service) refuseLive(c *edge.Call, h *quota.Hold) error {
	if !c.Principal.IsTest() {
		return nil
	}
	for _, part := range h.Parts {
		r, err := s.record(part.Item.Quota)
		if err != nil {
			return err
		}
		if r != nil && c.Settings.IsLive(r.Balance.Name) {
			return forbidden("a test key cannot settle or renew a hold on a live balance; use a live key")
		}
	}
	return nil
}

// maySettle checks that the caller may settle or renew a hold. For a hold of keys/verify, the scope of that call is enough.
func (s *Service) maySettle(c *edge.Call, h *quota.Hold) error {
	held, verified := meter.ReadHeld(h.Note)
	p := c.Principal
	organizationsKey := p.KeyID != "" && p.OrganizationID == h.Organization && p.Owner == "" // not a customer's
	seesEnvironment := !p.IsTest() || held.Environment == state.EnvTest
	if verified && organizationsKey && seesEnvironment && state.ScopeAllows(p.Scopes, scopeVerify) {
		return cmp.Or(s.refuseOwn(c, held.Subject), s.refuseLive(c, h))
	}
	if _, err := s.Organizations.Allow(c, organization.OpSpendBalances, h.Organization); err != nil {
		return err
	}
	if verified {
		return s.refuseOwn(c, held.Subject)
	}
	if len(h.Parts) == 0 { // it has ended
		return nil
	}
	// Any other hold was opened on one balance, which names the payer.
	r, err := s.record(h.Parts[0].Item.Quota)
	if r == nil || r.Balance.Name.By != quota.ByKey {
		return err
	}
	return s.refuseOwn(c, r.Balance.Name.Subject)
}
