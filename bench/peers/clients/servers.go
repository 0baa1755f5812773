package main

import (
	"bufio"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"sluice/cmd/sluice/sluicetest"
)

//go:embed worker.mjs
var nodeWorker []byte

// nodePackages are the fastest Redis limiter for Node.js that we know, and what builds Sluice's client.
var nodePackages = []string{"ioredis@6", "rate-limiter-flexible@11", "typescript@5.9.3", "@types/node@26", "@types/express@5", "fastify@5"}

const (
	nodes       = 3
	credentials = 20
	devPorts    = 50 // that `sluice dev` may take
	generous    = "1000000000"
)

type servers struct {
	dir     string
	job     job
	pids    map[string][]int // by contender
	started []*exec.Cmd
}

// startServers returns servers to stop, even with an error.
func startServers(ctx context.Context, o options) (s *servers, err error) {
	s = &servers{pids: map[string][]int{}}
	if s.dir, err = os.MkdirTemp("", "sluice-clients-"); err != nil {
		return s, err
	}
	if o.sluice, err = exec.LookPath(o.sluice); err != nil {
		return s, err
	}
	port, err := sluicetest.Ports(devPorts + 1)
	if err != nil {
		return s, err
	}
	if o.tls {
		s.job.Authority = filepath.Join(s.dir, "tls.crt")
		_, err = run(ctx, "", "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=bench",
			"-addext", "subjectAltName=IP:127.0.0.1", "-keyout", filepath.Join(s.dir, "tls.key"), "-out", s.job.Authority)
	}
	if err != nil {
		return s, err
	}
	return s, errors.Join(s.installNode(ctx), s.startSluice(ctx, o.sluice, port), s.startRedis(ctx, port+devPorts))
}

func run(ctx context.Context, dir, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	out, err := cmd.Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s: %w: %s%s", program, err, out, failed.Stderr)
	}
	return strings.TrimSpace(string(out)), err
}

// installNode builds the client of this checkout beside the application.
func (s *servers) installNode(ctx context.Context) error {
	client, source := filepath.Join(s.dir, "client"), "../../deploy/clients/typescript"
	err := errors.Join(os.CopyFS(filepath.Join(client, "src"), os.DirFS(source+"/src")), os.WriteFile(filepath.Join(s.dir, "worker.mjs"), nodeWorker, 0o600))
	_, copyErr := run(ctx, "", "cp", source+"/package.json", source+"/tsconfig.json", client)
	_, installErr := run(ctx, s.dir, "npm", append([]string{"install", "--prefix", s.dir, "--prefer-offline", "--ignore-scripts", "--no-audit"}, nodePackages...)...)
	_, buildErr := run(ctx, client, "../node_modules/.bin/tsc")
	return errors.Join(err, copyErr, installErr, buildErr)
}

func (s *servers) startSluice(ctx context.Context, program string, port int) error {
	dir := filepath.Join(s.dir, "cluster")
	cmd := exec.Command(program, "dev", "--nodes", strconv.Itoa(nodes), "--dir", dir, "--port", strconv.Itoa(port))
	if s.job.Authority != "" {
		cmd.Env = append(os.Environ(), "SLUICE_HTTP__TLS_CERT="+s.job.Authority, "SLUICE_HTTP__TLS_KEY="+filepath.Join(s.dir, "tls.key"),
			"SSL_CERT_FILE="+s.job.Authority)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := s.start(cmd); err != nil {
		return err
	}
	ready, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		return fmt.Errorf("sluice dev did not get ready: %w", err)
	}
	s.job.Nodes = strings.Fields(ready)[1:]
	for i := range nodes {
		text, err := os.ReadFile(filepath.Join(dir, fmt.Sprintf("node%d.pid", i+1)))
		pid, parseErr := strconv.Atoi(strings.TrimSpace(string(text)))
		if err := errors.Join(err, parseErr); err != nil {
			return err
		}
		s.pids["sluice"] = append(s.pids["sluice"], pid)
	}
	create := []string{"key", "create", "--config", filepath.Join(dir, "node1.toml"), "--limit", generous}
	s.job.Key, err = run(ctx, "", program, append(create, "service", "--scope", "limits:check", "--scope", "tokens:introspect")...)
	for i := 0; i < credentials && err == nil; i++ {
		var secret string
		secret, err = run(ctx, "", program, append(create, "customer", "--owner", strconv.Itoa(i))...)
		s.job.Credentials = append(s.job.Credentials, secret)
	}
	return err
}

func (s *servers) startRedis(ctx context.Context, port int) error {
	args := []string{"--port", strconv.Itoa(port)}
	if s.job.Authority != "" {
		args = []string{"--port", "0", "--tls-port", args[1], "--tls-cert-file", s.job.Authority, "--tls-key-file", filepath.Join(s.dir, "tls.key"), "--tls-auth-clients", "no"}
	}
	cmd := exec.Command("redis-server", append(args, "--bind", "127.0.0.1", "--save", "", "--dir", s.dir)...)
	if err := s.start(cmd); err != nil {
		return err
	}
	s.pids["redis"], s.job.Redis = []int{cmd.Process.Pid}, "127.0.0.1:"+strconv.Itoa(port)
	for end := time.Now().Add(10 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", s.job.Redis)
		if err == nil {
			return conn.Close()
		}
		if time.Now().After(end) {
			return fmt.Errorf("redis-server did not start: %w", err)
		}
	}
}

func (s *servers) start(cmd *exec.Cmd) error {
	err := cmd.Start()
	if err == nil {
		s.started = append(s.started, cmd)
	}
	return err
}

func (s *servers) stop() (err error) {
	for _, cmd := range s.started {
		err = errors.Join(err, cmd.Process.Signal(os.Interrupt), cmd.Wait())
	}
	return errors.Join(err, os.RemoveAll(s.dir))
}
