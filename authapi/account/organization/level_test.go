package organization_test

import (
	"context"
	"sync/atomic"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// guardWatch counts the new keys whose context would refuse a rise of the level.
type guardWatch struct {
	replica.Cluster
	guarded *atomic.Int64
}

func (w guardWatch) Propose(ctx context.Context, id [16]byte, cmd state.Command) (state.Result, error) {
	if _, ok := cmd.(state.CreateKey); ok && replica.GuardLevel(ctx, state.Level) != nil {
		w.guarded.Add(1)
	}
	return w.Cluster.Propose(ctx, id, cmd)
}

// The leader raises the level for any command that needs it. A handler that forgets to check must not cause that.
func TestPublicCall_CannotRaiseTheLevel(t *testing.T) {
	t.Parallel()
	var guarded atomic.Int64
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.Cluster = guardWatch{cfg.Cluster, &guarded} })
	p := e.Register()
	e.Want(e.Send("POST", "/api/v1/api-keys", p.Token, object{"name": "a", "organization_id": p.Org}), 201, "")
	if got := guarded.Load(); got != 1 {
		t.Errorf("%d commands had a guard of the level, want 1", got)
	}
}
