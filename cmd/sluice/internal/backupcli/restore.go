package backupcli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"time"

	"filippo.io/age"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/backupfile"
)

// RestoreCommand is `sluice restore`.
type RestoreCommand struct {
	File           string   `arg:"" optional:"" help:"The backup."`
	From           string   `placeholder:"FILE" help:"Alternative to the file argument."`
	KeyFile        []string `placeholder:"FILE" help:"Key for an encrypted backup."`
	Force          bool     `help:"Replace the cluster's existing accounts; requires --yes-replace."`
	YesReplace     string   `placeholder:"CLUSTERID" help:"The id of the cluster whose accounts are to be replaced, as sluice cluster status shows it."`
	RevokeSessions bool     `help:"End all sessions in the backup, so that every user must sign in again."`
	adminclient.Flags
}

// Run checks the backup whole, and only then sends it, decrypted, to a node.
func (c *RestoreCommand) Run(ctx context.Context, env shell.Env) error {
	path, err := shell.OneFile(c.File, c.From, "from")
	if err != nil {
		return err
	}
	if c.Force != (c.YesReplace != "") {
		return shell.Usagef("--force and --yes-replace CLUSTERID go together")
	}
	if path == "-" {
		return shell.Usagef("a backup is read twice, first to check it: name a file")
	}
	identities, err := identitiesOf(c.KeyFile)
	if err != nil {
		return err
	}
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	client, ctx, cancel, err := c.Begin(ctx, env, backupTimeout)
	if err != nil {
		return err
	}
	defer cancel()
	var size int64
	if info, err := file.Stat(); err == nil {
		size = info.Size()
	}
	p := shell.NewProgress(env, "check", size, shell.ByteCount)
	header, contents, err := backupfile.Inspect(io.TeeReader(file, p), identities)
	p.End()
	if err == nil && contents.Sections == nil {
		err = backupfile.ErrKeyNeeded
	}
	if err != nil {
		return fmt.Errorf("%s: %w: nothing was changed", path, err)
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	query := url.Values{}
	if c.YesReplace != "" {
		query.Set("replace", c.YesReplace)
	}
	if c.RevokeSessions {
		query.Set("revoke_sessions", "true")
	}
	p = shell.NewProgress(env, "restore", size, shell.ByteCount)
	restored, err := sendBackup(ctx, client, query, io.TeeReader(file, p), identities)
	p.End()
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	return c.Print(env, restored, func(w io.Writer) error {
		fmt.Fprintf(w, "%s now has what this backup holds: %s\n", restored.Cluster, describe(header))
		fmt.Fprintln(w, quotasNote(backupfile.HasQuotas(contents), header.ClusterID == restored.Cluster))
		if header.ClusterID != restored.Cluster {
			fmt.Fprintln(w, "! a backup has no counts or debts of rates, such as days by address or in the check API: in another cluster, they begin again")
		} else {
			fmt.Fprintf(w, "! later revocations, suspensions, removals, blocks and plans are undone; to list them: "+
				"sluice audit --since %s --result success --limit 100000\n", header.CreatedAt.Format(time.RFC3339))
		}
		return writeSummary(w, restored.Holds)
	})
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

// sendBackup decrypts on the way: a backup's secret key stays on this machine.
func sendBackup(ctx context.Context, client *adminclient.Client, query url.Values, from io.Reader, identities []age.Identity) (restored adminapi.Restored, err error) {
	b, err := backupfile.Open(from, identities)
	if err != nil {
		return restored, err
	}
	reader, writer := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := backupfile.Write(writer, b.Header, nil, func(w io.Writer) error {
			_, err := io.Copy(w, b)
			return errors.Join(err, b.Finish())
		})
		writer.CloseWithError(err)
		written <- err
	}()
	restored, err = adminclient.Upload(ctx, client, adminapi.Restore, query, "application/octet-stream", reader)
	reader.CloseWithError(err)
	if source := <-written; err == nil && source != nil {
		err = source
	}
	return restored, err
}
