package admin

import (
	"context"
	"net/http"
	"strconv"

	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
	"sluice/node/cluster/consensus"
	"sluice/raftfsm/state"
)

// withLevelGuard sends each rise of the level that a call causes through raiseLevel, whichever of its commands needs the rise.
func (a *Server) withLevelGuard(next adminhttp.Handler) adminhttp.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		guard := func(_ context.Context, need uint64) error { return a.raiseLevel(w, r, need) }
		return next(w, r.WithContext(replica.WithLevelGuard(replica.WithTrial(r.Context(), a.try), guard)))
	}
}

// try implements [replica.Trial]. It catches up first, because its result may become the call's response.
func (a *Server) try(ctx context.Context, commands ...state.Command) (state.Result, bool, error) {
	if a.cfg.Replica.UpToDate(ctx) != nil {
		return state.Result{}, false, state.ErrUnavailable
	}
	return a.cfg.FSM.Try(a.cfg.Clock().UnixMilli(), commands...)
}

// keepsLevel reports whether the caller wants to be asked before the level rises.
func keepsLevel(r *http.Request) bool { return r.Header.Get(adminapi.KeepLevelHeader) == "1" }

// raiseLevel raises the cluster's level for a call, unless the caller wants to be asked first. The answer and the audit log
// report the rise. The context of r has no guard.
func (a *Server) raiseLevel(w http.ResponseWriter, r *http.Request, need uint64) error {
	a.raising.Lock()
	defer a.raising.Unlock()
	ctx := context.WithoutCancel(r.Context()) // a rise must be audited even if its caller has gone
	a.cfg.Editor.CatchUp(ctx)                 // the level may have just risen on the leader
	have := a.cfg.FSM.Level()
	if have >= need {
		return nil
	}
	if keepsLevel(r) {
		return replica.AskBeforeRise(have, need)
	}
	if _, err := a.cfg.Replica.Propose(ctx, consensus.NewRequestID(), state.RaiseLevel{Level: need}); err != nil {
		return err
	}
	w.Header().Set(adminapi.LevelRaisedHeader, strconv.FormatUint(a.cfg.FSM.Level(), 10))
	progressOf(w, r)("the level is raised") // the final response may never arrive
	by, event := adminhttp.Operator(r), a.cfg.Membership.LevelEvent(have, "call", r.Pattern)
	event.ActorID, event.IP, event.UserAgent = by.Name, by.Address, web.Printable(by.UserAgent)
	a.cfg.Membership.Record(ctx, event)
	return nil
}
