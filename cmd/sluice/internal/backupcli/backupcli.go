// Package backupcli contains the commands that move a cluster's contents: backup, restore, export and import.
//
// A file gets its final name only when it is complete, and an existing file is not replaced. A backup's secret key never leaves
// this machine.
package backupcli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"text/tabwriter"
	"time"

	"filippo.io/age"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/limiter/base/durable"
	"sluice/node/adminapi"
	"sluice/raftfsm/backupfile"
)

// backupTimeout is how long a backup or a restore may take unless --timeout says otherwise.
const backupTimeout = time.Hour

// Command is `sluice backup`.
type Command struct {
	Make   backupMakeCommand   `cmd:"" default:"withargs" help:"Write a backup of the cluster to FILE, or to standard output (-)."`
	Verify backupVerifyCommand `cmd:"" help:"Verify a whole backup and describe its contents."`
	Export backupExportCommand `cmd:"" help:"Print an organization, an owner or a user of a backup as lines for sluice import, to undo a deletion."`
	Key    backupKeyCommand    `cmd:"" help:"Print a new backup key, to be stored in a separate file."`
}

type backupMakeCommand struct {
	File        string   `arg:"" optional:"" help:"Output file; - for standard output. An existing file is not replaced."`
	Out         string   `placeholder:"FILE" help:"Alternative to the file argument."`
	KeyFile     []string `placeholder:"FILE" help:"Encrypt for the age keys in this file instead of the node's backup.key_file. Public keys are enough."`
	Unencrypted bool     `help:"Do not encrypt, even if the node has a backup.key_file."`
	Stale       bool     `help:"Back up the node's state even if no leader confirms that it is up to date."`
	adminclient.Flags
}

// Run writes to a temporary file and renames it, so a file with the final name is always complete.
func (c *backupMakeCommand) Run(ctx context.Context, env shell.Env) (err error) {
	path, err := shell.OneFile(c.File, c.Out, "out")
	if err != nil {
		return err
	}
	if err := shell.CheckBinaryOutput(env, path); err != nil {
		return err
	}
	query := url.Values{}
	for _, file := range c.KeyFile {
		key, err := backupfile.ReadKeyFile(file)
		if err != nil {
			return shell.Usagef("--key-file: %v", err)
		}
		for _, r := range key.Recipients {
			public, ok := r.(fmt.Stringer)
			if !ok {
				return shell.Usagef("--key-file: %s: a key of an unknown kind", file)
			}
			query.Add("recipient", public.String())
		}
	}
	if c.Unencrypted {
		query.Set("unencrypted", "true")
	}
	if c.Stale {
		query.Set("stale", "true")
	}
	client, ctx, cancel, err := c.Begin(ctx, env, backupTimeout)
	if err != nil {
		return err
	}
	defer cancel()
	if path != "-" {
		// Better told now than after the transfer.
		if _, err := os.Lstat(path); err == nil {
			return shell.Usagef("%s exists", path)
		}
	}
	answer, err := client.Download(ctx, adminapi.Backup, query)
	if err != nil {
		return err
	}
	defer answer.Close()
	p := shell.NewProgress(env, "backup", 0, shell.ByteCount)
	header, err := saveBackup(env.Stdout, path, io.TeeReader(answer, p))
	p.End()
	if err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	// To standard error if the backup itself goes to standard output.
	if path == "-" {
		env.Stdout = env.Stderr
	}
	return c.Print(env, header, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s: %s, %s\n", path, shell.ByteCount(p.Done()), describe(header))
		return err
	})
}

// saveBackup copies a backup and checks it on the way, as far as that goes without a key.
func saveBackup(stdout io.Writer, path string, from io.Reader) (backupfile.Header, error) {
	if path == "-" {
		return copyBackup(stdout, from)
	}
	file, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*.tmp") // 0600
	if err != nil {
		return backupfile.Header{}, err
	}
	var header backupfile.Header
	err = durable.Replace(path, file, func() (err error) {
		header, err = copyBackup(&backupfile.Paced{File: file}, from) // it may be on a node's disk
		return err
	})
	return header, err
}

func copyBackup(to io.Writer, from io.Reader) (backupfile.Header, error) {
	reader, writer := io.Pipe()
	type found struct {
		header backupfile.Header
		err    error
	}
	checked := make(chan found, 1)
	go func() {
		header, err := backupfile.Check(reader)
		reader.CloseWithError(err)
		checked <- found{header, err}
	}()
	_, err := io.Copy(io.MultiWriter(to, writer), from)
	writer.CloseWithError(err)
	result := <-checked
	err = cmp.Or(err, result.err)
	return result.header, err
}

func describe(h backupfile.Header) string {
	encrypted := "not encrypted"
	if h.Encrypted() {
		encrypted = "encrypted"
	}
	usage := "recent usage may be missing"
	if !h.UsageCompleteUntil.IsZero() {
		usage = "usage complete until " + h.UsageCompleteUntil.Format(time.RFC3339)
	}
	return fmt.Sprintf("cluster %s (%s) at index %d, %s by %s, Sluice %s, %s, %s",
		h.Cluster, h.ClusterID, h.Index, h.CreatedAt.Format(time.RFC3339), h.NodeID, h.Version, usage, encrypted)
}

type backupVerifyCommand struct {
	File    string   `arg:"" help:"The backup; - for standard input."`
	KeyFile []string `placeholder:"FILE" help:"Key for an encrypted backup; - if it comes before the backup on standard input. Without the key, only the checksum is verified."`
	Output  string   `enum:"text,json" default:"text" help:"Output format: text or json."`
}

// verified is what verify prints.
type verified struct {
	Header backupfile.Header `json:"header"`
	// Contents is null if the backup is encrypted and no key was given.
	Contents *backupfile.Summary `json:"contents"`
}

// Run reads the backup to its end.
func (c *backupVerifyCommand) Run(env shell.Env) error {
	in, err := openInput(env, c.File, c.KeyFile)
	if err != nil {
		return err
	}
	defer in.Close()
	p := shell.NewProgress(env, "verify", in.size, shell.ByteCount)
	header, contents, err := backupfile.Inspect(io.TeeReader(in, p), in.identities)
	p.End()
	if err != nil {
		return fmt.Errorf("%s: %w", in.name, err)
	}
	out := verified{Header: header}
	if contents.Sections != nil {
		summary := backupfile.Summarize(contents)
		out.Contents = &summary
	}
	flags := adminclient.Flags{Output: c.Output}
	return flags.Print(env, out, func(w io.Writer) error {
		fmt.Fprintf(w, "%s\n", describe(header))
		if out.Contents == nil {
			_, err := fmt.Fprintln(w, "the checksum is right; the contents cannot be inspected without --key-file")
			return err
		}
		return writeSummary(w, *out.Contents)
	})
}

// identitiesOf reads keys to decrypt with.
func identitiesOf(files []string) (identities []age.Identity, err error) {
	for _, file := range files {
		key, err := backupfile.ReadKeyFile(file)
		if err != nil {
			return nil, shell.Usagef("--key-file: %v", err)
		}
		if len(key.Identities) == 0 {
			return nil, shell.Usagef("--key-file: %s contains only public keys, which cannot decrypt", file)
		}
		identities = append(identities, key.Identities...)
	}
	return identities, nil
}

func writeSummary(w io.Writer, s backupfile.Summary) error {
	fmt.Fprintf(w, "cluster %s, index %d, %s\ncontent hash %s\n", s.ClusterID, s.Index, s.At.Format(time.RFC3339), s.ContentHash)
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "SECTION\tRECORDS\tIN HASH\tSHA-256")
	for _, section := range s.Sections {
		fmt.Fprintf(table, "%s\t%d\t%s\t%s\n", section.Name, section.Records, shell.YesNo(section.InHash), section.SHA256)
	}
	return table.Flush()
}

type backupKeyCommand struct{}

// Run prints the text of a key file.
func (c *backupKeyCommand) Run(env shell.Env) error {
	text, _, err := backupfile.NewKey()
	if err != nil {
		return err
	}
	_, err = io.WriteString(env.Stdout, text)
	return err
}

// ContentsCommand is `sluice cluster contents`.
type ContentsCommand struct {
	adminclient.Flags
}

// Run asks one node to summarize its whole state.
func (c *ContentsCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.GetContents, nil, 5*time.Minute)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, writeSummary)
}
