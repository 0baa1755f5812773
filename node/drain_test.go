package node_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/config/routes"
	"sluice/node/nodetest"
)

// stopping is a cluster in front of an application. Its event streams end only at /answer, and only after finish.
type stopping struct {
	*nodetest.Cluster
	t      *testing.T
	finish func()
}

func startStopping(t *testing.T, nodes int, change func(*config.Config)) *stopping {
	finished := make(chan struct{})
	up := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/app/quick" {
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		w.(http.Flusher).Flush()
		end := finished
		if r.URL.Path != "/app/answer" {
			end = nil
		}
		select {
		case <-end:
			io.WriteString(w, "data: whole\n\n")
		case <-r.Context().Done():
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(up.Close)
	c := nodetest.Start(t, nodes, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		nodetest.Generous(i, cfg)
		const long = tomlfile.Duration(nodetest.Timeout)
		cfg.HTTP.DrainTimeout = long
		cfg.Routes = []routes.Entry{{
			Name: "app", Path: "/app", Upstream: up.URL, ConnectTimeout: long, Timeout: long, IdleTimeout: long, EjectTime: long,
			WebSocketIdle: long, MaxBodyBytes: 1, MaxRequests: 10, MaxFails: 1, MaxWebSockets: 1,
			Rules: []routes.Rule{{Methods: []string{"*"}, Anonymous: true, Cost: 1}},
		}}
		if change != nil {
			change(cfg)
		}
	}))
	return &stopping{Cluster: c, t: t, finish: sync.OnceFunc(func() { close(finished) })}
}

// begin returns the body of an answer that has begun.
func (s *stopping) begin(i int, method, path string) io.Reader {
	s.t.Helper()
	nodetest.WaitServes(s.t, "the node", s.Members[i].Node)
	req, _ := http.NewRequestWithContext(nodetest.Context(s.t), method, nodetest.PublicURL(s.Members[i])+path, nil)
	resp, err := http.DefaultClient.Do(req)
	if err != nil || resp.StatusCode != http.StatusOK {
		s.t.Fatalf("got %v and %v, want the beginning of an answer", resp, err)
	}
	s.t.Cleanup(func() { resp.Body.Close() })
	return resp.Body
}

// drain stops a member in the background. The result waits for the end, and checks that it was no failure.
func (s *stopping) drain(i int) (wait func()) {
	n, ctx, drained := s.Members[i].Node, nodetest.Context(s.t), make(chan error, 1)
	go func() { drained <- n.Drain(ctx) }()
	return func() {
		s.t.Helper()
		if err := <-drained; err != nil {
			s.t.Errorf("the stop of member %d returned %v, want nil", i, err)
		}
	}
}

// serves returns nil if both probes of a member pass, and if it passes a request on.
func (s *stopping) serves(i int) error {
	m := s.Members[i]
	public, admin := nodetest.PublicURL(m), "http://"+m.Node.AdminAddr().String()
	for _, url := range []string{public + "/readyz", admin + "/readyz", public + "/app/quick"} {
		resp, err := http.Get(url)
		if err != nil {
			return err
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s answers %d, want 200", url, resp.StatusCode)
		}
	}
	return nil
}

func (s *stopping) waitClosed(i int) {
	s.t.Helper()
	nodetest.WaitFor(s.t, "a closed listener", func() error {
		conn, err := net.Dial("tcp", s.Members[i].Node.HTTPAddr().String())
		if err != nil {
			return nil
		}
		conn.Close()
		return errors.New("it accepts connections")
	})
}

func (s *stopping) waitLogged(text string) {
	s.t.Helper()
	nodetest.WaitFor(s.t, "a line in the log", func() error {
		if !strings.Contains(s.Log(), text) {
			return fmt.Errorf("no line has %q", text)
		}
		return nil
	})
}

func (s *stopping) wantBody(what string, body io.Reader, want string) {
	s.t.Helper()
	if got, err := io.ReadAll(body); err != nil || string(got) != want {
		s.t.Errorf("%s ends with %q and %v, want %q and no error", what, got, err, want)
	}
}

func TestDrain_SoleMemberKeepsServing(t *testing.T) {
	t.Parallel()
	s := startStopping(t, 1, nil)
	subscription, answer := s.begin(0, "GET", "/app/events"), s.begin(0, "POST", "/app/answer")
	drained := s.drain(0)
	s.wantBody("the subscription", subscription, "")
	s.waitLogged("app (1)")
	if err := s.serves(0); err != nil {
		t.Errorf("during the stop: %v", err)
	}
	again := s.begin(0, "GET", "/app/events")
	s.finish()
	s.wantBody("the answer", answer, "data: whole\n\n")
	s.wantBody("the later subscription", again, "")
	drained()
}

func TestDrain_LaterRequestsGetFiveSeconds_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := startStopping(t, 1, nil)
	s.begin(0, "POST", "/app/answer")
	drained := s.drain(0)
	s.waitLogged("app (1)")
	s.begin(0, "POST", "/app/endless")
	began := time.Now()
	s.finish()
	drained()
	if took := time.Since(began); took < 5*time.Second || took > 5*time.Second+2*nodetest.Stall {
		t.Errorf("the stop ended %v after the earlier answer, want 5 s", took)
	}
}

func TestDrain_AllNodesKeepServing_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := startStopping(t, 3, func(cfg *config.Config) { cfg.HTTP.DrainDelay = tomlfile.Duration(nodetest.Stall) })
	answer := s.begin(0, "POST", "/app/answer")
	drains := []func(){s.drain(0), s.drain(1), s.drain(2)}
	s.waitLogged("app (1)") // drain_delay is over
	for i := range drains { // the first node needs the others for its majority
		if err := s.serves(i); err != nil {
			t.Errorf("member %d during the stop: %v", i, err)
		}
	}
	s.finish()
	s.wantBody("the answer", answer, "data: whole\n\n")
	for _, drained := range drains {
		drained()
	}
}

// A node closes its listener if its peers serve, and also if they are silent, because they may serve without it.
func TestDrain_OtherNodesTakeOver_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for name, silent := range map[string][]int{"peers serve": nil, "cut off": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startStopping(t, 3, nil)
			subscription, answer := s.begin(0, "GET", "/app/events"), s.begin(0, "POST", "/app/answer")
			for _, i := range silent {
				s.Stop(i)
			}
			drained := s.drain(0)
			s.waitClosed(0)
			s.wantBody("the subscription", subscription, "")
			s.finish()
			s.wantBody("the answer", answer, "data: whole\n\n")
			drained()
		})
	}
}

func TestDrain_UntilAPeerIsBack_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := startStopping(t, 3, func(cfg *config.Config) { cfg.HTTP.DrainDelay = tomlfile.Duration(nodetest.Stall) })
	answer := s.begin(0, "POST", "/app/answer")
	first, second, third := s.drain(0), s.drain(1), s.drain(2)
	s.waitLogged("app (1)")
	s.Stop(1) // its service manager has lost patience
	second()
	if resp, err := http.Get(nodetest.PublicURL(s.Members[0]) + "/livez"); err != nil {
		t.Errorf("after a stopping peer has ended: %v, want an open listener", err)
	} else {
		resp.Body.Close()
	}
	s.Start(1)
	s.waitClosed(0)
	s.finish()
	s.wantBody("the answer", answer, "data: whole\n\n")
	first()
	third()
}
