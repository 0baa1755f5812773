package local

import (
	"bufio"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/bench/apiclient"
)

// ClusterConfig describes a cluster of `sluice dev`.
type ClusterConfig struct {
	Program string // the path of sluice
	Dir     string // must be empty or missing
	Nodes   int
	// Variables are the nodes' environment, as NAME=VALUE. They override [Settings].
	Variables []string
	// Keys is the greatest number of imported keys that will be in use. A key counts once more for each limit of its owner.
	Keys int
	// Organizations is how many organizations the imported keys are divided among. Each has one user. 0 means 1.
	Organizations int
	// Owners gives each imported key its own owner. Without it, the keys are personal keys of the users.
	Owners bool
}

const (
	// defaultBuckets is the default of limits.max_buckets. One policy may fill a quarter of them.
	defaultBuckets = 1 << 22
	// fewKeys is a number of keys that fits the default with room to spare.
	fewKeys = 50_000
)

// Settings returns the variables that a measured cluster needs. They put the limits out of reach. They also give each of so
// many keys its own bucket: a node with too few buckets would count the other keys together, which is less work.
func Settings(keys int) []string {
	settings := []string{
		"SLUICE_LIMITS__ANONYMOUS__LIMIT=1000000000", "SLUICE_LIMITS__API_KEY__LIMIT=1000000000", "SLUICE_LIMITS__USER__LIMIT=1000000000",
		"SLUICE_AUTH__IMPORTED_KEY_PREFIXES=" + keyPrefix, // early releases accept no other imported keys
	}
	if keys > fewKeys {
		buckets := max(4*keys+keys/6, defaultBuckets)
		settings = append(settings, "SLUICE_LIMITS__MAX_BUCKETS="+strconv.Itoa(buckets))
	}
	return settings
}

// Cluster is a running `sluice dev`.
type Cluster struct {
	*Process
	URLs     []string // of the nodes
	Pids     []int    // of the nodes
	Imported int      // keys so far

	cfg  ClusterConfig
	port int
}

// StartCluster starts a new cluster and waits until it is ready.
func StartCluster(ctx context.Context, cfg ClusterConfig) (*Cluster, error) {
	port, err := FreePort(41) // `sluice dev` uses ports up to 40 above the first
	if err != nil {
		return nil, err
	}
	cfg.Variables, cfg.Organizations = slices.Concat(Settings(cfg.Keys), cfg.Variables), max(cfg.Organizations, 1)
	c := &Cluster{cfg: cfg, port: port}
	if err := c.Start(ctx); err != nil {
		return nil, err
	}
	return c, nil
}

// Start starts a stopped cluster again with its data, and waits until it is ready. After an error the cluster is stopped.
func (c *Cluster) Start(ctx context.Context) error {
	dev, err := Start(c.cfg.Program, c.cfg.Variables, "dev", "--nodes", strconv.Itoa(c.cfg.Nodes), "--port", strconv.Itoa(c.port), "--dir", c.cfg.Dir)
	if err != nil {
		return err
	}
	c.Process, c.Pids = dev, nil
	c.URLs, err = dev.AwaitLine(ctx)
	for i := 0; i < c.cfg.Nodes && err == nil; i++ {
		var pid int
		pid, err = readPid(c.NodePath(i) + ".pid")
		c.Pids = append(c.Pids, pid)
	}
	if err != nil {
		dev.Stop()
		return fmt.Errorf("start the cluster: %w", err)
	}
	return nil
}

func readPid(path string) (int, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(data)))
}

// NodePath returns the data directory of node i, counted from 0. Its configuration has the same path with ".toml".
func (c *Cluster) NodePath(i int) string { return filepath.Join(c.cfg.Dir, "node"+strconv.Itoa(i+1)) }

const keyPrefix = "bench-"

// AppendKey appends the secret of the imported key i, counted from 0.
func AppendKey(dst []byte, i int) []byte {
	dst = append(dst, keyPrefix+"0000000000000000000000000000000000"...)
	for at := len(dst) - 1; i > 0; at, i = at-1, i/10 {
		dst[at] = byte('0' + i%10)
	}
	return dst
}

// importAtOnce bounds the keys of one `sluice import`, so that it ends within its time limit.
const importAtOnce = 1_000_000

// ImportKeys imports keys until the cluster has so many. They have the scopes events:read and limits:check.
func (c *Cluster) ImportKeys(ctx context.Context, total int) error {
	for c.Imported < total {
		end := min(c.Imported+importAtOnce, total)
		reader, writer := io.Pipe()
		written := make(chan struct{})
		go func() {
			defer close(written)
			writer.CloseWithError(c.writeKeys(writer, c.Imported, end))
		}()
		err := c.command(ctx, reader, "import", "--timeout", "1h")
		reader.Close()
		<-written
		if err != nil {
			return fmt.Errorf("import keys: %w", err)
		}
		c.Imported = end
	}
	return nil
}

// command runs an operator's command that reads a file.
func (c *Cluster) command(ctx context.Context, file io.Reader, args ...string) error {
	run := exec.CommandContext(ctx, c.cfg.Program, append(args, "--config", c.NodePath(0)+".toml", "-")...)
	run.Env, run.Stdin = c.cfg.Variables, file
	out, err := run.CombinedOutput()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		return fmt.Errorf("%w: %s", err, out[max(len(out)-1000, 0):])
	}
	return nil
}

// writeKeys writes the lines that import the keys from first to before end, with the users that these need.
func (c *Cluster) writeKeys(w io.Writer, first, end int) error {
	out := bufio.NewWriterSize(w, 64<<10)
	for i := first; i < min(end, c.cfg.Organizations); i++ {
		fmt.Fprintf(out, `{"type":"user","username":"bench-%d","email":"bench-%[1]d@bench.example","personal_organization_id":%q}`+"\n", i, organizationID(i))
		fmt.Fprintf(out, `{"type":"organization","id":%q,"seller":true}`+"\n", organizationID(i)) // only a seller's keys have their own owners
	}
	for i := first; i < end; i++ {
		if _, err := fmt.Fprintf(out, `{"type":"api_key","name":"key %d",%s,"sha256":"%x","scopes":["events:read","limits:check"]}`+"\n",
			i, c.holder(i), sha256.Sum256(AppendKey(nil, i))); err != nil {
			return err
		}
	}
	return out.Flush()
}

func organizationID(i int) string { return fmt.Sprintf("org_%026d", i) }

// holder returns the JSON fields that say who holds key i.
func (c *Cluster) holder(i int) string {
	if c.cfg.Owners {
		return fmt.Sprintf(`"organization_id":%q,"owner":"cus_%d"`, organizationID(i%c.cfg.Organizations), i)
	}
	return fmt.Sprintf(`"owner":"bench-%d"`, i%c.cfg.Organizations)
}

// AwaitIdle waits until the nodes have finished their background work, such as the compactions after an import. A node counts
// as idle if it uses less than a tenth of a core for a second. After a minute AwaitIdle returns anyway.
func (c *Cluster) AwaitIdle(ctx context.Context) error {
	for range 60 {
		before := UsageOf(c.Pids...).CPU
		if err := apiclient.Pause(ctx, time.Second); err != nil {
			return err
		}
		if UsageOf(c.Pids...).CPU-before < time.Duration(c.cfg.Nodes)*time.Second/10 {
			break
		}
	}
	return nil
}
