package usage

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"sluice/raftfsm/state"
)

const (
	// busiestOwners and refusedOwners bound an Activity. Its reader looks each owner up, which costs far more than a row of usage.
	busiestOwners = 2000
	refusedOwners = 100
	// keepActivity is how long the Activity of more than busiestOwners is used again.
	keepActivity = time.Minute
)

// Activity says which owners of an organization have sent requests in the last 24 hours.
type Activity struct {
	Owners int   // how many have
	Rows   []Row // by owner: the busiest, and the most refused of the others; read only
	at     time.Time
}

// activities keeps the Activity of large organizations, so that not every view reads the rows of all their customers.
type activities struct{ byOrganization sync.Map }

// get returns nil if it has no recent Activity of org. It forgets the old ones of all organizations.
func (kept *activities) get(org string, now time.Time) (found *Activity) {
	for id, value := range kept.byOrganization.Range {
		if a := value.(*Activity); now.Sub(a.at).Abs() >= keepActivity {
			kept.byOrganization.Delete(id)
		} else if id == org {
			found = a
		}
	}
	return found
}

// Activity asks the members for their counts, and returns an organization's active owners. Its errors are those of [Service.Report].
func (s *Service) Activity(ctx context.Context, org *state.Organization) (*Activity, error) {
	now := s.cfg.Clock()
	if a := s.activities.get(org.ID, now); a != nil {
		return a, nil
	}
	if _, _, err := s.collect(ctx, false); err != nil {
		return nil, err
	}
	if !s.reports.Begin(org.Tenant()) {
		return nil, state.ErrOverloaded
	}
	defer s.reports.End(org.Tenant())
	groups, err := s.lastDay(ctx, org.ID, "")
	if err != nil {
		return nil, err
	}
	for _, nobody := range []string{"", state.UsageOther} {
		delete(groups, string(byOwner.appendName(nil, nil, []byte(nobody), nil, "")))
	}
	maps.DeleteFunc(groups, func(_ string, g *Group) bool { return requests(*g) == 0 })
	a := &Activity{Owners: len(groups), at: now}
	a.Rows = byOwner.recentRows(slices.Concat(takeFirst(groups, busiestOwners, requests), takeFirst(groups, refusedOwners, refusals)))
	if a.Owners > busiestOwners {
		s.activities.byOrganization.Store(org.ID, a)
	}
	return a, nil
}

// takeFirst is like first, and removes its result from groups. It sorts only those that can still be among the first.
func takeFirst(groups map[string]*Group, limit int, figure func(Group) uint64) (taken []Group) {
	least, lastName := uint64(0), "" // of the last group that was kept
	for name, g := range groups {
		if cmp.Or(cmp.Compare(least, figure(*g)), strings.Compare(name, lastName)) > 0 {
			continue
		}
		taken = append(taken, Group{Name: []byte(name), Counts: g.Counts})
		if len(taken) == 2*limit {
			taken = first(taken, limit, figure)
			least, lastName = figure(taken[limit-1]), string(taken[limit-1].Name)
		}
	}
	taken = first(taken, limit, figure)
	for _, g := range taken {
		delete(groups, string(g.Name))
	}
	return taken
}

// LastDay returns an owner's requests of the last 24 hours, as far as the members have sent their counts. It asks no other node.
func (s *Service) LastDay(ctx context.Context, org, owner string) (Row, error) {
	groups, err := s.lastDay(ctx, org, owner)
	name := byOwner.appendName(nil, nil, []byte(owner), nil, "")
	return byOwner.row(Group{Name: name, Counts: cmp.Or(groups[string(name)], new(Group)).Counts}), err
}

// lastDay returns the sums by owner of this hour and the 24 before it. owner is "" for all.
func (s *Service) lastDay(ctx context.Context, org, owner string) (map[string]*Group, error) {
	hour := s.cfg.Zone.HourStart(s.cfg.Clock().Unix())
	q := query{organization: org, owner: owner, by: byOwner, span: span{since: hour - daySeconds, until: hour + hourSeconds}}
	sums := newSums("", math.MaxInt)
	err := eachDay(s.cfg.Table, q.since, q.until, func(day int64) (bool, error) {
		if ctx.Err() != nil {
			return false, state.ErrOverloaded
		}
		return true, q.eachRow(s.cfg.Table, day, func(name []byte, l *labels, cells state.UsageCells) { q.addCells(sums, name, day, l, cells) })
	})
	return sums.groups, err
}
