package node

import (
	"io"
	"log/slog"
	"net"
	"time"

	"sluice/node/cluster/consensus"
	"sluice/node/config"
	"sluice/raftfsm/state"
)

// Option changes how Open runs a node.
type Option func(*options)

type options struct {
	logger   *slog.Logger
	logLevel *slog.LevelVar // set by Reload; nil: it stays
	version  string
	level    uint64           // see WithLevel
	echo     string           // see WithEchoUpstream
	inImage  bool             // see WithContainer
	clock    func() time.Time // once the node is open, its clustertime.Clock
	given    func() time.Time // the uncorrected clock, for the limiter; nil for the system's
	fatal    func(error)
	http     net.Listener
	peer     net.Listener
	admin    net.Listener
	resolver *net.Resolver
	space    func(string) (consensus.DiskSpace, error)
	logs     func(consensus.LogStore) consensus.LogStore
	// hashWorker is a program and its arguments; "": passwords are hashed in this process.
	hashWorker     string
	hashWorkerArgs []string
}

// WithLogger sets the logger; without it the node logs to standard error as the configuration's [log] says.
func WithLogger(logger *slog.Logger) Option { return func(o *options) { o.logger = logger } }

// WithLogLevel supplies the logger's level, so that Reload can change it.
func WithLogLevel(level *slog.LevelVar) Option { return func(o *options) { o.logLevel = level } }

// WithVersion sets the version that the node shows; without it "dev".
func WithVersion(version string) Option { return func(o *options) { o.version = version } }

// Floor is the lowest level of a cluster at which this version serves.
const Floor = state.Floor

// WithLevel makes the node tell its peers that it knows only a lower level than state.Level, as a previous version would. The
// cluster's level then rises no further.
func WithLevel(level uint64) Option { return func(o *options) { o.level = min(level, state.Level) } }

// WithClock replaces time.Now where the node decides by the wall clock.
func WithClock(clock func() time.Time) Option {
	return func(o *options) { o.clock, o.given = clock, clock }
}

// WithFatal replaces the function that ends the process when replicas would diverge or the disk has failed. By default the
// process exits at once with code 3.
func WithFatal(fatal func(error)) Option { return func(o *options) { o.fatal = fatal } }

// WithDiskSpace replaces the function that reads the free space of a path's file system.
func WithDiskSpace(look func(path string) (consensus.DiskSpace, error)) Option {
	return func(o *options) { o.space = look }
}

// WithLogStore wraps Raft's log store, for example to simulate a slow or failing disk.
func WithLogStore(wrap func(consensus.LogStore) consensus.LogStore) Option {
	return func(o *options) { o.logs = wrap }
}

// WithResolver sets the resolver for the names of other nodes. The default is the system's resolver.
func WithResolver(r *net.Resolver) Option { return func(o *options) { o.resolver = r } }

// WithHTTPListener serves the public API on a listener that is open already. The node closes it.
func WithHTTPListener(ln net.Listener) Option { return func(o *options) { o.http = ln } }

// WithPeerListener takes peers on a listener that is open already. The node closes it.
func WithPeerListener(ln net.Listener) Option { return func(o *options) { o.peer = ln } }

// WithHashWorker hashes passwords in a separate process. The program at path must call hashworker.Serve, and args[0] is its name.
// By default, or if path is "", passwords are hashed in this process and compete with requests.
func WithHashWorker(path string, args []string) Option {
	return func(o *options) { o.hashWorker, o.hashWorkerArgs = path, args }
}

// NewLogger returns a logger that writes to w as log specifies. An unknown level means info, and an unknown format JSON.
func NewLogger(log config.LogConfig, w io.Writer) *slog.Logger {
	options := &slog.HandlerOptions{Level: log.SlogLevel()}
	if log.Format == "text" {
		return slog.New(slog.NewTextHandler(w, options))
	}
	return slog.New(slog.NewJSONHandler(w, options))
}

// nodeLogger names the node in every line.
func nodeLogger(logger *slog.Logger, nodeID, name string) *slog.Logger {
	logger = logger.With("node", nodeID)
	if name != "" {
		logger = logger.With("name", name)
	}
	return logger
}

// WithContainer says whether the node runs in a container. If so, a link to the operators' console also works through a port that
// is published on the host's loopback address.
func WithContainer(inside bool) Option { return func(o *options) { o.inImage = inside } }
