package prepaid

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"

	"sluice/authapi/account/organization"
	"sluice/authapi/edge"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// Hold is the answer to a call about a hold.
type Hold struct {
	ID        string `json:"id"`
	Status    string `json:"status"` // "open" or "settled"
	ExpiresAt string `json:"expires_at"`
	Cost      *int64 `json:"cost"` // nil while the hold is open
}

func openHold(id quota.HoldID, expiresAt int64) Hold {
	return Hold{ID: quota.FormatHoldID(id), Status: "open", ExpiresAt: web.FormatTime(expiresAt)}
}

const defaultTTL = 300_000 // milliseconds

// ttl reads an optional ttl_seconds, and returns milliseconds.
func (m *mistakes) ttl(raw json.RawMessage) int64 {
	if !given(raw) {
		return defaultTTL
	}
	return 1000 * m.number("ttl_seconds", raw, 1, quota.MaxTTL/1000)
}

func (s *Service) handleHold(c *edge.Call) error {
	b, err := s.allow(c, organization.OpSpendBalances)
	if err != nil {
		return err
	}
	body, err := c.Body()
	if err != nil {
		return err
	}
	return s.Idempotency.DoHold(c, s.Cluster, body, idempotency.Hold{
		Open: func(claim *state.Idempotency) error { return s.answerHold(c, b, claim) },
		Show: func(id quota.HoldID, expiresAt int64) error { return answer(c, openHold(id, expiresAt), true, nil) },
	})
}

// answerHold opens the hold that a request describes. claim may be nil.
func (s *Service) answerHold(c *edge.Call, b *quota.Balance, claim *state.Idempotency) error {
	var in struct {
		Amount   json.RawMessage `json:"amount"`
		TTL      json.RawMessage `json:"ttl_seconds"`
		OnExpiry *string         `json:"on_expiry"`
	}
	if err := c.Decode(&in); err != nil {
		return err
	}
	var m mistakes
	amount := m.number("amount", in.Amount, 1, policy.MaxCost)
	ttl := m.ttl(in.TTL)
	var expiryCost int64
	switch {
	case in.OnExpiry == nil || *in.OnExpiry == "release":
	case *in.OnExpiry == "charge":
		expiryCost = amount
	default:
		m.add("on_expiry", `must be "release" or "charge"`)
	}
	if err := m.err(); err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	h, err := s.hold(ctx, b.Name, amount, ttl, expiryCost, claim)
	return answer(c, h, true, err)
}

// hold reserves an amount of a balance for ttl milliseconds. If nobody settles the hold in that time, it costs expiryCost.
func (s *Service) hold(ctx context.Context, name quota.BalanceName, amount, ttl, expiryCost int64, claim *state.Idempotency) (Hold, error) {
	l := policy.LimiterOf(s.Limits)
	if l == nil {
		return Hold{}, state.ErrUnavailable
	}
	of, err := policy.ReadTenant(s.Limits, s.State, name.Organization)
	if err != nil {
		return Hold{}, err
	}
	var random [16]byte
	rand.Read(random[:])
	change := quota.HoldChange{ID: quota.NewHoldID(name.Organization, random), Organization: name.Organization, TTL: ttl}
	replica.NameHold(claim, change.ID)
	var result state.Result
	var failure error
	open := func(h *quota.Hold) (bool, error) {
		h.ExpiryCost = expiryCost
		change.Open = h
		result, failure = s.Cluster.OpenHold(ctx, change, claim)
		return result.Outcome != string(quota.Short), failure
	}
	charges := []limiter.Charge{policy.BalanceCharge(name, of.Customer, amount)}
	verdicts := make([]limiter.Verdict, 1)
	outcome, err := l.QuotaLog().TakeHold(charges, verdicts, open)
	switch {
	case err != nil:
		return Hold{}, cmp.Or(problemOf(failure), state.ErrOverloaded)
	case outcome != limiter.Admitted:
		return Hold{}, policy.ShortfallProblem(s.Settings.Live().PolicyName(name.Policy), amount, &verdicts[0])
	}
	return openHold(change.ID, result.ExpiresAt), nil
}

// proposeHold renews or settles h. cmd is complete, except for its Change.
func (s *Service) proposeHold(ctx context.Context, cmd state.ChangeHold, change quota.HoldChange, h *quota.Hold) (result state.Result, err error) {
	err = s.withDates(ctx, func(p quota.Proposer) (err error) {
		if err := p.DateHold(&change, h); err != nil {
			return err
		}
		cmd.Change = quota.Encode(change)
		result, err = s.Cluster.Propose(ctx, cmd)
		if result.Outcome == string(quota.Short) {
			return errOutdated
		}
		return err
	})
	return result, problemOf(err)
}

func (s *Service) handleSettle(c *edge.Call) error {
	var in struct {
		Cost json.RawMessage `json:"cost"`
	}
	if err := c.Decode(&in); err != nil {
		return err
	}
	var m mistakes
	cost := m.number("cost", in.Cost, 0, policy.MaxCost)
	if err := m.err(); err != nil {
		return err
	}
	return s.changeHold(c, quota.HoldChange{Cost: cost})
}

func (s *Service) handleRenew(c *edge.Call) error {
	var in struct {
		TTL json.RawMessage `json:"ttl_seconds"`
	}
	if err := c.DecodeOptional(&in); err != nil {
		return err
	}
	var m mistakes
	ttl := m.ttl(in.TTL)
	if err := m.err(); err != nil {
		return err
	}
	return s.changeHold(c, quota.HoldChange{TTL: ttl})
}

// changeHold renews or settles the hold in the path. Both are safe to repeat without an Idempotency-Key.
func (s *Service) changeHold(c *edge.Call, change quota.HoldChange) error {
	id, h, err := s.findHold(c.Param(0))
	if err != nil {
		return err
	}
	if err := s.maySettle(c, h); err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	change.ID = id
	change.Organization = h.Organization
	if change.TTL > 0 {
		result, err := s.proposeHold(ctx, state.ChangeHold{}, change, h)
		return answer(c, openHold(id, result.ExpiresAt), false, err)
	}
	shown, err := s.settle(ctx, c, change, h)
	return answer(c, shown, false, err)
}

// settle charges the cost of a hold, and counts the cost as usage.
func (s *Service) settle(ctx context.Context, c *edge.Call, change quota.HoldChange, h *quota.Hold) (Hold, error) {
	var cmd state.ChangeHold
	// One command carries both, so that a crash cannot leave a charge that no report shows.
	cmd.Usage = s.Meter.SettledRows(h.Note, change.Cost, s.Clock())
	cmd.MaxRows = uint64(s.MaxUsageRows)
	result, err := s.proposeHold(ctx, cmd, change, h)
	if err != nil {
		return Hold{}, err
	}
	if result.Outcome == string(quota.Done) { // a repeated settlement must not count twice
		if cmd.Usage == nil {
			s.Meter.RecordSettled(h.Note, change.Cost, s.Clock())
		}
		if held, ok := meter.ReadHeld(h.Note); ok {
			c.RecordSettlement(&held, change.Cost)
		}
	}
	if l := policy.LimiterOf(s.Limits); l != nil {
		l.QuotaLog().HoldEnded(change.ID, change.Cost)
	}
	shown := openHold(change.ID, result.ExpiresAt)
	shown.Status = "settled"
	shown.Cost = &change.Cost
	return shown, nil
}

func (s *Service) findHold(text string) (quota.HoldID, *quota.Hold, error) {
	id, ok := quota.ParseHoldID(text)
	if !ok {
		return id, nil, web.NotFound()
	}
	h, err := replica.Found(s.Cluster, func() (*quota.Hold, error) {
		h, err := quota.Read[quota.Hold](s.State, quota.HoldKey(id))
		if err != nil || h.Organization == "" {
			return nil, err
		}
		return h, nil
	})
	if h == nil && err == nil {
		err = web.NotFound()
	}
	return id, h, err
}
