package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"sluice/node"
)

type clusterPromoteCommand struct {
	Node  string `arg:"" help:"The node's id, or its name if that is unique."`
	Force bool   `help:"Promote the node without waiting for membership.stabilization_time."`
	adminFlags
}

// Run waits until the change is committed.
func (c *clusterPromoteCommand) Run(ctx context.Context, env environment) error {
	return changeVote(ctx, env, &c.adminFlags, "/v1/cluster/promote", node.ChangeVote{Node: c.Node, Force: c.Force})
}

type clusterDemoteCommand struct {
	Node  string `arg:"" help:"The node's id, or its name if that is unique."`
	Force bool   `help:"Demote the node even if fewer than membership.min_voters remain, or no reachable majority remains."`
	adminFlags
}

// Run waits until the change is committed.
func (c *clusterDemoteCommand) Run(ctx context.Context, env environment) error {
	return changeVote(ctx, env, &c.adminFlags, "/v1/cluster/demote", node.ChangeVote{Node: c.Node, Force: c.Force})
}

func changeVote(ctx context.Context, env environment, flags *adminFlags, path string, in node.ChangeVote) error {
	return printAnswer(ctx, flags, env, postRequest(path, in, 30*time.Second), func(w io.Writer, changed node.ChangedVote) error {
		text := "%s votes\n"
		if !changed.Voter {
			text = "%s listens, validates and limits, and does not vote\n"
		}
		_, err := fmt.Fprintf(w, text, changed.Node)
		return err
	})
}
