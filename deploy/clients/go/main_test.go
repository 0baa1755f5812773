package sluice

import (
	"bufio"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"testing"
	"time"
)

const patience = time.Minute

// cluster is a `sluice dev` with one user.
type cluster struct {
	dir, organization, token string
	nodes                    []string
	key                      string // has every scope
	stop                     func()
}

// dev has one node, so its counts are exact at once.
var dev cluster

func TestMain(m *testing.M) {
	dev = startCluster("1")
	defer dev.stop()
	dev.operate("settings", "apply", "../selling.toml", "--yes", "--prune")
	dev.operate("org", "set-seller", dev.organization)
	m.Run()
}

// operate runs an operator's command.
func (c cluster) operate(args ...string) {
	if out, err := exec.Command(c.dir+"/../sluice", append(args, "--config", c.dir+"/node1.toml")...).CombinedOutput(); err != nil {
		panic(errors.Join(err, errors.New(string(out))))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func startCluster(size string) cluster {
	cmd := exec.Command("../cluster", size)
	cmd.Stderr = os.Stderr
	in, out := must(cmd.StdinPipe()), must(cmd.StdoutPipe())
	must(0, cmd.Start())
	said := strings.Fields(must(bufio.NewReader(out).ReadString('\n')))
	c := cluster{dir: said[0], nodes: said[1:], stop: func() { in.Close(); cmd.Wait() }}
	var answer struct {
		Token, Key   string
		Organization struct{ ID string }
	}
	post := func(path, body string) {
		req := must(http.NewRequest("POST", c.nodes[0]+"/api/v1"+path, strings.NewReader(body)))
		req.Header.Set("Content-Type", "application/json")
		if answer.Token != "" {
			req.Header.Set("Authorization", "Bearer "+answer.Token)
		}
		resp := must(http.DefaultClient.Do(req))
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusCreated {
			must(0, errors.New(string(must(io.ReadAll(resp.Body)))))
		}
		must(0, json.NewDecoder(resp.Body).Decode(&answer))
	}
	post("/auth/register", `{"username":"ada","email":"ada@example.com","password":"seven lamps by the tide"}`)
	post("/api-keys", `{"name":"service","scopes":["*"],"organization_id":"`+answer.Organization.ID+`"}`)
	c.organization, c.token, c.key = answer.Organization.ID, answer.Token, answer.Key
	return c
}

func eventually(try func() error) {
	for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		if err := try(); err == nil || time.Now().After(deadline) {
			must(0, err)
			return
		}
	}
}

func clientOf(nodes ...string) *Client {
	return must(New(Config{Nodes: nodes, Key: dev.key, Timeout: patience}))
}

// newKey creates a key, by default with the scope events:read.
func newKey(t *testing.T, k KeyCreation) NewAPIKey {
	k.Name, k.OrganizationID, k.Scopes = "test", dev.organization, append(k.Scopes, "events:read")
	return must(clientOf(dev.nodes...).CreateKey(t.Context(), k))
}

func newCheck(limit int64) LimitCheck {
	return LimitCheck{Key: rand.Text(), Limit: limit, WindowSeconds: 3600}
}

func serve(t *testing.T, h http.HandlerFunc) string {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL
}

func hangUp(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func staySilent(_ http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

// forward returns the node's response to a request.
func forward(r *http.Request) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	httputil.NewSingleHostReverseProxy(must(url.Parse(dev.nodes[0]))).ServeHTTP(answer, r)
	return answer
}

// loseAnswer lets the node do the work, and then hangs up.
func loseAnswer(w http.ResponseWriter, r *http.Request) {
	forward(r)
	hangUp(w, r)
}

// list holds values that are compared together.
type list []any

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func problem(t *testing.T, err error) *Problem {
	t.Helper()
	var p *Problem
	if !errors.As(err, &p) || errors.Is(err, ErrUnavailable) {
		t.Fatalf("got %v, want a problem", err)
	}
	return p
}
