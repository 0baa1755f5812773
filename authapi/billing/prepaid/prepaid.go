// Package prepaid serves the endpoints for balances, their grants and holds.
//
// Start with [Service.Routes]. The admin endpoints use the same methods of [Service], which check no permissions. The state machine
// decides every change, and checks the caller of a change to a balance again.
//
// Requests that spend a balance do not come here: package policy charges them.
package prepaid

import (
	"cmp"
	"context"
	"net/http"
	"strconv"

	"sluice/authapi/account/organization"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/web"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// Service reads and changes balances. All fields are required. It is safe for concurrent use.
type Service struct {
	State         replica.State
	Cluster       *replica.Client
	Limits        policy.Limits
	Settings      policy.InForce
	Organizations *organization.Service
	Idempotency   *idempotency.Store
	Meter         *meter.Meter
	MaxUsageRows  int64 // see state.AddUsage.MaxRows
	Clock         replica.Clock
	Nodes         Nodes
}

// Nodes asks the members of the cluster for the counts that they have not reported yet.
type Nodes interface {
	// Views returns the views of the members that answer, and reports whether all did.
	Views(ctx context.Context, id quota.ID) (views []quota.View, all bool)
}

func (s *Service) record(id quota.ID) (*quota.Record, error) {
	r, err := quota.Read[quota.Record](s.State, quota.RecordKey(id))
	if err != nil || r.Balance == nil {
		return nil, err
	}
	return r, nil
}

// Find returns the balance with an id, or a 404.
func (s *Service) Find(text string) (*quota.Balance, error) {
	id, ok := quota.ParseBalanceID(text)
	if !ok {
		return nil, web.NotFound()
	}
	r, err := replica.Found(s.Cluster, func() (*quota.Record, error) { return s.record(id) })
	if r == nil {
		return nil, cmp.Or[error](err, web.NotFound())
	}
	return r.Balance, nil
}

// Get returns a balance with the counts of all nodes that answer.
func (s *Service) Get(ctx context.Context, name quota.BalanceName) (Balance, error) {
	return s.GetByID(ctx, name.ID())
}

// GetByID is Get for a balance of which only the ID is known.
func (s *Service) GetByID(ctx context.Context, id quota.ID) (Balance, error) {
	views, all := s.Nodes.Views(ctx, id)
	if len(views) == 0 {
		return Balance{}, state.ErrUnavailable
	}
	newest := quota.Newest(views)
	if newest.Record.Balance == nil {
		return Balance{}, web.NotFound()
	}
	b := showBalance(s.Settings.Live().Names, &newest.Record, &newest.Book, s.Clock().UnixMilli(), views)
	b.Complete = b.Complete && all
	return b, nil
}

// Entries returns a page of a balance's history, the newest entry first.
func (s *Service) Entries(ctx context.Context, b *quota.Balance, after string, limit int) (page []Entry, next string, err error) {
	before, err := strconv.ParseUint(cmp.Or(after, "0"), 10, 64)
	if err != nil {
		return nil, "", errCursor
	}
	if now := s.Clock().UnixMilli(); b.RefillDue(now) || now >= b.Account.NextExpiry() {
		// Any change writes the entries that are due. If it fails, the history is only older, so one attempt is enough.
		if p, err := s.proposer(false); err == nil {
			_, _ = s.propose(ctx, p, state.Actor{Operator: true}, b, quota.BalanceChange{})
		}
	}
	entries, err := b.Entries(s.State, before, limit+1)
	if len(entries) > limit {
		entries = entries[:limit]
		next = strconv.FormatUint(entries[limit-1].Number, 10)
	}
	page = make([]Entry, len(entries))
	for i, e := range entries {
		page[i] = showEntry(e)
	}
	return page, next, err
}

func forbidden(detail string) error {
	return web.NewProblem(http.StatusForbidden, state.CodeForbidden, detail)
}
