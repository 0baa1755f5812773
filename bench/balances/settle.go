package balances

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"sluice/bench/apiclient"
)

const (
	holds      = 60
	holdAmount = 100
	holdCost   = 70
)

// settleTwice settles each hold at one node, and again at the next node under a new leader. Half of the first settlements are
// acknowledged by the old leader. The others are sent while it is killed, so they may or may not count.
func (s *session) settleTwice(ctx context.Context) error {
	if err := s.grant(ctx, s.Targets[0], s.amount); err != nil {
		return err
	}
	var paths [holds]string
	settle := func(ctx context.Context, i, node int) error {
		return s.manage(ctx, s.target(node), paths[i], object{"cost": holdCost}, nil)
	}
	if err := together(ctx, holds, func(ctx context.Context, i int) error {
		var hold struct{ ID string }
		err := s.manage(ctx, s.target(i), s.balance+"/holds", object{"amount": holdAmount, "ttl_seconds": 3600}, &hold)
		if paths[i] = "/api/v1/holds/" + hold.ID + "/settle"; err != nil || i < holds/2 {
			return err
		}
		return settle(ctx, i, i)
	}, nil); err != nil {
		return err
	}
	if err := together(ctx, holds/2, func(ctx context.Context, i int) error {
		if err := apiclient.Pause(ctx, time.Duration(i*i)*time.Millisecond/2); err != nil {
			return err
		}
		s.send(ctx, http.MethodPost, s.target(i)+paths[i], s.manager, fmt.Appendf(nil, `{"cost":%d}`, holdCost))
		return nil
	}, func(context.Context) error { return s.changeLeader(ctx) }); err != nil {
		return err
	}
	if err := together(ctx, holds, func(ctx context.Context, i int) error { return settle(ctx, i, i+1) }, nil); err != nil {
		return err
	}
	st, err := s.statement(ctx)
	if err == nil {
		s.result.count("spent", st.Spent, holds*holdCost, holds*holdCost)
		s.result.addsUp(st, s.amount)
	}
	return err
}

// changeLeader kills the leader, and starts it again once another node leads.
func (s *session) changeLeader(ctx context.Context) error {
	if s.Fault == nil {
		return nil
	}
	old, err := s.leader(ctx)
	if err != nil {
		return err
	}
	if err := s.cause(ctx, old, Kill); err != nil {
		return err
	}
	_, err = s.leader(ctx)
	return errors.Join(err, s.cause(ctx, old, Start))
}

func (s *session) leader(ctx context.Context) (target string, err error) {
	err = s.await(ctx, "a node is the leader", func() error {
		for _, target = range s.Targets {
			var health struct{ Leader bool }
			if json.Unmarshal(s.send(ctx, http.MethodGet, target+"/api/v1/health", s.manager, nil).body, &health) == nil && health.Leader {
				return nil
			}
		}
		return errors.New("no target says that it is the leader")
	})
	return target, err
}
