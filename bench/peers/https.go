package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"sluice/bench/compare"
	"sluice/bench/local"
)

// httpsRows compare one node from `sluice init` with proxies that check nothing. All of them end TLS.
func (p *plan) httpsRows() (rows []row) {
	upload, closing := download(kib), download(kib)
	upload.upload, closing.closes = 256*kib, true
	for _, load := range []struct {
		name     string
		transfer transfer
		toCaddy  float64
	}{
		{"download 1 KiB", download(kib), 0},
		{"download 32 KiB", download(32 * kib), 1.2},
		{"download 256 KiB", download(256 * kib), 1},
		{"chunked", chunked(binaryType, 16, 16*kib), 0},
		{"events", chunked(eventsType, 100, 100), 0},
		{"upload", upload, 0},
		{"new connections", closing, 0},
	} {
		group := "HTTPS, " + load.name
		add := func(name string, least float64, reference proxy) {
			rows = append(rows, row{
				Name: group + " to " + name, Least: least, group: group, referenceName: name,
				reference: load.transfer.through(reference), subject: load.transfer.through(sluiceProxy(p.sluice)),
			})
		}
		add("nginx", 0, nginxProxy)
		add("Caddy", load.toCaddy, caddyProxy)
		if p.earlier != "" {
			add("earlier", 0, sluiceProxy(p.earlier))
			// The client still speaks HTTP/1.1, so this row shows what the setting alone costs.
			rows = append(rows, row{
				Name: group + " with http.http2 to earlier", group: group, referenceName: "earlier", subjectName: "subject with http.http2",
				reference: load.transfer.through(sluiceProxy(p.earlier)), subject: load.transfer.through(sluiceProxy(p.sluice, withHTTP2)),
			})
		}
	}
	return rows
}

// site is an application behind a proxy that ends TLS.
type site struct {
	*server
	dir         string
	certificate string // the path of the certificate with its key
	upstream    string
	client      *tls.Config
	http2       bool // the proxy must offer HTTP/2
	inFlight    int  // requests of the load, and so the connections that the proxy must keep to the application

	address string // of the proxy
	admin   string // "" unless the proxy is Sluice
	program string // the same
	key     string
}

// proxy starts a site's proxy, and sets the site's address. The caller stops the site, also after an error.
type proxy func(ctx context.Context, p *plan, s *site) error

func startSite(ctx context.Context, p *plan, dir string, t transfer, start proxy) (*site, error) {
	s := &site{server: new(server), dir: dir, certificate: filepath.Join(dir, "tls.pem"), key: madeUp(1)[0], http2: t.http2, inFlight: p.concurrency}
	if t.http2 {
		s.inFlight = http2Requests
	}
	if err := writeCertificate(s.certificate); err != nil {
		return nil, err
	}
	pair, err := tls.LoadX509KeyPair(s.certificate, s.certificate)
	if err != nil {
		return nil, fmt.Errorf("load the certificate: %w", err)
	}
	s.client = &tls.Config{
		ServerName: certifiedHost, RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS13, NextProtos: []string{"http/1.1"},
		CurvePreferences: []tls.CurveID{tls.X25519}, // otherwise each proxy would choose another curve
	}
	s.client.RootCAs.AddCert(pair.Leaf)
	upstream, stop, err := t.startApplication()
	if err != nil {
		return nil, err
	}
	s.upstream, s.cleanUp = upstream, []func(){stop}
	if err := start(ctx, p, s); err != nil {
		s.stop()
		return nil, err
	}
	return s, nil
}

// loop returns a load that accepts only the transfer's whole response.
func (s *site) loop(t transfer) local.Loop {
	request := t.request(s.key)
	return local.Loop{
		Targets: []string{"https://" + s.address}, TLS: s.client, Size: t.download,
		Request: func([]byte, int) []byte { return request }, // the loop only reads it, so no upload is copied
	}
}

// through returns the starter of a site whose load is this transfer.
func (t transfer) through(start proxy) starter {
	return func(ctx context.Context, p *plan, dir string) (*server, error) {
		s, err := startSite(ctx, p, dir, t, start)
		if err != nil {
			return nil, err
		}
		// The first requests open the connections to the application.
		if _, err := s.withLoop(ctx, p, s.loop(t), 4*p.concurrency); err != nil {
			return nil, err
		}
		s.profileTurns(p)
		return s.server, nil
	}
}

// longestProfile is below the timeout of local.ReadAdmin.
const longestProfile = 8 * time.Second

// profileTurns makes each turn write a CPU profile, if the plan asks for profiles and the proxy is the measured binary.
func (s *site) profileTurns(p *plan) {
	if p.profiles == "" || s.program != p.sluice {
		return
	}
	load := s.load
	s.load = func(ctx context.Context) (compare.PeerRound, error) {
		saved := make(chan error, 1)
		go func() { saved <- s.saveProfile(ctx, p) }()
		round, err := load(ctx)
		return round, errors.Join(err, <-saved)
	}
}

func (s *site) saveProfile(ctx context.Context, p *plan) error {
	profile, err := local.ReadAdmin(ctx, s.admin, fmt.Sprint("/debug/pprof/profile?seconds=", int(p.duration.Seconds())))
	if err != nil {
		return fmt.Errorf("-profiles: %w", err)
	}
	name := filepath.Join(p.profiles, time.Now().Format("20060102-150405.000")+".pprof")
	if err := errors.Join(os.MkdirAll(p.profiles, 0o755), os.WriteFile(name, profile, 0o644)); err != nil {
		return fmt.Errorf("-profiles: %w", err)
	}
	return nil
}

// run starts the proxy's program, and waits until it listens.
func (s *site) run(ctx context.Context, program string, variables []string, args ...string) error {
	process, err := startProcess(program, variables, args...)
	if err != nil {
		return err
	}
	s.processes, s.version = append(s.processes, process), local.VersionOf(ctx, program, "version")
	return process.AwaitPort(ctx, s.address)
}

// sluiceProxy starts a node from `sluice init`, with further settings as NAME=VALUE.
func sluiceProxy(program string, settings ...string) proxy {
	return func(ctx context.Context, p *plan, s *site) error {
		node, err := initNode(ctx, program, s.dir, s.upstream)
		if err != nil {
			return err
		}
		s.address, s.admin, s.program = node.address, node.admin, program
		variables := append(node.variables(), "SLUICE_HTTP__TLS_CERT="+s.certificate, "SLUICE_HTTP__TLS_KEY="+s.certificate, "SLUICE_HTTP__DRAIN_DELAY=0s")
		if s.http2 {
			variables = append(variables, withHTTP2)
		}
		if err := s.run(ctx, program, append(variables, settings...), "node", "--config", node.config); err != nil {
			return err
		}
		err = s.processes[0].Await(ctx, func() error {
			_, err := local.ReadAdmin(ctx, s.admin, "/readyz")
			return err
		})
		if err != nil {
			return err
		}
		fmt.Fprintf(p.stderr, "peers: %s serves profiles at %s\n", program, s.admin)
		s.key, err = outputOf(ctx, program, "key", "create", "first", "--timeout", "2m", "--admin", s.admin)
		return err
	}
}

const (
	nginxApplication = `upstream application { server %s; keepalive %d; keepalive_requests 10000000; }`
	nginxSite        = `listen %s ssl reuseport;
    ssl_certificate %q;
    ssl_certificate_key %[2]q;
    ssl_protocols TLSv1.3;
    ssl_ecdh_curve X25519;
    ssl_session_tickets off;
    location / {
      proxy_pass http://application;
      proxy_http_version 1.1;
      proxy_set_header Connection "";
      proxy_request_buffering off;
      proxy_max_temp_file_size 0;
    }`
)

func nginxProxy(ctx context.Context, _ *plan, s *site) error {
	port, err := local.FreePort(1)
	if err != nil {
		return err
	}
	s.address = local.Address(port)
	listen := s.address
	if s.http2 {
		listen += " http2"
	}
	n, err := local.StartNginx(ctx, s.dir, fmt.Sprintf(nginxApplication, s.upstream, s.inFlight), fmt.Sprintf(nginxSite, listen, s.certificate))
	if err != nil {
		return err
	}
	s.processes, s.version = append(s.processes, n.Process), n.Version
	return n.AwaitPort(ctx, s.address)
}

const caddyfile = `{
	admin off
	auto_https off
	servers {
		protocols %s
	}
}
https://%s {
	bind 127.0.0.1
	tls %q %[3]q
	reverse_proxy %s {
		transport http {
			keepalive_idle_conns_per_host %d
		}
	}
}
`

func caddyProxy(ctx context.Context, _ *plan, s *site) error {
	program, err := local.Find("caddy", "caddy")
	if err != nil {
		return err
	}
	port, err := local.FreePort(1)
	if err != nil {
		return err
	}
	s.address = local.Address(port)
	file := filepath.Join(s.dir, "Caddyfile")
	protocols := "h1"
	if s.http2 {
		protocols += " h2"
	}
	text := fmt.Appendf(nil, caddyfile, protocols, net.JoinHostPort(certifiedHost, fmt.Sprint(port)), s.certificate, s.upstream, s.inFlight)
	if err := os.WriteFile(file, text, 0o644); err != nil {
		return fmt.Errorf("write its configuration: %w", err)
	}
	return s.run(ctx, program, []string{"XDG_DATA_HOME=" + s.dir, "XDG_CONFIG_HOME=" + s.dir}, "run", "--config", file)
}
