package membership

import (
	"context"
	"slices"
	"sync"
	"time"

	"sluice/node/datadir"
	"sluice/node/peer"
)

const pathLinks = "/v1/links"

// Links is what a voter knows about the other members. Keys are on the wire between versions: never reuse a number.
type Links struct {
	// Reached tells for each other voter, by its id, whether it has just answered this voter.
	Reached map[string]bool `cbor:"1,keyasint"`
	// Replaced lists the silent members at whose address another node has asked to join. Only the leader knows them.
	Replaced []string `cbor:"2,keyasint,omitempty"`
}

// Report is what Survey has learned from one member. Links is empty for non-voters, silent members and earlier releases.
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
			switch r.MemberHello = ms.AskMembers(ctx, members[i:i+1])[0]; {
			case r.Err != nil || !m.Voter:
			case m.ID == ms.self:
				r.Links.Replaced = ms.replaced()
			default:
				r.Links, _ = peer.Call[Links](ctx, ms.network.Client(), m.ID, pathLinks, struct{}{}, peer.MaxSmallBody) // empty on an error
			}
		})
	}
	wg.Wait()
	return reports
}

func (ms *Membership) serveLinks(ctx context.Context, _ string, _ struct{}) (Links, error) {
	voters := slices.DeleteFunc(slices.Clone(ms.Members()), func(m datadir.Member) bool { return !m.Voter || m.ID == ms.self })
	links := Links{Reached: map[string]bool{}, Replaced: ms.replaced()}
	for i, h := range ms.AskMembers(ctx, voters) {
		links.Reached[voters[i].ID] = h.Err == nil
	}
	return links, nil
}

// replaced returns the members whose address another node has claimed since the leader last heard them.
func (ms *Membership) replaced() (ids []string) {
	k := ms.replica.Running()
	if k == nil {
		return nil
	}
	for _, m := range ms.Members() {
		since, silent := k.SilentSince(m.ID)
		if at, claimed := ms.claimed.Load(m.ID); claimed && silent && at.(time.Time).After(since) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
