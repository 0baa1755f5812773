// Package nodecli contains the commands that work on one node's files, without calling a cluster: node, config, cert, the hash
// worker, cluster grow and cluster recover.
//
// [Command] runs a node in this process, and turns signals into a reload or a graceful shutdown.
package nodecli

import (
	"context"
	"errors"
	"io"
	stdlog "log"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"sluice/authapi/base/memory"
	"sluice/cmd/sluice/internal/devcluster"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node"
	"sluice/node/config"
)

// Command is `sluice node`.
type Command struct {
	Config     string `placeholder:"FILE" help:"The node's configuration. Required, except in the image. A restart needs no other flag."`
	WithParent bool   `hidden:"" help:"Exit immediately when standard input is closed. The process that started the node holds it open."`
}

// Run serves until SIGTERM or SIGINT, then drains. A second signal a second or more later ends the process at once.
// SIGHUP reads the configuration again and applies what can change live. It also reloads the certificates.
func (c *Command) Run(ctx context.Context, env shell.Env) error {
	// Signals come first: what arrives while the configuration is read counts too.
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	ctx, again, release := shell.UntilSignal(ctx)
	defer release()
	// On a machine, root would start the service's node by mistake, outside its unit.
	if c.Config == "" && !env.InImage() {
		return shell.Usagef("name the node's file with --config")
	}
	path, err := findConfig(c.Config, env)
	if err != nil {
		return err
	}
	c.Config = path
	cfg, err := loadConfig(c.Config, env)
	if err != nil {
		return err
	}
	orphaned := make(chan struct{})
	if c.WithParent {
		go func() {
			_, _ = io.Copy(io.Discard, env.Stdin) // an error is an end too
			close(orphaned)
		}()
	}

	level := new(slog.LevelVar)
	log := newLogger(cfg.Log, level, env)
	if limit, set := memory.Limit(); set {
		log.Info("memory is limited by the process's control group", "go_memory_limit", limit)
	}
	boundGarbage(uint64(memory.Available()))
	stdlog.SetFlags(0)
	stdlog.SetOutput(libraryLog{log})

	opened, ended := make(chan *node.Node, 1), make(chan error, 1)
	run := func() {
		n, err := node.Open(ctx, cfg, node.WithLogger(log), node.WithLogLevel(level), node.WithVersion(env.Build.Version), node.WithHashWorker(hashWorkerOf()),
			node.WithEchoUpstream(devcluster.EchoURL(&cfg, c.Config)), node.WithContainer(env.InImage()))
		switch {
		case err == nil:
			opened <- n
			err = n.Run(ctx)
		case ctx.Err() != nil && errors.Is(err, context.Canceled):
			err = nil // stopped before it had started
		}
		if node.NeedsOperator(err) {
			err = shell.Usagef("%v", err)
		}
		ended <- err
	}
	go run()
	var n *node.Node
	for {
		select {
		case n = <-opened:
		case err := <-ended:
			if !errors.Is(err, node.ErrRejoin) {
				return err
			}
			n = nil
			go run()
		case <-orphaned:
			return errors.New("the process that started this node has ended")
		case <-again:
			return errors.New("stopped at the second signal, without a graceful shutdown")
		case <-hangups:
			c.reload(n, level, log, env)
		}
	}
}

// libraryLog takes what libraries say in the process's own log without being asked: net/http of an upstream that sends more than
// it announced. What they quote may be anybody's data, and stays out.
type libraryLog struct{ log *slog.Logger }

// Write implements io.Writer, for a whole message each time.
func (l libraryLog) Write(p []byte) (int, error) {
	said, _, _ := strings.Cut(string(p), `"`)
	l.log.Warn("library message", "message", strings.TrimSpace(said))
	return len(p), nil
}

// reload takes over what a running node can change. n is nil while the node starts, with what it has read before: then that is the log's
// level alone.
func (c *Command) reload(n *node.Node, level *slog.LevelVar, log *slog.Logger, env shell.Env) {
	load := func() (config.Config, error) { return config.Load(c.Config, env.Variables) }
	if n != nil {
		_ = n.Reload(load) // it has logged its error
		_ = n.ReloadCertificate()
		return
	}
	next, err := load()
	if err != nil {
		log.Error("configuration not reloaded", "error", err)
		return
	}
	level.Set(levelOf(next.Log))
	log.Info("configuration reloaded", "log_level", next.Log.Level)
}

func levelOf(c config.LogConfig) slog.Level {
	var level slog.Level
	if err := level.UnmarshalText([]byte(c.Level)); err != nil {
		return slog.LevelInfo // the configuration is checked before
	}
	return level
}

// newLogger is the node's own logger, but its level can change.
func newLogger(c config.LogConfig, level *slog.LevelVar, env shell.Env) *slog.Logger {
	level.Set(levelOf(c))
	c.Level = "debug"
	return slog.New(levelHandler{node.NewLogger(c, env.Stderr).Handler(), level})
}

// levelHandler passes on what is at least of a level that may change.
type levelHandler struct {
	slog.Handler
	level *slog.LevelVar
}

func (h levelHandler) Enabled(_ context.Context, l slog.Level) bool { return l >= h.level.Level() }

func (h levelHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return levelHandler{h.Handler.WithAttrs(attrs), h.level}
}

func (h levelHandler) WithGroup(name string) slog.Handler {
	return levelHandler{h.Handler.WithGroup(name), h.level}
}
