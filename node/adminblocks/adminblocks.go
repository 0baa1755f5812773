// Package adminblocks serves the operators' calls that block networks. Package edge refuses the requests.
package adminblocks

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/adminhttp"
	"sluice/node/logging"
	"sluice/node/netname"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

const (
	maxSeconds = 10 * 365 * 24 * 3600
	maxNote    = 500
	// changeTimeout is longer than a failover.
	changeTimeout = 8 * time.Second
)

// Service lists and changes the blocks. All fields are required.
type Service struct {
	View           *raftfsm.View
	Cluster        *cluster.Client
	Clock          func() time.Time
	ClockConfirmed func() bool // until it is true, no block is removed for its age
}

// Routes returns the calls with their handlers.
func (s *Service) Routes() []adminhttp.Route {
	return []adminhttp.Route{
		adminhttp.Get(adminapi.ListBlocks, s.list), adminhttp.JSON(adminapi.AddBlock, s.add), adminhttp.JSON(adminapi.RemoveBlock, s.remove),
	}
}

func (s *Service) list(*http.Request) (operator.Page[adminapi.Block], error) {
	s.Cluster.CatchUpToRead()
	blocks, err := s.View.Blocks()
	page, now := operator.Page[adminapi.Block]{Data: []adminapi.Block{}}, s.Clock().UnixMilli()
	for _, b := range blocks {
		if b.HoldsAt(now) {
			page.Data = append(page.Data, show(b))
		}
	}
	return page, err
}

func show(b state.Block) adminapi.Block {
	return adminapi.Block{Network: b.Network, CreatedAt: web.FormatTime(b.CreatedAt), ExpiresAt: web.TimeOrNull(b.ExpiresAt), Note: b.Note}
}

func (s *Service) add(r *http.Request, in adminapi.BlockRequest) (adminapi.Block, error) {
	b, err := s.newBlock(in)
	if err == nil {
		err = s.propose(r.Context(), state.SetBlock{Block: b, Audit: operatorEvent("block.added", r, b)})
	}
	return show(b), err
}

func (s *Service) remove(r *http.Request, in adminapi.UnblockRequest) (adminapi.Unblocked, error) {
	b, err := s.newBlock(adminapi.BlockRequest{Network: in.Network, Note: in.Note})
	if err == nil {
		err = s.propose(r.Context(), state.SetBlock{Block: b, Remove: true, Audit: operatorEvent("block.removed", r, b)})
	}
	return adminapi.Unblocked{Network: b.Network}, err
}

func (s *Service) newBlock(in adminapi.BlockRequest) (b state.Block, err error) {
	network, err := ParseNetwork(in.Network)
	switch {
	case err != nil:
		return b, web.Invalid("network", err.Error())
	case in.Seconds < 0 || in.Seconds > maxSeconds:
		return b, web.Invalid("seconds", fmt.Sprintf("must be 0 to %d", maxSeconds))
	case len(in.Note) > maxNote:
		return b, web.Invalid("note", fmt.Sprintf("must have at most %d bytes", maxNote))
	}
	b = state.Block{Network: network.String(), CreatedAt: s.Clock().UnixMilli(), Note: web.Printable(in.Note)}
	if in.Seconds > 0 {
		b.ExpiresAt = b.CreatedAt + in.Seconds*1000
	}
	return b, nil
}

// ParseNetwork reads an address or a prefix that may be blocked. The error's text follows the name of the field.
func ParseNetwork(text string) (netip.Prefix, error) {
	network, err := netname.ParsePrefix(text)
	if err != nil {
		return network, fmt.Errorf("must be an address or a prefix, as in 203.0.113.0/24, not %s", logging.Quote(text))
	}
	if addr := network.Addr(); addr.Is4In6() { // clients never have this form
		network = netip.PrefixFrom(addr.Unmap(), network.Bits()-96)
	}
	if network.Bits() == 0 {
		return network, fmt.Errorf("must be smaller than %s, which would block everybody", network)
	}
	return network, nil
}

func operatorEvent(name string, r *http.Request, b state.Block) []state.AuditEvent {
	by := adminhttp.Operator(r)
	e := state.AuditEvent{
		ID: web.NewID(web.IDEvent, time.UnixMilli(b.CreatedAt)), Event: name, At: b.CreatedAt, Result: cluster.ResultSuccess,
		ActorType: cluster.KindOperator, ActorID: by.Name, IP: by.Address, UserAgent: web.Printable(by.UserAgent),
		SubjectType: "network", SubjectID: b.Network,
	}
	if b.ExpiresAt != 0 {
		e.Detail = append(e.Detail, state.Pair{Name: "expires_at", Value: web.FormatTime(b.ExpiresAt)})
	}
	if b.Note != "" {
		e.Detail = append(e.Detail, state.Pair{Name: "note", Value: b.Note})
	}
	return []state.AuditEvent{e}
}

func (s *Service) propose(ctx context.Context, cmd state.SetBlock) error {
	s.Cluster.CatchUpToRead()
	if s.View.Level() < state.LevelOf(state.TypeSetBlock) { // the command would raise the level, and so prevent a rollback
		return web.NewProblem(http.StatusConflict, "conflict", "blocks need level 5: finish the upgrade of all nodes first (docs/upgrade.md)")
	}
	if s.ClockConfirmed() {
		cmd.PruneAt = cmd.Block.CreatedAt
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	_, err := s.Cluster.Propose(ctx, cmd)
	switch {
	case err == nil:
		return nil
	case cluster.RefusedWith(err, state.CodeNotFound):
		return web.NewProblem(http.StatusNotFound, "not_found", "there is no block of exactly "+cmd.Block.Network+"; `sluice block list` shows the blocks")
	case cluster.RefusedWith(err, state.CodeConflict):
		return web.NewProblem(http.StatusConflict, "conflict", fmt.Sprintf("at most %d networks can be blocked: replace some by a larger one", state.MaxBlocks))
	}
	if p, listed := web.ProblemOf(err); listed {
		return p
	}
	return err
}
