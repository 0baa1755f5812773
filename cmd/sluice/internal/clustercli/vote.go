package clustercli

import (
	"context"
	"fmt"
	"io"
	"time"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

type clusterPromoteCommand struct {
	Node  string `arg:"" help:"The node's id, or its name if that is unique."`
	Force bool   `help:"Promote the node without waiting for membership.stabilization_time."`
	adminclient.Flags
}

// Run waits until the change is committed.
func (c *clusterPromoteCommand) Run(ctx context.Context, env shell.Env) error {
	return changeVote(ctx, env, &c.Flags, adminapi.PromoteMember, adminapi.ChangeVote{Node: c.Node, Force: c.Force})
}

type clusterDemoteCommand struct {
	Node  string `arg:"" help:"The node's id, or its name if that is unique."`
	Force bool   `help:"Demote the node even if fewer than membership.min_voters remain, or no reachable majority remains."`
	adminclient.Flags
}

// Run waits until the change is committed.
func (c *clusterDemoteCommand) Run(ctx context.Context, env shell.Env) error {
	return changeVote(ctx, env, &c.Flags, adminapi.DemoteMember, adminapi.ChangeVote{Node: c.Node, Force: c.Force})
}

func changeVote(ctx context.Context, env shell.Env, flags *adminclient.Flags, call adminapi.Call[adminapi.ChangeVote, adminapi.ChangedVote], in adminapi.ChangeVote) error {
	req := adminclient.NewRequest(call, in, 30*time.Second)
	return adminclient.PrintAnswer(ctx, flags, env, req, func(w io.Writer, changed adminapi.ChangedVote) error {
		text := "%s votes\n"
		if !changed.Voter {
			text = "%s listens, validates and limits, and does not vote\n"
		}
		_, err := fmt.Fprintf(w, text, changed.Node)
		return err
	})
}
