package limitcli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// BlockCommand is `sluice block`.
type BlockCommand struct {
	Add    blockAddCommand    `cmd:"" help:"Refuse all requests from an address or a network, on all nodes."`
	List   blockListCommand   `cmd:"" help:"List the blocked networks."`
	Remove blockRemoveCommand `cmd:"" help:"End a block."`
}

func checkNetwork(text string) error {
	if _, err := adminapi.ParseNetwork(text); err != nil {
		return shell.Usagef("the network %v", err)
	}
	return nil
}

type blockAddCommand struct {
	Network string         `arg:"" help:"An IPv4 or IPv6 address, or a prefix as in 203.0.113.0/24."`
	For     *time.Duration `placeholder:"DURATION" help:"How long the block lasts, as in 1h. Default: until it is removed."`
	Note    string         `placeholder:"TEXT" help:"Reason, for the list and the audit log."`
	adminclient.Flags
}

// Run blocks the network.
func (c *blockAddCommand) Run(ctx context.Context, env shell.Env) error {
	if err := checkNetwork(c.Network); err != nil {
		return err
	}
	body := adminapi.BlockRequest{Network: c.Network, Note: c.Note}
	if c.For != nil {
		if body.Seconds = int64(*c.For / time.Second); body.Seconds < 1 {
			return shell.Usagef("--for: want at least 1s")
		}
	}
	req := adminclient.NewRequest(adminapi.AddBlock, body, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, b adminapi.Block) error {
		_, err := fmt.Fprintf(w, "%s is blocked until %s\n", b.Network, cmp.Or(shell.TextOf(b.ExpiresAt), "the block is removed"))
		return err
	})
}

type blockListCommand struct{ adminclient.Flags }

// Run prints the blocks in force.
func (c *blockListCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.ListBlocks, nil, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, page operator.Page[adminapi.Block]) error {
		rows := [][]string{{"NETWORK", "SINCE", "UNTIL", "NOTE"}}
		for _, b := range page.Data {
			rows = append(rows, []string{b.Network, b.CreatedAt, shell.OrDash(shell.TextOf(b.ExpiresAt)), shell.OrDash(b.Note)})
		}
		return shell.WriteRows(w, rows)
	})
}

type blockRemoveCommand struct {
	Network string `arg:"" help:"The address or prefix, as it was blocked."`
	Note    string `placeholder:"TEXT" help:"Reason, for the audit log."`
	adminclient.Flags
}

// Run removes the block.
func (c *blockRemoveCommand) Run(ctx context.Context, env shell.Env) error {
	if err := checkNetwork(c.Network); err != nil {
		return err
	}
	req := adminclient.NewRequest(adminapi.RemoveBlock, adminapi.UnblockRequest{Network: c.Network, Note: c.Note}, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, u adminapi.Unblocked) error {
		_, err := fmt.Fprintf(w, "the block of %s is removed\n", u.Network)
		return err
	})
}
