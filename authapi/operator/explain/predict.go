package explain

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"sluice/authapi/web"
	"sluice/limiter/quota"
)

// This file predicts what a caller's request gets if it is sent again. The edge says which limits it spends and at what
// prices. The members say what those limits have left.

// Prediction is what the subject's next request gets, if it is like a recent one. The OpenAPI document describes the fields.
type Prediction struct {
	Method    string     `json:"method"`
	Route     string     `json:"route"`
	KeyID     string     `json:"key_id"`
	Passes    bool       `json:"passes"`
	Code      string     `json:"code"`
	Detail    string     `json:"detail"`
	RefusedBy []string   `json:"refused_by"`
	PassesAt  *time.Time `json:"passes_at"`
	Unchecked []string   `json:"unchecked"`
	Address   string     `json:"address"`
	RequestID string     `json:"request_id"`
	Earlier   bool       `json:"earlier"`
	KeyName   string     `json:"key_name"`
}

// forecast is a repeated request with its outcome.
type forecast struct {
	*Prediction
	replay *replay
}

// forecasts returns what the latest request gets, and the earlier ones that something else may refuse. Refusals come first.
func (s *Service) forecasts(by asker, replays []*replay, have *counters) (list []forecast) {
	for _, next := range replays {
		p := s.predict(next, have)
		if by.operator() { // only operators see the records of requests
			p.RequestID = next.of.RequestID
		}
		if p.Earlier && p.rank() == rankPasses {
			continue
		}
		if !slices.ContainsFunc(list, func(f forecast) bool { return f.sameOutcome(p) }) {
			list = append(list, forecast{p, next})
		}
	}
	slices.SortStableFunc(list, func(a, b forecast) int { return cmp.Compare(a.rank(), b.rank()) })
	return list
}

// The order of an answer's predictions.
const (
	rankRefused = iota
	rankUnchecked
	rankPasses
)

func (p *Prediction) rank() int {
	switch {
	case !p.Passes:
		return rankRefused
	case len(p.Unchecked) > 0:
		return rankUnchecked
	}
	return rankPasses
}

func (p *Prediction) sameOutcome(other *Prediction) bool {
	return p.Code == other.Code && slices.Equal(p.RefusedBy, other.RefusedBy) && slices.Equal(p.Unchecked, other.Unchecked)
}

// predict completes a replay with the counters.
func (s *Service) predict(next *replay, have *counters) *Prediction {
	p := &Prediction{
		Method: string(next.of.Terms.Method), Route: next.Route, KeyID: next.of.KeyID, Earlier: next.earlier,
		RefusedBy: []string{}, Unchecked: append([]string{}, next.unchecked...),
	}
	if key, _ := s.State.Key(p.KeyID); key != nil { // after an error, the id is enough
		p.KeyName = key.Name
	}
	if next.Client.IsValid() {
		p.Address = next.Client.String()
	}
	var shortfall error // of the first slots or balance that refuse
	var waits []*time.Time
	for _, b := range next.Buckets {
		var checked bool
		switch {
		case quota.IsSlots(b.Quota):
			slots, _ := have.slotsOf(&b)
			checked = slots.Complete || slots.Refusing != ""
			shortfall = cmp.Or(shortfall, slots.problem())
		case quota.IsBalance(b.Quota):
			balance, _ := s.balanceOf(&b, have)
			checked = balance.Complete || balance.Refusing != ""
			shortfall = cmp.Or(shortfall, balance.problem())
		default:
			limit, _ := have.limitOf(&b)
			checked = limit.refusing() != NoLeader
			spared := next.Denial != nil && limit.refusing() == Held // a denied request needs no units, so it waits for none
			if checked && limit.refusing() != "" && !spared {
				p.RefusedBy, waits = append(p.RefusedBy, b.Policy), append(waits, limit.NextPass)
			}
		}
		if !checked {
			p.Unchecked = append(p.Unchecked, b.Policy)
		}
	}
	err := cmp.Or(next.Rejection, shortfall, next.Denial)
	switch {
	case next.Rejection != nil:
		p.RefusedBy = []string{}
	case len(waits) > 0:
		if err == nil && !slices.Contains(waits, nil) { // otherwise waiting is not enough
			p.PassesAt = slices.MaxFunc(waits, func(a, b *time.Time) int { return a.Compare(*b) })
		}
		err = web.NewProblem(http.StatusTooManyRequests, "rate_limit_exceeded", "too little is available of "+strings.Join(p.RefusedBy, " and "))
	case err == nil:
		p.Passes = true
		return p
	}
	problem, _ := web.ProblemOf(err)
	p.Code, p.Detail = problem.Code, problem.Detail
	if problem.Policy != "" {
		p.RefusedBy = []string{problem.Policy}
	}
	return p
}

// refusing returns why the limit refuses a request with its Cost, or "".
func (l *Limit) refusing() string {
	switch {
	case l.Quota != nil:
		return l.Quota.Refusing
	case l.Rate != nil:
		return l.Rate.Refusing
	}
	return NoLeader // no node has told, so the request may be refused
}
