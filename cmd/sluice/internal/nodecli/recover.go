package nodecli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/backup/recovery"
)

// RecoverCommand is `sluice cluster recover`.
type RecoverCommand struct {
	Config    string `required:"" placeholder:"FILE" help:"Configuration of the one surviving node. The node must be stopped."`
	Yes       bool   `help:"Perform the recovery. Without this flag, only show what would happen."`
	DeadSince string `placeholder:"TIME" help:"The last time that any other node ran: RFC 3339, a date in UTC, or an age such as 10m or 3d (default: now)."`
	Output    string `enum:"text,json" default:"text" help:"Output format: text or json."`
}

// Run works on the node's directory, not by way of a running node: there is no majority that could decide anything.
func (c *RecoverCommand) Run(ctx context.Context, env shell.Env) error {
	cfg, err := loadConfig(c.Config, env)
	if err != nil {
		return err
	}
	o := recovery.Options{Apply: c.Yes, Logger: newLogger(cfg.Log, new(slog.LevelVar), env), Enter: asOwner(c.Config)}
	if c.DeadSince != "" {
		if o.DeadSince, err = shell.Moment(env, "--dead-since", c.DeadSince, time.Now()); err != nil {
			return err
		}
	}
	// A signal must not leave the temporary copy behind. After the first change, the recovery goes on to its end.
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	recovery, err := recovery.Recover(ctx, cfg, o)
	if err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	stdout := shell.Escaping(env.Stdout)
	if c.Output == "json" {
		encoder := json.NewEncoder(stdout)
		encoder.SetIndent("", "  ")
		return encoder.Encode(recovery)
	}
	return writeRecovery(stdout, recovery)
}

// writeFindings says what the recovery has found, and what it costs.
func writeFindings(w io.Writer, r recovery.Recovery) {
	fmt.Fprintf(w, "its log ends with entry %d of term %d; of several nodes that are left, recover the one with the highest term, and of those the one with the last entry\n", r.LastIndex, r.LastTerm)
	if r.Diverged {
		fmt.Fprintln(w, "! this node's data differed from that of the majority, so it may be missing a revocation or a grant: recover any other node instead, if one is left")
	}
	fmt.Fprintf(w, "the cluster had %d members:\n", len(r.Members))
	for _, m := range r.Members {
		fate := "lost: it can return only as a new node, after its directory is moved aside"
		if m.ID == r.Node {
			fate = "continues, alone at first"
		}
		role := "voter"
		if !m.Voter {
			role = "nonvoter"
		}
		fmt.Fprintf(w, "  %s  %s  %s  %s\n", m.ID, role, m.Address, fate)
	}
	if r.Quotas {
		fmt.Fprintln(w, "quotas continue from this node's log. The lost nodes' allowances count as spent: by default at most 1 % of a quota for each node")
		fmt.Fprintln(w, "what follows about windows concerns only rates, such as limits of up to an hour, and days by address")
	}
	fmt.Fprintf(w, "the lost nodes may have spent in windows that began before %s, so their shares of those windows are lost\n", r.SharesFrom.Format(time.RFC3339))
	for _, lost := range r.LostShares {
		fmt.Fprintf(w, "! %s\n", lost.LossText())
	}
	if len(r.Lost) > 0 && r.NoSharesFrom.Before(r.SharesFrom) {
		fmt.Fprintf(w, "! windows that began since %s have no share on this node. Their clients get 429 for up to one window: until %s with a minute, %s with a day\n",
			r.NoSharesFrom.Format(time.RFC3339), r.SharesFrom.Add(time.Minute).Format(time.RFC3339), r.SharesFrom.Add(24*time.Hour).Format(time.RFC3339))
		if !r.Done {
			fmt.Fprintln(w, "If you know when the last other node stopped, give it as --dead-since: the wait then counts from that time.")
		}
	}
	if r.Quotas && len(r.Lost) > 0 {
		fmt.Fprintln(w, "> once the node runs, `sluice limits restore` gives the lost shares back, and says by how much limits can then be exceeded")
	}
}

func writeRecovery(w io.Writer, r recovery.Recovery) error {
	fmt.Fprintf(w, "node %s of the cluster %s\n", r.Node, r.Cluster)
	if r.Incomplete {
		fmt.Fprintln(w, "> an earlier version has begun this recovery, and kept no figures: once the node runs, `sluice cluster status` shows which shares are lost")
	} else {
		writeFindings(w, r)
	}
	lines := []string{
		"What the others acknowledged and this node never got is gone, revocations among it. Nothing was changed.",
		"No leader responds at any address that this node knows. Make sure that no other node of this cluster runs or will be started with its data, then repeat the command with --yes.",
	}
	if r.Done {
		lines = []string{
			fmt.Sprintf("It is the cluster %s now. What was there before is in %s.", r.Becomes, r.Backup),
			"Start the node, then let new nodes join it: sluice cluster add. On a machine that you reuse, move the data directory aside first.",
		}
	}
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	return err
}
