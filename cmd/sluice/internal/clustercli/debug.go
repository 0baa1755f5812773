package clustercli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"time"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/admin/diagnosis"
	"sluice/node/adminapi"
)

// DebugCommand is `sluice debug`.
type DebugCommand struct {
	File string        `arg:"" optional:"" help:"The ZIP archive to write (default: sluice-debug-TIME.zip); - for standard output. An existing file is not replaced."`
	Out  string        `placeholder:"FILE" help:"Alternative to the file argument."`
	CPU  time.Duration `name:"cpu" default:"5s" help:"Duration of the nodes' CPU profiles (up to 10s); 0s for no CPU profile."`
	adminclient.Flags
}

// debugArchive is what `sluice debug` prints.
type debugArchive struct {
	File  string `json:"file"`
	Bytes int64  `json:"bytes"`
	diagnosis.Summary
}

// Run succeeds even if nodes are missing: that is when the archive is needed.
func (c *DebugCommand) Run(ctx context.Context, env shell.Env) error {
	if c.File == "" && c.Out == "" {
		c.File = "sluice-debug-" + time.Now().UTC().Format("20060102T150405Z") + ".zip"
	}
	path, err := shell.OneFile(c.File, c.Out, "out")
	if err != nil {
		return err
	}
	if err := shell.CheckBinaryOutput(env, path); err != nil {
		return err
	}
	if c.CPU < 0 || c.CPU > diagnosis.MaxCPU {
		return shell.Usagef("--cpu: want 0s to %v, not %v", diagnosis.MaxCPU, c.CPU)
	}
	client, ctx, cancel, err := c.Begin(ctx, env, 2*time.Minute)
	if err != nil {
		return err
	}
	defer cancel()
	var out debugArchive
	if path == "-" {
		out, err = c.download(ctx, client, env.Stdout)
		env.Stdout = env.Stderr
	} else {
		out, err = c.save(ctx, client, path)
	}
	if err != nil {
		return err
	}
	out.File = path
	return c.Print(env, out, out.write)
}

// save creates the file first, so that a wrong path is told at once. After an error there is no file.
func (c *DebugCommand) save(ctx context.Context, client *adminclient.Client, path string) (debugArchive, error) {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return debugArchive{}, shell.Usagef("%v: name another file", err)
	}
	out, err := c.download(ctx, client, file)
	if err = errors.Join(err, file.Close()); err != nil {
		return out, errors.Join(err, os.Remove(path))
	}
	return out, nil
}

// download writes the archive to w, if it is complete.
func (c *DebugCommand) download(ctx context.Context, client *adminclient.Client, w io.Writer) (out debugArchive, err error) {
	answer, err := client.Download(ctx, adminapi.Debug, url.Values{"cpu": {c.CPU.String()}})
	if err != nil {
		return out, err
	}
	defer answer.Close()
	archive, err := io.ReadAll(io.LimitReader(answer, adminclient.MaxAnswer))
	if err == nil {
		out.Summary, err = diagnosis.ReadSummary(archive)
	}
	if err != nil {
		return out, fmt.Errorf("call %s: %w", client.Name, err)
	}
	out.Bytes = int64(len(archive))
	_, err = w.Write(archive)
	return out, err
}

func (a debugArchive) write(w io.Writer) error {
	answered := 0
	for _, n := range a.Nodes {
		if n.Answered {
			answered++
		}
		for _, problem := range n.Problems {
			fmt.Fprintf(w, "%s: %s\n", n.Name, problem)
		}
	}
	fmt.Fprintf(w, "%s: %s, %d of %d nodes\n", a.File, shell.ByteCount(a.Bytes), answered, len(a.Nodes))
	if answered < len(a.Nodes) {
		fmt.Fprintln(w, "Fetch the logs of the missing nodes from their machines.")
	}
	_, err := fmt.Fprintln(w, "Secrets are left out. Host names, addresses and ids are not: look inside before you pass it on.")
	return err
}
