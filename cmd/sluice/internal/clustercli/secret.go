package clustercli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/secret"
)

// SecretCommand is `sluice secret`.
type SecretCommand struct {
	New     secretNewCommand     `cmd:"" help:"Print a new secret, for secrets.cluster_file or secrets.key_file."`
	Convert secretConvertCommand `cmd:"" help:"Convert a secret's file that has quotes or other text into an equivalent plain secret."`
	Status  secretStatusCommand  `cmd:"" help:"Show which key encrypts secrets at rest, which keys each node has, and which can be removed."`
	Rotate  secretRotateCommand  `cmd:"" help:"Re-encrypt secrets at rest with the key that is now in secrets.key_file."`
}

type secretConvertCommand struct {
	File string `arg:"" help:"The exact file that the cluster was formed with; '-' is standard input."`
}

// Run prints a secret, which the caller has already.
func (c *secretConvertCommand) Run(env shell.Env) error {
	in, _, err := shell.OpenInput(env, c.File)
	if err != nil {
		return shell.Usagef("%v", err)
	}
	defer in.Close()
	text, err := io.ReadAll(io.LimitReader(in, 1<<20))
	if err != nil {
		return fmt.Errorf("read %s: %w", c.File, err)
	}
	secret, err := secret.TextSecret(text)
	if err != nil {
		return shell.Usagef("%v", err)
	}
	_, err = fmt.Fprintln(env.Stdout, secret)
	return err
}

type secretStatusCommand struct {
	adminclient.Flags
}

// Run prints how secrets at rest are sealed. It fails if something is wrong.
func (c *secretStatusCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.GetSecrets, nil, 10*time.Second)
	status, err := adminclient.FetchAndPrint(ctx, &c.Flags, env, req, writeSecretsStatus)
	if err != nil {
		return err
	}
	if wrong := len(status.Problems); wrong > 0 {
		return wrongThings(wrong)
	}
	return nil
}

func writeSecretsStatus(w io.Writer, s adminapi.SecretsStatus) error {
	fmt.Fprintf(w, "secrets are sealed under key %s\n", s.Key)
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "NODE\tNAME\tALIVE\tKEYS")
	for _, n := range s.Nodes {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", n.ID, shell.OrDash(n.Name), shell.YesNo(n.Alive), shell.OrDash(strings.Join(n.Keys, " ")))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	switch p := s.Progress; {
	case p == nil:
		fmt.Fprintln(w, "no leader reports the progress of re-encryption with this key")
	case p.Done:
		fmt.Fprintf(w, "all %d records are sealed under it\n", p.Records)
	default:
		fmt.Fprintf(w, "%s\n", sealingText(p))
	}
	if len(s.Unused) > 0 {
		fmt.Fprintf(w, "not needed any more by the nodes, so take it out of secrets.previous_key_file: %s\n", strings.Join(s.Unused, " "))
		fmt.Fprintln(w, "keep a copy outside the cluster: a backup from before the rotation cannot be restored without it")
	}
	if s.Configured != s.Key {
		fmt.Fprintf(w, "`sluice secret rotate` would seal under %s\n", s.Configured)
	}
	writePreviousCluster(w, &s)
	for _, p := range s.Problems {
		fmt.Fprintf(w, "! %s\n", p)
	}
	return nil
}

func sealingText(p *adminapi.SecretsProgress) string {
	return fmt.Sprintf("re-encrypting with key %s: %d of %d records checked, %d changed. Wait, and keep the previous keys: "+
		"the leader confirms the result about a minute after the last change, and a new leader begins again", p.Key, p.Checked, p.Records, p.Resealed)
}

// writeSealing adds a running re-encryption to the cluster's status. It leaves out a new leader that only confirms a finished one.
func writeSealing(w io.Writer, s *adminapi.SecretsStatus) {
	several := slices.ContainsFunc(s.Nodes, func(n adminapi.SecretsNode) bool { return len(n.Keys) > 1 })
	if p := s.Progress; several && p != nil && !p.Done && (p.Resealed > 0 || p.Checked < p.Records) {
		fmt.Fprintln(w, sealingText(p))
	}
	writePreviousCluster(w, s)
}

// writePreviousCluster names the nodes at which an old cluster secret still works.
func writePreviousCluster(w io.Writer, s *adminapi.SecretsStatus) {
	var names []string
	for _, n := range s.Nodes {
		if n.PreviousCluster {
			names = append(names, cmp.Or(n.Name, n.ID))
		}
	}
	if len(names) > 0 {
		slices.Sort(names)
		fmt.Fprintf(w, "a previous cluster secret still works at %s: once all nodes have the new one, empty secrets.previous_cluster_file and restart them in turn\n",
			strings.Join(names, ", "))
	}
}

type secretRotateCommand struct {
	Force bool `help:"Continue even if some nodes do not respond. They cannot restart without the key."`
	adminclient.Flags
}

// Run makes the cluster encrypt with the called node's first key.
func (c *secretRotateCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.RotateSecretsKey, adminapi.RotateSecrets{Force: c.Force}, 30*time.Second)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, done adminapi.RotatedSecrets) error {
		_, err := fmt.Fprintf(w, "secrets are sealed under %s from now on; %s is needed until `sluice secret status` says that it is not. "+
			"Older backups need it for as long as you keep them\n", done.Key, done.Previous)
		return err
	})
}

type secretNewCommand struct{}

func (secretNewCommand) Run(env shell.Env) error {
	_, err := fmt.Fprintln(env.Stdout, secret.New())
	return err
}
