// Package diagnosis collects what all nodes know about themselves into one archive, for `sluice debug`.
//
// Start with [Collector.Start] and [Collector.WriteArchive]. It is needed when things are broken, so it uses neither the leader
// nor the disk. A node creates all its files concurrently and sends those that are finished in time. If a deadlock blocks its metrics,
// the stacks that show the deadlock still arrive.
//
// The archive is meant to be passed on. Its sources leave secrets out, and profiles contain stacks and counts, not memory. In
// addition, each node masks anything that looks like a credential before it sends its text files.
package diagnosis

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"regexp"
	"runtime/pprof"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"sluice/authapi/base/tick"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
)

// How long the processor is profiled by default, and at most.
const (
	DefaultCPU = 5 * time.Second
	MaxCPU     = 10 * time.Second
)

const (
	pathDiagnosis = "/v1/diagnosis"
	maxReply      = 32 << 20
	// collectTimeout is how long a node waits for its files. It ends before the peer's call does.
	collectTimeout = peer.ServerTimeout - 2*time.Second
	// profileSuffix marks the files that are not text.
	profileSuffix = ".pprof"
)

// Sources write a node's files, by their names. They are called concurrently.
type Sources map[string]func(ctx context.Context, w io.Writer) error

// Members tells who belongs to the cluster.
type Members interface {
	// Members returns all members.
	Members() []datadir.Member
	// NodeNames returns their names by id.
	NodeNames() map[string]string
}

// Collector is one node's part. It is safe for concurrent use.
type Collector struct {
	clock   func() time.Time
	client  *peer.Client
	members Members
	sources atomic.Pointer[Sources]
}

// New returns a Collector that has only profiles until Start.
func New(clock func() time.Time, client *peer.Client, members Members) *Collector {
	c := &Collector{clock: clock, client: client, members: members}
	c.sources.Store(&Sources{})
	return c
}

// Start sets the node's text files.
func (c *Collector) Start(s Sources) { c.sources.Store(&s) }

// Register adds the call of this package to the server for peers.
func (c *Collector) Register(s *peer.Server) {
	peer.Handle(s, pathDiagnosis, peer.Members, peer.MaxSmallBody, c.serve)
}

// request and file are on the wire between versions: never reuse a number.
type request struct {
	CPU time.Duration `cbor:"1,keyasint,omitempty"`
}

type file struct {
	Name  string `cbor:"1,keyasint"`
	Data  []byte `cbor:"2,keyasint,omitempty"`
	Error string `cbor:"3,keyasint,omitempty"`
}

func (c *Collector) serve(ctx context.Context, _ string, req request) ([]file, error) {
	sources := Sources{
		"goroutines.txt":       func(_ context.Context, w io.Writer) error { return pprof.Lookup("goroutine").WriteTo(w, 1) }, // 2 would show arguments
		"heap" + profileSuffix: func(_ context.Context, w io.Writer) error { return pprof.WriteHeapProfile(w) },
	}
	if req.CPU > 0 {
		sources["cpu"+profileSuffix] = func(ctx context.Context, w io.Writer) error { return profileCPU(ctx, w, min(req.CPU, MaxCPU)) }
	}
	maps.Copy(sources, *c.sources.Load())
	return sources.collect(ctx), nil
}

func profileCPU(ctx context.Context, w io.Writer, d time.Duration) error {
	if err := pprof.StartCPUProfile(w); err != nil {
		return err
	}
	defer pprof.StopCPUProfile()
	if !tick.Pause(ctx, d) {
		return ctx.Err()
	}
	return nil
}

// collect returns a file for each source, sorted by name. It leaves a source that is stuck behind.
func (s Sources) collect(ctx context.Context) []file {
	ctx, cancel := context.WithTimeout(ctx, collectTimeout)
	defer cancel()
	names, finished := slices.Sorted(maps.Keys(s)), make(chan file, len(s))
	files := make([]file, len(names))
	for i, name := range names {
		files[i] = file{Name: name, Error: "not finished in time"}
		go func() { finished <- s.run(ctx, name) }()
	}
	for range names {
		select {
		case f := <-finished:
			files[slices.Index(names, f.Name)] = f
		case <-ctx.Done():
			return files
		}
	}
	return files
}

// run makes one file. A source that panics must not end the node that is being examined.
func (s Sources) run(ctx context.Context, name string) (f file) {
	defer func() {
		if r := recover(); r != nil {
			f = failed(name, r)
		}
	}()
	var b bytes.Buffer
	if err := s[name](ctx, &b); err != nil {
		return failed(name, err)
	}
	if strings.HasSuffix(name, profileSuffix) {
		return file{Name: name, Data: b.Bytes()}
	}
	return file{Name: name, Data: mask(b.Bytes())}
}

func failed(name string, cause any) file {
	return file{Name: name, Error: strings.ToValidUTF8(string(mask(fmt.Append(nil, cause))), "?")}
}

// credentials match secrets in places that are not meant for them. The first group of each stays.
var credentials = []string{
	`(://)[^\s"'\\/]+@`,                    // a URL's user and password
	`(://[^\s"'\\?]+\?)(?:\\u|[^\s"'\\])+`, // a URL's query, in which JSON may have escaped the ampersands
	`(_(?:live|test)_)[A-Za-z0-9]{32,}`,    // an API key
	`(eyJ)[\w-]{8,}\.[\w.-]+`,              // a JWT
	`(sl(?:sec|text)_)[\w-]+`,              // from `sluice secret`
	`(AGE-SECRET-KEY-)[\w-]+`,              // a backup key
}

func mask(text []byte) []byte {
	for _, pattern := range credentials {
		text = regexp.MustCompile(pattern).ReplaceAll(text, []byte("${1}(masked)"))
	}
	return text
}
