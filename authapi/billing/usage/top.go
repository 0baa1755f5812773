package usage

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"sluice/authapi/traffic/meter"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const (
	defaultTop = 10
	maxTop     = 100
	// toldTop is the length of each member's lists. It is above maxTop, because the members' orders differ.
	toldTop = 250
)

// Top lists who sends the most requests now, and who is refused most.
type Top struct {
	Since       string `json:"since"`    // the beginning of the previous minute
	Complete    bool   `json:"complete"` // every member has answered
	Busiest     []Row  `json:"busiest"`
	MostRefused []Row  `json:"most_refused"`
}

// Top asks all members who is busy. Its errors are those of [Service.Report].
func (s *Service) Top(ctx context.Context, r Request) (*Top, error) {
	p := parser{Request: r}
	by := p.fields(bySender, byOwner|byKey|byUser)
	limit := p.limit(maxTop, defaultTop)
	environment, err := p.finish()
	if err != nil {
		return nil, err
	}
	if _, _, err := s.find(r.Organization, ""); err != nil {
		return nil, err
	}
	top := &Top{Since: web.FormatTime(s.cfg.Clock().Truncate(time.Minute).Add(-time.Minute).UnixMilli())}
	answers, err := s.ask(ctx, Question{Top: by, Organization: r.Organization, Environment: environment})
	if err != nil {
		return nil, err
	}
	sums := newSums("", math.MaxInt)
	for _, a := range answers {
		if a == nil {
			continue
		}
		for _, g := range a.Top {
			sums.add(g)
		}
	}
	groups, _ := sums.list()
	top.Complete = !slices.Contains(answers, nil)
	top.Busiest = by.recentRows(first(groups, limit, requests))
	top.MostRefused = by.recentRows(first(groups, limit, refusals))
	return top, nil
}

// topHere returns this node's busiest groups, and the most refused of the others.
func (s *Service) topHere(q Question) []Group {
	sums := newSums("", math.MaxInt)
	var name []byte
	var known state.Environments
	s.cfg.Meter.Recent(s.cfg.Clock(), func(who meter.Who, counts state.UsageCounts) {
		if q.Organization != "" && q.Organization != who.Organization {
			return
		}
		environment := ""
		if q.Environment != "" || q.Top&byEnvironment != 0 {
			environment, _ = known.Of([]byte(who.Subject), s.cfg.State.Key) // a key that cannot be read matches no filter
			environment = rowEnvironment([]byte(who.Organization), []byte(who.Owner), []byte(who.Subject), environment)
		}
		if q.Environment == "" || q.Environment == environment {
			name = q.Top.appendName(name[:0], []byte(who.Organization), []byte(who.Owner), []byte(who.Subject), environment)
			sums.add(Group{Name: name, Counts: counts})
		}
	})
	groups, _ := sums.list()
	busiest := first(groups, toldTop, requests)
	return slices.Concat(busiest, first(groups[len(busiest):], toldTop, refusals))
}

func requests(g Group) uint64 {
	return g.Counts[state.UsageAdmitted] + g.Counts[state.UsageRefused] + g.Counts[state.UsageFailed]
}

func refusals(g Group) uint64 { return g.Counts[state.UsageRefused] }

// first sorts groups by a figure, the highest first. It returns up to limit of those whose figure is not 0.
func first(groups []Group, limit int, figure func(Group) uint64) []Group {
	slices.SortFunc(groups, func(a, b Group) int { return cmp.Or(cmp.Compare(figure(b), figure(a)), bytes.Compare(a.Name, b.Name)) })
	n := 0
	for n < min(limit, len(groups)) && figure(groups[n]) > 0 {
		n++
	}
	return groups[:n]
}
