package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/operator"
	"sluice/authapi/replica"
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
	maxBlocksBody   = 1 << 20
	// auditedNetworks is how many networks of a list its audit event names.
	auditedNetworks = 10
	// blockTimeout is longer than a failover.
	blockTimeout = 8 * time.Second
)

// Blocks lists and changes the blocks. All fields are required.
type Blocks struct {
	View           *raftfsm.View
	Cluster        *replica.Client
	Clock          func() time.Time
	ClockConfirmed func() bool // until it is true, no block is removed for its age
}

// Routes returns the calls with their handlers.
func (s *Blocks) Routes() []adminhttp.Endpoint {
	return []adminhttp.Endpoint{
		adminhttp.Get(adminapi.ListBlocks, s.list), adminhttp.JSON(adminapi.AddBlock, s.add), adminhttp.JSON(adminapi.RemoveBlock, s.remove),
		adminhttp.JSONUpTo(adminapi.AddBlocks, maxBlocksBody, s.addMany), adminhttp.JSONUpTo(adminapi.RemoveBlocks, maxBlocksBody, s.removeMany),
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
	b, err := s.changeOne(r, in, false)
	return showBlock(b), err
}

func (s *Blocks) remove(r *http.Request, in adminapi.UnblockRequest) (adminapi.Unblocked, error) {
	b, err := s.changeOne(r, adminapi.BlockRequest{Network: in.Network, Note: in.Note}, true)
	return adminapi.Unblocked{Network: b.Network}, err
}

func (s *Blocks) addMany(r *http.Request, in adminapi.BlocksRequest) (adminapi.ChangedBlocks, error) {
	return s.changeMany(r, in, false)
}

func (s *Blocks) removeMany(r *http.Request, in adminapi.UnblocksRequest) (adminapi.ChangedBlocks, error) {
	return s.changeMany(r, adminapi.BlocksRequest{Networks: in.Networks, Note: in.Note}, true)
}

func (s *Blocks) changeOne(r *http.Request, in adminapi.BlockRequest, remove bool) (b state.Block, err error) {
	network, err := adminapi.ParseNetwork(in.Network)
	if err != nil {
		return b, web.Invalid("network", err.Error())
	}
	if b, err = s.newBlock(network, in.Seconds, in.Note); err == nil {
		_, err = s.propose(r, []netip.Prefix{network}, state.SetBlocks{Block: b, Remove: remove})
	}
	return b, err
}

func (s *Blocks) changeMany(r *http.Request, in adminapi.BlocksRequest, remove bool) (out adminapi.ChangedBlocks, err error) {
	if len(in.Networks) == 0 {
		return out, web.Invalid("networks", "must have at least one network")
	}
	networks := make([]netip.Prefix, len(in.Networks))
	for i, text := range in.Networks {
		if networks[i], err = adminapi.ParseNetwork(text); err != nil {
			return out, web.Invalid(fmt.Sprintf("networks[%d]", i), err.Error())
		}
	}
	if networks, err = adminapi.DistinctNetworks(networks); err != nil {
		return out, web.Invalid("networks", err.Error())
	}
	b, err := s.newBlock(networks[0], in.Seconds, in.Note)
	if err != nil {
		return out, err
	}
	out.ExpiresAt = web.TimeOrNull(b.ExpiresAt)
	out.Count, err = s.propose(r, networks, state.SetBlocks{Block: b, Remove: remove, OnlyExtend: !remove})
	if !remove {
		out.Kept = int64(len(networks)) - out.Count
		out.Count += out.Kept
	}
	return out, err
}

func (s *Blocks) newBlock(network netip.Prefix, seconds int64, note string) (b state.Block, err error) {
	switch {
	case seconds < 0 || seconds > maxBlockSeconds:
		return b, web.Invalid("seconds", fmt.Sprintf("must be 0 to %d", maxBlockSeconds))
	case len(note) > maxBlockNote:
		return b, web.Invalid("note", fmt.Sprintf("must have at most %d bytes", maxBlockNote))
	}
	b = state.Block{Network: network.String(), CreatedAt: s.Clock().UnixMilli(), Note: web.Printable(note)}
	if seconds > 0 {
		b.ExpiresAt = b.CreatedAt + seconds*1000
	}
	return b, nil
}

func blockEvent(r *http.Request, networks []netip.Prefix, b state.Block, remove bool) []state.AuditEvent {
	name := "block.added"
	if remove {
		name = "block.removed"
	}
	by := adminhttp.Operator(r)
	e := state.AuditEvent{
		ID: web.NewID(web.IDEvent, time.UnixMilli(b.CreatedAt)), Event: name, At: b.CreatedAt, Result: replica.ResultSuccess,
		ActorType: replica.KindOperator, ActorID: by.Name, IP: by.Address, UserAgent: web.Printable(by.UserAgent),
		SubjectType: "network", SubjectID: b.Network,
	}
	if b.ExpiresAt != 0 {
		e.Detail = append(e.Detail, state.Pair{Name: "expires_at", Value: web.FormatTime(b.ExpiresAt)})
	}
	if b.Note != "" {
		e.Detail = append(e.Detail, state.Pair{Name: "note", Value: b.Note})
	}
	if len(networks) > 1 {
		first := strings.Trim(fmt.Sprint(networks[:min(len(networks), auditedNetworks)]), "[]")
		e.Detail = append(e.Detail, state.Pair{Name: "count", Value: strconv.Itoa(len(networks))}, state.Pair{Name: "networks", Value: first})
	}
	return []state.AuditEvent{e}
}

// propose stores or removes the blocks of networks, and returns their number. all says what to do, and has the block of the first network.
func (s *Blocks) propose(r *http.Request, networks []netip.Prefix, all state.SetBlocks) (int64, error) {
	s.Cluster.CatchUpToRead()
	b, remove := all.Block, all.Remove
	all.Networks = state.PackNetworks(networks)
	all.Audit = blockEvent(r, networks, b, remove)
	if s.ClockConfirmed() {
		all.PruneAt = b.CreatedAt
	}
	result, err := s.step(r.Context(), all)
	for err == nil && result.Outcome == state.OutcomeMore {
		result, err = s.step(r.Context(), all)
	}
	switch {
	case err == nil:
		return int64(result.Count), nil
	case replica.RefusedWith(err, state.CodeNotFound):
		what := "exactly " + b.Network
		if len(networks) > 1 {
			what = "any of these networks"
		}
		return 0, web.NewProblem(http.StatusNotFound, "not_found", "there is no block of "+what+"; `sluice block list` shows the blocks")
	case replica.RefusedWith(err, state.CodeConflict):
		return 0, web.NewProblem(http.StatusConflict, "conflict",
			fmt.Sprintf("at most %d networks can be blocked, so nothing has changed: replace some by a larger one", state.MaxListedBlocks))
	}
	if p, listed := web.ProblemOf(err); listed {
		return 0, p
	}
	return 0, err
}

func (s *Blocks) step(ctx context.Context, cmd state.SetBlocks) (state.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, blockTimeout)
	defer cancel()
	return s.Cluster.Propose(ctx, cmd)
}
