package membership

import (
	"context"
	"slices"
	"sync"

	"sluice/node/cluster/peer"
	"sluice/node/datadir"
)

const pathLinks = "/v1/links"

// Links is what a voter knows about the other members. Keys are on the wire between versions: never reuse a number.
type Links struct {
	// Reached tells for each other voter, by its id, whether it has just answered this voter.
	Reached map[string]bool `cbor:"1,keyasint"`
	// Key 2 was used up to 0.5.0.
}

// Report is what Survey has learned from one member. Links is empty for non-voters and silent members.
type Report struct {
	MemberHello
	Links Links
}

// Survey greets the members and asks each voter which voters it reaches. The reports are in the order of members. Without the
// links, a node could not tell that two others would fail to elect a leader.
func (ms *Membership) Survey(ctx context.Context, members []datadir.Member) []Report {
	ctx, cancel := context.WithTimeout(ctx, 2*peer.StatusTimeout)
	defer cancel()
	reports := make([]Report, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			r := &reports[i]
			r.MemberHello = ms.AskMembers(ctx, members[i:i+1])[0]
			if r.Err == nil && m.Voter && m.ID != ms.self {
				r.Links, _ = peer.Call[Links](ctx, ms.cfg.Network.Client(), m.ID, pathLinks, struct{}{}, peer.MaxSmallBody) // empty on an error
			}
		})
	}
	wg.Wait()
	return reports
}

func (ms *Membership) serveLinks(ctx context.Context, _ string, _ struct{}) (Links, error) {
	voters := slices.DeleteFunc(slices.Clone(ms.Members()), func(m datadir.Member) bool { return !m.Voter || m.ID == ms.self })
	links := Links{Reached: map[string]bool{}}
	for i, h := range ms.AskMembers(ctx, voters) {
		links.Reached[voters[i].ID] = h.Err == nil
	}
	return links, nil
}
