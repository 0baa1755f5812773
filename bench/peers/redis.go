package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"sluice/bench/local"
)

// frontVariable makes a test binary act as this program. Nodes inherit it, and would refuse a name that begins with SLUICE_.
const frontVariable = "PEERS_CHILD"

// redisSetup describes Redis on a number of machines. Each has a front. The first has the primary, and each other one a replica.
type redisSetup struct {
	machines int
	// durable makes each Redis keep an append-only file, and sync it every second.
	durable    bool
	frontFlags []string
}

func startRedis(ctx context.Context, p *plan, dir string) (*server, error) {
	return startRedisWith(ctx, p, dir)
}

// startRedisWith starts one Redis without persistence, and its front, which gets these further flags.
func startRedisWith(ctx context.Context, p *plan, dir string, flags ...string) (*server, error) {
	return redisSetup{machines: 1, frontFlags: flags}.start(ctx, p, dir)
}

// start starts all processes, and waits until the replicas follow the primary.
func (r redisSetup) start(ctx context.Context, p *plan, dir string) (_ *server, err error) {
	program, err := local.Find("redis-server", "redis-server")
	if err != nil {
		return nil, err
	}
	s := &server{version: local.VersionOf(ctx, program, "--version"), keys: madeUp(p.keys)}
	defer func() {
		if err != nil {
			s.stop()
		}
	}()
	for i := range r.machines {
		if err := r.addRedis(ctx, s, program, filepath.Join(dir, redisName+strconv.Itoa(i))); err != nil {
			return nil, err
		}
	}
	if err := awaitReplicas(ctx, s); err != nil {
		return nil, err
	}
	for range r.machines {
		if err := r.addFront(ctx, p, s); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// addRedis starts the primary of s, or a replica if s has a primary.
func (r redisSetup) addRedis(ctx context.Context, s *server, program, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make a directory: %w", err)
	}
	port, err := local.FreePort(1)
	if err != nil {
		return err
	}
	args := []string{"--port", strconv.Itoa(port), "--bind", "127.0.0.1", "--save", "", "--dir", dir, "--repl-diskless-sync-delay", "0"}
	if r.durable {
		args = append(args, "--appendonly", "yes", "--appendfsync", "everysec")
	}
	if len(s.redis) > 0 {
		primaryHost, primaryPort, _ := net.SplitHostPort(s.redis[0]) // local.Address has made it
		args = append(args, "--replicaof", primaryHost, primaryPort)
	}
	process, err := startProcess(program, nil, args...)
	if err != nil {
		return err
	}
	s.processes = append(s.processes, process)
	s.redis = append(s.redis, local.Address(port))
	return process.AwaitPort(ctx, local.Address(port))
}

func awaitReplicas(ctx context.Context, s *server) error {
	primary := redis.NewClient(&redis.Options{Addr: s.redis[0]})
	defer primary.Close()
	return s.processes[0].Await(ctx, func() error {
		info, err := primary.Info(ctx, "replication").Result()
		if err != nil {
			return err
		}
		online, want := strings.Count(info, "state=online"), len(s.redis)-1
		if online < want {
			return fmt.Errorf("%d of %d replicas are online", online, want)
		}
		return nil
	})
}

// addFront starts a front that asks the primary of s, and makes it a target.
func (r redisSetup) addFront(ctx context.Context, p *plan, s *server) error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	args := []string{redisFrontCommand, "-redis", s.redis[0], "-limit", strconv.FormatInt(p.limit, 10), "-window", strconv.FormatInt(p.window, 10)}
	front, err := startReady(ctx, new(server), self, []string{frontVariable + "=1"}, append(args, r.frontFlags...)...)
	if err != nil {
		return err
	}
	s.processes = append(s.processes, front.processes...)
	s.targets = append(s.targets, front.targets...)
	return nil
}
