package balances

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"sluice/bench/apiclient"
)

// clientPause is how long a client waits after a refusal, and between its requests while faults are still to come.
const clientPause = 200 * time.Millisecond

// spending is a trial in which many clients spend one balance to its end.
type spending struct {
	*session
	streamed bool     // through the gateway, and otherwise with forward-auth checks
	victims  []string // these nodes get the actions, one node after the other
	actions  []Action

	faultsOver atomic.Pointer[time.Time]
	served     []atomic.Int64 // requests, by node
	// These are units. unknown is the most that the requests with that outcome can have cost.
	admitted, unknown atomic.Int64
}

func (s *session) spendWithKills(ctx context.Context) error {
	return (&spending{session: s, victims: s.Targets, actions: []Action{Kill, Start}}).run(ctx, 0)
}

func (s *session) streams(ctx context.Context) error {
	return (&spending{session: s, streamed: true}).run(ctx, 0)
}

func (s *session) powerCut(ctx context.Context) error { return s.loseAllowance(ctx, CutPower, Start) }

func (s *session) lostNode(ctx context.Context) error { return s.loseAllowance(ctx, Kill, Remove) }

// loseAllowance allows 1 % of the balance to end in doubt, and the holds of one node's clients.
func (s *session) loseAllowance(ctx context.Context, actions ...Action) error {
	running := int64(s.clients / len(s.Targets)) // the last node gets none of the remainder
	return (&spending{session: s, streamed: true, victims: []string{s.lastTarget()}, actions: actions}).run(ctx, s.amount/100+running*streamHold)
}

func (p *spending) run(ctx context.Context, mostInDoubt int64) error {
	p.served = make([]atomic.Int64, len(p.Targets))
	p.upstream.stated.Store(0)
	if err := p.grant(ctx, p.Targets[0], p.amount); err != nil {
		return err
	}
	if err := together(ctx, p.clients, p.client, func(clients context.Context) error { return p.causeFaults(ctx, clients) }); err != nil {
		return err
	}
	st, err := p.statement(ctx)
	if err != nil {
		return err
	}
	if stated := p.upstream.stated.Load(); p.streamed && len(p.victims) == 0 {
		p.result.count("spent, as the upstream stated", st.Spent, stated, stated)
	}
	if st.Remaining > 0 && st.Remaining < streamHold && p.streamed { // no stream can have this rest
		if st, err = p.spendRest(ctx, st.Remaining); err != nil {
			return err
		}
	}
	admitted := p.admitted.Load()
	p.result.count("units admitted", admitted, p.amount-st.InDoubt-p.unknown.Load(), p.amount)
	p.result.count("spent", st.Spent, admitted-st.InDoubt, min(admitted+p.unknown.Load(), p.amount))
	p.result.count("in doubt", st.InDoubt, 0, mostInDoubt)
	p.result.count("remaining", st.Remaining, 0, 0)
	p.result.addsUp(st, p.amount)
	return nil
}

func (p *spending) spendRest(ctx context.Context, rest int64) (statement, error) {
	if err := p.await(ctx, "the rest is spent", func() error {
		a := p.verify(ctx, p.Targets[0], rest)
		if p.record(a, rest); a.outcome == empty {
			return nil
		}
		return a.want(admitted)
	}); err != nil {
		return statement{}, err
	}
	return p.statement(ctx)
}

// causeFaults waits before each fault until every node is serving, so that the victim has an allowance and unreported costs.
func (p *spending) causeFaults(ctx, clients context.Context) error {
	for _, victim := range p.victims {
		for i := range p.served {
			enough := p.served[i].Load() + int64(p.clients/len(p.Targets))
			if err := p.await(clients, p.Targets[i]+" serves its clients", func() error {
				if p.served[i].Load() < enough {
					return errors.New("it admits too few requests")
				}
				return nil
			}); err != nil {
				return err
			}
		}
		if err := p.cause(ctx, victim, p.actions...); err != nil {
			return err
		}
	}
	p.faultsOver.Store(new(time.Now()))
	return nil
}

// client sends requests to one node until the balance is empty. While faults are to come, it spends slowly: about 1 % of what is
// left goes in a second.
func (p *spending) client(ctx context.Context, i int) error {
	own := &session{Trials: p.Trials, transport: newTransport(&p.Trials, 1), customer: p.customer} // see confirm
	defer own.transport.CloseIdleConnections()
	node, send := i%len(p.Targets), own.verify
	if p.streamed {
		send = own.stream
	}
	for most := int64(streamHold); most > 0 && p.admitted.Load() <= p.amount && ctx.Err() == nil; {
		cost, over := most-rand.Int64N(most/2+1), p.faultsOver.Load()
		if over == nil {
			cost = 1 + rand.Int64N(max((p.amount-p.admitted.Load())/50_000, 1))
		} else if len(p.actions) > 0 && p.actions[len(p.actions)-1] == Remove {
			node = i % (len(p.Targets) - 1)
		}
		a := send(ctx, p.Targets[node], cost)
		if a.outcome == admitted && over == nil && !p.streamed {
			a = own.confirm(ctx, p.Targets[node], a)
		}
		switch p.record(a, cost); {
		case a.outcome == admitted:
			p.served[node].Add(1)
		case a.outcome == unexpected, over != nil && time.Since(*over) > p.patience:
			return fmt.Errorf("%s after %d units: %v", p.Targets[node], p.admitted.Load(), a)
		case a.outcome == empty && over != nil && p.streamed:
			return nil
		case a.outcome == empty && over != nil:
			most = cost / 2
			continue
		}
		if over == nil || a.outcome != admitted {
			_ = apiclient.Pause(ctx, clientPause/2+rand.N(clientPause)) // the loop looks at ctx
		}
	}
	return nil
}

func (p *spending) record(a answer, cost int64) {
	if a.outcome == admitted {
		p.admitted.Add(cost)
	}
	if a.outcome == unknown {
		p.unknown.Add(cost)
	}
}
