package admin

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// This file serves the operators' calls that block networks. Package edge refuses the requests.

const (
	maxBlockSeconds = 10 * 365 * 24 * 3600
	maxBlockNote    = 500
	// blockTimeout is longer than a failover.
	blockTimeout = 8 * time.Second
)

// Blocks lists and changes the blocks. All fields are required.
type Blocks struct {
	View           *raftfsm.View
	Cluster        *cluster.Client
	Clock          func() time.Time
	ClockConfirmed func() bool // until it is true, no block is removed for its age
}

// Routes returns the calls with their handlers.
func (s *Blocks) Routes() []adminhttp.Route {
	return []adminhttp.Route{
		adminhttp.Get(adminapi.ListBlocks, s.list), adminhttp.JSON(adminapi.AddBlock, s.add), adminhttp.JSON(adminapi.RemoveBlock, s.remove),
	}
}

func (s *Blocks) list(*http.Request) (operator.Page[adminapi.Block], error) {
	s.Cluster.CatchUpToRead()
	blocks, err := s.View.Blocks()
	page, now := operator.Page[adminapi.Block]{Data: []adminapi.Block{}}, s.Clock().UnixMilli()
	for _, b := range blocks {
		if b.HoldsAt(now) {
			page.Data = append(page.Data, showBlock(b))
		}
	}
	return page, err
}

func showBlock(b state.Block) adminapi.Block {
	return adminapi.Block{Network: b.Network, CreatedAt: web.FormatTime(b.CreatedAt), ExpiresAt: web.TimeOrNull(b.ExpiresAt), Note: b.Note}
}

func (s *Blocks) add(r *http.Request, in adminapi.BlockRequest) (adminapi.Block, error) {
	b, err := s.newBlock(in)
	if err == nil {
		err = s.propose(r.Context(), state.SetBlock{Block: b, Audit: operatorEvent("block.added", r, b)})
	}
	return showBlock(b), err
}

func (s *Blocks) remove(r *http.Request, in adminapi.UnblockRequest) (adminapi.Unblocked, error) {
	b, err := s.newBlock(adminapi.BlockRequest{Network: in.Network, Note: in.Note})
	if err == nil {
		err = s.propose(r.Context(), state.SetBlock{Block: b, Remove: true, Audit: operatorEvent("block.removed", r, b)})
	}
	return adminapi.Unblocked{Network: b.Network}, err
}

func (s *Blocks) newBlock(in adminapi.BlockRequest) (b state.Block, err error) {
	network, err := adminapi.ParseNetwork(in.Network)
	switch {
	case err != nil:
		return b, web.Invalid("network", err.Error())
	case in.Seconds < 0 || in.Seconds > maxBlockSeconds:
		return b, web.Invalid("seconds", fmt.Sprintf("must be 0 to %d", maxBlockSeconds))
	case len(in.Note) > maxBlockNote:
		return b, web.Invalid("note", fmt.Sprintf("must have at most %d bytes", maxBlockNote))
	}
	b = state.Block{Network: network.String(), CreatedAt: s.Clock().UnixMilli(), Note: web.Printable(in.Note)}
	if in.Seconds > 0 {
		b.ExpiresAt = b.CreatedAt + in.Seconds*1000
	}
	return b, nil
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

func (s *Blocks) propose(ctx context.Context, cmd state.SetBlock) error {
	s.Cluster.CatchUpToRead()
	if s.ClockConfirmed() {
		cmd.PruneAt = cmd.Block.CreatedAt
	}
	ctx, cancel := context.WithTimeout(ctx, blockTimeout)
	defer cancel()
	err := s.Cluster.NeedLevel(ctx, state.Actor{Operator: true}, s.View.Level(), state.LevelOf(state.TypeSetBlock))
	if err == nil {
		_, err = s.Cluster.Propose(ctx, cmd)
	}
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
