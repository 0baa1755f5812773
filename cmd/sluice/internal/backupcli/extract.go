package backupcli

import (
	"fmt"
	"io"
	"time"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/shell"
	"sluice/raftfsm/backupfile"
)

// The flags are pointers, so that an empty value differs from a missing flag.
type backupExportCommand struct {
	File         string   `arg:"" help:"The backup; - for standard input."`
	Organization *string  `placeholder:"ORG" help:"Print this organization, by id or name, with its members, owners and keys. With --owner, it selects the owner's organization."`
	Owner        *string  `placeholder:"ID" help:"Print this owner with its keys."`
	User         *string  `placeholder:"USER" help:"Print this user, by id, name or address, with the memberships and the organizations that the user owns alone."`
	KeyFile      []string `placeholder:"FILE" help:"Key for an encrypted backup."`
}

// Run prints nothing before it has verified the whole backup. It calls no node.
func (c *backupExportCommand) Run(env shell.Env) error {
	what, err := c.selection()
	if err != nil {
		return err
	}
	if shell.IsTerminal(env.Stdout) {
		return shell.Usagef("the lines contain hashes of passwords and keys, so they are not printed on a terminal: add `| sluice import -`")
	}
	identities, err := identitiesOf(c.KeyFile)
	if err != nil {
		return err
	}
	from, size, err := shell.OpenInput(env, c.File)
	if err != nil {
		return err
	}
	defer from.Close()
	p := shell.NewProgress(env, "export", size, shell.ByteCount)
	header, rows, err := backupfile.Extract(io.TeeReader(from, p), identities, what)
	p.End()
	if err != nil {
		return fmt.Errorf("%s: %w", c.File, err)
	}
	if time.Since(header.CreatedAt) > operator.DeletionsKept {
		made := header.CreatedAt.Format(time.RFC3339)
		fmt.Fprintf(env.Stderr, "! this backup is older than %d days, so the import may bring back keys, passwords and members that were "+
			"revoked, replaced or removed after %s\n", operator.DeletionsKept/(24*time.Hour), made)
	}
	// A pipe may still lead to a terminal.
	return operator.WriteBackupLines(shell.Escaping(env.Stdout), rows)
}

func (c *backupExportCommand) selection() (what backupfile.Selection, err error) {
	for _, flag := range []struct {
		name      string
		given, to *string
	}{{"organization", c.Organization, &what.Organization}, {"owner", c.Owner, &what.Owner}, {"user", c.User, &what.User}} {
		if flag.given == nil {
			continue
		}
		if *flag.given == "" {
			return what, shell.Usagef("--%s is empty", flag.name)
		}
		*flag.to = *flag.given
	}
	switch others := what.Organization != "" || what.Owner != ""; {
	case what.User == "" && !others:
		return what, shell.Usagef("name what to print with --organization, --owner or --user")
	case what.User != "" && others:
		return what, shell.Usagef("--user cannot be combined with --organization or --owner")
	}
	return what, nil
}
