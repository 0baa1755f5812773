package limitcli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"time"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// BlockCommand is `sluice block`.
type BlockCommand struct {
	Add    blockAddCommand    `cmd:"" help:"Refuse all requests from addresses or networks, on all nodes."`
	List   blockListCommand   `cmd:"" help:"List the blocked networks."`
	Remove blockRemoveCommand `cmd:"" help:"Unblock addresses or networks."`
}

func texts(networks []netip.Prefix) []string {
	list := make([]string, len(networks))
	for i, network := range networks {
		list[i] = network.String()
	}
	return list
}

type blockAddCommand struct {
	networkList
	For  *time.Duration `placeholder:"DURATION" help:"How long the block lasts, as in 1h. Default: until it is removed."`
	Note string         `placeholder:"TEXT" help:"Reason, for the list and the audit log."`
	adminclient.Flags
}

// Run blocks the networks.
func (c *blockAddCommand) Run(ctx context.Context, env shell.Env) error {
	networks, err := c.read(env)
	if err != nil {
		return err
	}
	body := adminapi.BlockRequest{Network: networks[0].String(), Note: c.Note}
	if c.For != nil {
		if body.Seconds = int64(*c.For / time.Second); body.Seconds < 1 {
			return shell.Usagef("--for: want at least 1s")
		}
	}
	if !c.single() {
		return c.addMany(ctx, env, networks, body.Seconds)
	}
	req := adminclient.NewRequest(adminapi.AddBlock, body, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, b adminapi.Block) error {
		_, err := fmt.Fprintf(w, "%s is blocked until %s\n", b.Network, cmp.Or(shell.TextOf(b.ExpiresAt), "the block is removed"))
		return err
	})
}

func (c *blockAddCommand) addMany(ctx context.Context, env shell.Env, networks []netip.Prefix, seconds int64) error {
	// Lists for firewalls often have the private networks, from which an API gets its proxies' requests.
	if i := slices.IndexFunc(networks, func(n netip.Prefix) bool { return n.Addr().IsPrivate() || n.Addr().IsLoopback() }); i >= 0 {
		fmt.Fprintf(env.Stderr, "sluice: the list has private networks, such as %s: check that your own services are not in them\n", networks[i])
	}
	body := adminapi.BlocksRequest{Networks: texts(networks), Seconds: seconds, Note: c.Note}
	req := adminclient.NewRequest(adminapi.AddBlocks, body, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, b adminapi.ChangedBlocks) error {
		text := fmt.Sprintf("networks blocked: %d, until %s\n", b.Count, cmp.Or(shell.TextOf(b.ExpiresAt), "the blocks are removed"))
		if b.Kept > 0 {
			text += fmt.Sprintf("already blocked for at least as long, and unchanged: %d\n", b.Kept)
		}
		_, err := io.WriteString(w, text)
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
	networkList
	Note string `placeholder:"TEXT" help:"Reason, for the audit log."`
	adminclient.Flags
}

// Run removes the blocks.
func (c *blockRemoveCommand) Run(ctx context.Context, env shell.Env) error {
	networks, err := c.read(env)
	if err != nil {
		return err
	}
	if !c.single() {
		body := adminapi.UnblocksRequest{Networks: texts(networks), Note: c.Note}
		req := adminclient.NewRequest(adminapi.RemoveBlocks, body, adminclient.DefaultTimeout)
		return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, b adminapi.ChangedBlocks) error {
			_, err := fmt.Fprintf(w, "blocks removed: %d of %d\n", b.Count, len(networks))
			return err
		})
	}
	req := adminclient.NewRequest(adminapi.RemoveBlock, adminapi.UnblockRequest{Network: networks[0].String(), Note: c.Note}, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, u adminapi.Unblocked) error {
		_, err := fmt.Fprintf(w, "the block of %s is removed\n", u.Network)
		return err
	})
}
