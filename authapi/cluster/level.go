package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// NeedLevel returns nil if a cluster of level have can use a feature of level need. Otherwise it returns a 409.
//
// For an operator, NeedLevel first tries to raise the level. For other actors it does not, because no node can go back to the
// previous version afterwards, and a customer must not decide that.
func (c *Client) NeedLevel(ctx context.Context, by state.Actor, have, need uint64) error {
	if have >= need {
		return nil
	}
	if !by.Operator {
		return web.NewProblem(http.StatusConflict, state.CodeConflict,
			"the cluster is being upgraded; try again ten minutes after all nodes run this version")
	}
	_, err := c.Propose(ctx, state.RaiseLevel{Level: need})
	if errors.Is(err, state.ErrUnavailable) {
		return web.NewProblem(http.StatusConflict, state.CodeConflict,
			fmt.Sprintf("this requires level %d; try again when every member runs this version and answers (`sluice cluster status`)", need))
	}
	return err
}
