package backupcli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"strings"
	"time"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/raftfsm/backupfile"
)

// RestoreCommand is `sluice restore`.
type RestoreCommand struct {
	File           string   `arg:"" optional:"" help:"The backup; - for standard input."`
	From           string   `placeholder:"FILE" help:"Alternative to the file argument."`
	KeyFile        []string `placeholder:"FILE" help:"Key for an encrypted backup; - if it comes before the backup on standard input."`
	Force          bool     `help:"Replace the cluster's existing accounts; requires --yes-replace. On a terminal, the command first shows what would be lost, and asks."`
	YesReplace     string   `placeholder:"CLUSTERID" help:"The id of the cluster whose accounts are to be replaced, as sluice cluster status shows it."`
	RevokeSessions bool     `help:"Revoke all sessions in the backup, so that every user must sign in again."`
	adminclient.Flags
}

// Run sends the backup to a node. The node keeps it in its data directory, and changes nothing until it has checked all of it.
// So the command needs no room for the backup, and can read a pipe.
func (c *RestoreCommand) Run(ctx context.Context, env shell.Env) error {
	path, err := shell.OneFile(c.File, c.From, "from")
	if err != nil {
		return err
	}
	if c.Force != (c.YesReplace != "") {
		return shell.Usagef("--force and --yes-replace CLUSTERID must be used together")
	}
	query := url.Values{}
	if c.YesReplace != "" {
		query.Set("replace", c.YesReplace)
	}
	if c.RevokeSessions {
		query.Set("revoke_sessions", "true")
	}
	if err := c.ask(ctx, env, path); err != nil {
		return err
	}
	restored, sent, err := c.send(ctx, env, path, query)
	if err != nil {
		return err
	}
	header := sent.header
	err = c.Print(env, restored, func(w io.Writer) error {
		for _, note := range restored.Notes {
			fmt.Fprintln(w, "! "+note)
		}
		if restored.Lost != nil {
			fmt.Fprintln(w, "! every change since the backup is lost; `sluice backup export` brings keys back from a newer backup")
		}
		fmt.Fprintf(w, "%s now has what this backup holds: %s\n", restored.Cluster, describe(header))
		fmt.Fprintln(w, quotasNote(sent.hasQuotas, header.ClusterID == restored.Cluster))
		switch {
		case restored.SigningKeysKept:
			fmt.Fprintln(w, "the cluster keeps its own signing keys")
		case restored.Lost != nil:
			fmt.Fprintln(w, "! the signing keys are the backup's: if you have retired one of them, run `sluice cluster rotate-signing-key`")
		}
		if header.ClusterID != restored.Cluster {
			fmt.Fprintln(w, "! a backup has no counts or debts of rates, such as days by address or in the check API: in another cluster, they begin again")
		} else {
			fmt.Fprintf(w, "! later revocations, suspensions, removals, blocks and plans are undone; to list them: "+
				"sluice audit --since %s --result success --limit 100000\n", header.CreatedAt.Format(time.RFC3339))
		}
		return writeSummary(w, restored.Holds)
	})
	if err != nil || len(restored.SettingsConflicts) == 0 {
		return err
	}
	return fmt.Errorf("the data is restored, but these nodes cannot run its live settings, and refuse all requests:\n  %s\n"+
		"Put missing files back. Or run `sluice settings show >settings.toml`, correct that file, and run `sluice settings apply settings.toml`",
		strings.Join(restored.SettingsConflicts, "\n  "))
}

// ask tells a user at a terminal what a restore would lose or stop, and which settings differ, and asks whether to go on. The dry run
// reads the backup, so a pipe allows no question.
func (c *RestoreCommand) ask(ctx context.Context, env shell.Env, path string) error {
	client, err := c.Client(env)
	if err != nil || !client.Asks() || path == "-" {
		return nil // the restore itself reports the error
	}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil
	}
	preview, _, err := c.send(ctx, env, path, url.Values{"dry_run": {"true"}, "replace": {c.YesReplace}})
	switch {
	case err != nil || len(preview.Warnings()) == 0:
		return err
	case !c.Force && (preview.Lost != nil || preview.SettingsConflicts != nil):
		return nil // the node's refusal says the same
	}
	return client.Confirm(ctx, "! "+strings.Join(preview.Warnings(), "\n! ")+"\nRestore the backup?")
}

// quotasNote says what a restore has done to quotas. own is true if the cluster has made the backup itself.
func quotasNote(hasQuotas, own bool) string {
	switch {
	case own:
		return "quotas keep their present counts"
	case !hasQuotas:
		return "! this backup is too old to have the counts of quotas: what its cluster served can be spent again"
	}
	return "quotas include the backup's counts and debts: what its cluster served after the backup can be spent again"
}

// startPatience is how long a restore waits for a new cluster to become ready.
const startPatience = 15 * time.Second

// sentBackup describes a backup that was read to its end. err says what is wrong with it.
type sentBackup struct {
	header    backupfile.Header
	hasQuotas bool
	err       error
}

// send uploads the backup at path. It decrypts on the way, so that the backup's secret key stays with this command.
func (c *RestoreCommand) send(ctx context.Context, env shell.Env, path string, query url.Values) (restored adminapi.Restored, sent sentBackup, err error) {
	in, err := openInput(env, path, c.KeyFile)
	if err != nil {
		return restored, sent, err
	}
	defer in.Close()
	p := shell.NewProgress(env, "restore", in.size, shell.ByteCount)
	defer p.End()
	backup, err := backupfile.Open(io.TeeReader(in, p), in.identities)
	if err != nil {
		return restored, sent, fmt.Errorf("%s: %w: nothing was changed", in.name, err)
	}
	client, ctx, cancel, err := c.Begin(ctx, env, backupTimeout)
	if err != nil {
		return restored, sent, err
	}
	defer cancel()
	if !c.Force {
		client.AwaitStart(ctx, env, min(c.Timeout/2, startPatience)) // this may be a new cluster's first command
	}
	reader, writer := io.Pipe()
	context.AfterFunc(ctx, func() { reader.Close() }) // the upload must end even if the input hangs
	done := make(chan sentBackup, 1)
	go func() {
		contents, err := backup.Decrypt(writer)
		done <- sentBackup{backup.Header, backupfile.HasQuotas(contents), err}
		writer.Close() // after an error the checksum is missing, so the node refuses the backup
	}()
	restored, err = adminclient.Upload(ctx, client.Reporting(p.Step), adminapi.Restore, query, "application/octet-stream", reader)
	if err == nil {
		reader.Close()
		sent = <-done
		return restored, sent, sent.err
	}
	select {
	case sent = <-done:
	default: // the call has failed before the end of the input
	}
	if errors.Is(sent.err, backupfile.ErrDamaged) || errors.Is(sent.err, backupfile.ErrVersion) {
		return restored, sent, fmt.Errorf("%s: %w: nothing was changed", in.name, sent.err)
	}
	if adminclient.MayHaveHappened(err) {
		// The first command waits for a switch that is under way. Until then, the audit log is that of the old state.
		err = fmt.Errorf("%w. Repeat `sluice cluster contents` until it answers. Then `sluice audit --event cluster.restored` shows whether the backup is restored", err)
	}
	return restored, sent, fmt.Errorf("restore: %w", err)
}
