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
	"sluice/authapi/web"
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
	For  *time.Duration `placeholder:"DURATION" help:"How long the block lasts, as in 1h. Default: until it is removed. A longer block of the same network stays."`
	Note string         `placeholder:"TEXT" help:"Reason, for the list and the audit log."`
	adminclient.Flags
}

// Run blocks the networks.
func (c *blockAddCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.refuseTypos(); err != nil {
		return err
	}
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
	b, err := c.addOne(ctx, env, body)
	if err != nil {
		return err
	}
	return c.Print(env, b, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s is blocked until %s\n", b.Network, cmp.Or(shell.TextOf(b.ExpiresAt), "the block is removed"))
		return err
	})
}

// addOne blocks one network, unless it has a longer block. It returns the block in force.
func (c *blockAddCommand) addOne(ctx context.Context, env shell.Env, in adminapi.BlockRequest) (b adminapi.Block, err error) {
	client, ctx, cancel, err := c.Begin(ctx, env, adminclient.DefaultTimeout)
	if err != nil {
		return b, err
	}
	defer cancel()
	if in.Seconds == 0 { // no block is longer
		return adminclient.Call(ctx, client, adminapi.AddBlock, in)
	}
	// Only the call for lists keeps a longer block.
	added, err := adminclient.Call(ctx, client, adminapi.AddBlocks, adminapi.BlocksRequest{Networks: []string{in.Network}, Seconds: in.Seconds, Note: in.Note})
	if err != nil {
		return b, err
	}
	if added.Kept == 0 {
		end, _ := web.ParseTime(shell.TextOf(added.ExpiresAt))
		return adminapi.Block{Network: in.Network, CreatedAt: web.FormatTime(end - in.Seconds*1000), ExpiresAt: added.ExpiresAt, Note: web.Printable(in.Note)}, nil
	}
	fmt.Fprintf(env.Stderr, "sluice: %s already has a block that lasts at least as long, and keeps it with its note; "+
		"to shorten it, first run `sluice block remove %[1]s`\n", in.Network)
	page, err := adminclient.Call(ctx, client, adminapi.ListBlocks, nil)
	if err != nil {
		return b, err
	}
	i := slices.IndexFunc(page.Data, func(b adminapi.Block) bool { return b.Network == in.Network })
	if i < 0 {
		return b, fmt.Errorf("the block of %s has ended in the meantime: repeat the command", in.Network)
	}
	return page.Data[i], nil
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
	Note string `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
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
