package ratelimit

import (
	"net/http"
	"strconv"

	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// This file gives units back to a rate. Neither call writes to the log; see [limiter.Limiter.GiveBack].

const scopeReset = "limits:reset"

var errGiveBackTooEarly = web.NewProblem(http.StatusConflict, state.CodeConflict,
	"units cannot be given back until all nodes are upgraded and the cluster's level is 16; `sluice cluster status` shows it")

func (s *Service) handleRefund(c *edge.Call) error { return s.giveBack(c, false) }

func (s *Service) handleReset(c *edge.Call) error { return s.giveBack(c, true) }

// giveBack returns the cost of a check to its counter, or all that the counter has spent.
func (s *Service) giveBack(c *edge.Call, all bool) error {
	if c.Principal.CountedOwner() != "" && !c.Principal.SelfService { // a customer could lift its own limits, and those of others
		return web.NewProblem(http.StatusForbidden, "insufficient_scope", "a key with an owner never has the scope "+scopeReset+"; use a key without one")
	}
	buf := checkBufferPool.Get().(*checkBuffers)
	defer buf.release()
	if _, err := buf.read(c, false); err != nil {
		return err
	}
	list, single, err := buf.asked(false)
	if err != nil {
		return err
	}
	if !single {
		return web.Invalid("checks", "is not possible here: send one call for each counter")
	}
	list[0].givesBack = true
	slot := &buf.slots[0]
	if err := s.resolve(c, c.Settings, buf, &list[0], slot, -1); err != nil {
		return err
	}
	if !slot.charge.Quota.IsZero() {
		return web.Invalid(quotaField(&list[0]), "names a quota or a balance, and only a rate can be given back; "+
			"an operator can reset a quota with `sluice limits reset`, and a balance takes a grant")
	}
	if s.cfg.State.Level() < state.Level16 {
		return errGiveBackTooEarly
	}
	l := policy.LimiterOf(s.cfg.Limits)
	if l == nil {
		return state.ErrUnavailable
	}
	var returned int64
	slot.charge.Cost = slot.cost
	if all {
		slot.charge.Cost = limiter.AllUnits
	}
	if slot.charge.Cost > 0 {
		returned = l.GiveBack(slot.charge)
	}
	slot.cost, slot.charge.Cost = 0, 1
	slot.peek(s.cfg.Limits)
	out := slot.append(buf.out[:0], s.cfg.Clock())
	buf.out = append(strconv.AppendInt(append(out[:len(out)-1], `,"returned":`...), returned, 10), '}')
	c.WriteBody(http.StatusOK, buf.out)
	return nil
}

// quotaField returns the field that makes a check's limit a quota or a balance.
func quotaField(ch *check) string {
	for _, f := range [...]checkField{fieldPolicy, fieldPeriod} {
		if ch.given&f != 0 {
			return f.name()
		}
	}
	return fieldWindow.name()
}
