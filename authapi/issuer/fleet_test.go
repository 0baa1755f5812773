package issuer

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// This file runs several registries, as the nodes of a cluster would, against a made-up issuer under a test's clock.

const (
	fleetIssuer = "https://issuer.example"
	pastedKey   = "pasted"
	keptHistory = 20
)

// fleetKey signs all tokens. The issuer's keys differ only in their ids.
var fleetKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

func keySetOf(members string, ids ...string) string {
	var keys []string
	for _, id := range ids {
		keys = append(keys, fmt.Sprintf(`{"kid":%q,"kty":"OKP","crv":"Ed25519","x":%q}`, id, strictBase64.EncodeToString(fleetKey[ed25519.SeedSize:])))
	}
	return `{` + members + `"keys":[` + strings.Join(keys, ",") + `]}`
}

var fleetTokens sync.Map // by key id

func tokenOf(id string) []byte {
	if token, ok := fleetTokens.Load(id); ok {
		return token.([]byte)
	}
	text := strictBase64.EncodeToString(fmt.Appendf(nil, `{"alg":"EdDSA","kid":%q}`, id)) + "." +
		strictBase64.EncodeToString(fmt.Appendf(nil, `{"iss":%q,"aud":"api","sub":"ada","exp":4000000000}`, fleetIssuer))
	token := []byte(text + "." + strictBase64.EncodeToString(ed25519.Sign(fleetKey, []byte(text))))
	fleetTokens.Store(id, token)
	return token
}

// fault is what is wrong with the way to the issuer.
type fault int

const (
	sound fault = iota
	answers500
	answersHTML
	hangs
)

// fleet is a cluster and its issuer.
type fleet struct {
	t        *testing.T
	interval time.Duration
	ownFiles bool // the entry is in each node's own configuration, so a change needs restarts
	stamps   bool // each answer of the issuer says when it was made
	added    int  // nodes so far

	mu        sync.Mutex // guards the rest, and the members' fields
	members   []*node
	published []string
	serial    int // counts the changes of published
	outage    fault
	versions  [][]Settings // by number; the last one is in force
}

// node is one node.
type node struct {
	*fleet
	name, dir string
	registry  *Registry // nil while the node is down
	version   int       // of its settings
	blocked   fault
	cutOff    bool          // from its peers and from new settings
	answer    string        // if not "", the node gets this in place of the published keys
	delay     time.Duration // of the answers that the node gets
	asked     int           // questions to the peers
	ran       bool          // it has been started before
}

// inFleet runs test in a bubble, with running nodes that have fetched the key "a".
func inFleet(t *testing.T, nodes int, change func(*fleet), test func(*fleet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{t: t, interval: time.Minute, published: []string{"a"}}
		if change != nil {
			change(f)
		}
		f.versions = [][]Settings{f.entry("")}
		defer func() {
			for _, n := range f.members {
				n.stop()
			}
		}()
		for range nodes {
			f.add(sound)
		}
		f.wait(time.Second)
		test(f)
	})
}

// entry returns the settings with this path as jwks_url, or with discovery for "".
func (f *fleet) entry(path string) []Settings {
	s := Settings{Issuer: fleetIssuer, Audience: []string{"api"}, RefreshInterval: f.interval}
	if path != "" {
		s.JWKSURL = fleetIssuer + path
	}
	return []Settings{s}
}

func (f *fleet) pasted() []Settings {
	list := f.entry("")
	list[0].JWKS = keySetOf("", pastedKey)
	return list
}

func isFetched(list []Settings) bool { return len(list) > 0 && list[0].JWKS == "" }

func (f *fleet) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fleet) wait(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (f *fleet) publish(ids ...string) { f.set(func() { f.published, f.serial = ids, f.serial+1 }) }

func (f *fleet) fail(how fault) { f.set(func() { f.outage = how }) }

func (n *node) block(how fault) { n.set(func() { n.blocked = how }) }

// apply changes the settings of all nodes that are not away.
func (f *fleet) apply(list []Settings) {
	f.versions = append(f.versions, list)
	for _, n := range f.members {
		if n.registry != nil && !n.cutOff {
			n.catchUp()
		}
	}
	synctest.Wait()
}

func (n *node) catchUp() {
	switch newest := len(n.versions) - 1; {
	case n.version == newest:
	case n.ownFiles:
		n.stop()
		n.start()
	default:
		n.configure(newest)
	}
}

func (n *node) configure(version int) {
	var history History
	for v := max(0, version-keptHistory+1); v <= version && !n.ownFiles; v++ {
		history = append(history, Version{Number: uint64(v)})
		if isFetched(n.versions[v]) {
			history[len(history)-1].Fetched = []string{fleetIssuer}
		}
	}
	n.version = version
	n.registry.Configure(n.versions[version], history...)
}

// add starts a new node.
func (f *fleet) add(blocked fault) *node {
	f.added++
	n := &node{fleet: f, name: fmt.Sprint("node", f.added), dir: f.t.TempDir(), blocked: blocked}
	f.set(func() { f.members = append(f.members, n) })
	n.start()
	return n
}

// start begins with the settings that the node has stored. A new node replays all versions, and any other skips to the newest.
func (n *node) start() {
	r, newest := New(Config{Dir: n.dir, Peers: n.askPeers, NoCache: true, transport: n}), len(n.versions)-1
	n.set(func() { n.registry, n.cutOff = r, false })
	for v := n.version; v < newest && !n.ownFiles && (!n.ran || v == n.version); v++ {
		n.configure(v)
	}
	n.ran = true
	n.configure(newest)
	r.Exchange().Start()
	synctest.Wait()
}

func (n *node) stop() {
	if r := n.registry; r != nil {
		n.set(func() { n.registry = nil })
		r.Close()
	}
}

func (n *node) restart() {
	n.stop()
	n.start()
}

// RoundTrip is the issuer, as this node reaches it. Paths that begin with /down never work.
func (n *node) RoundTrip(r *http.Request) (*http.Response, error) {
	n.mu.Lock()
	how, delay, members := max(n.blocked, n.outage), n.delay, fmt.Sprintf(`"serial":%d,`, n.serial)
	if n.stamps {
		members += fmt.Sprintf(`"made":%d,`, time.Now().UnixNano())
	}
	status, body := http.StatusOK, keySetOf(members, n.published...)
	if n.answer != "" {
		body = n.answer
	}
	n.mu.Unlock()
	switch {
	case how == hangs:
		delay = time.Hour
	case how == answers500, strings.HasPrefix(r.URL.Path, "/down"):
		status = http.StatusInternalServerError
	case how == answersHTML:
		body = "<html>"
	case strings.HasPrefix(r.URL.Path, "/.well-known/"):
		body, delay = fmt.Sprintf(`{"issuer":%q,"jwks_uri":"%s/found"}`, fleetIssuer, fleetIssuer), 0
	}
	// In a bubble, the race detector aborts if two goroutines fire timers that are already due (golang/go#78156).
	if delay > 0 {
		select {
		case <-r.Context().Done():
		case <-time.After(delay):
		}
	}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(body))}, nil
}

// askPeers waits for a second if a member does not answer, as a node does.
func (n *node) askPeers(ctx context.Context, w Want) (offers []Offer, complete bool) {
	n.mu.Lock()
	n.asked++
	offers = []Offer{{}}
	for _, peer := range n.members {
		if peer != n && peer.registry != nil && !peer.cutOff && !n.cutOff {
			o := peer.registry.Exchange().Offer(w)
			o.Node = peer.name
			offers = append(offers, o)
		}
	}
	complete = len(offers) == len(n.members)
	n.mu.Unlock()
	if !complete {
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
	return offers, complete
}

// accepts returns those of the keys whose tokens pass at the node.
func (n *node) accepts(ids ...string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		_, err := n.registry.Verify(tokenOf(id), sha256.Sum256(tokenOf(id)), time.Now())
		return err != nil
	})
}

// want checks which of the keys a to d pass at the node. ids are separated by spaces.
func (n *node) want(when, ids string) {
	n.t.Helper()
	if got := strings.Join(n.accepts("a", "b", "c", "d", pastedKey), " "); got != ids {
		n.t.Errorf("%s, %s accepts the keys %q, want %q", when, n.name, got, ids)
	}
}

// wantAll is want for each running node.
func (f *fleet) wantAll(when, ids string) {
	f.t.Helper()
	for _, n := range f.members {
		if n.registry != nil {
			n.want(when, ids)
		}
	}
}

// flood sends each running node a token with an unknown key id at each pause, until stop is called.
func (f *fleet) flood(pause time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var senders sync.WaitGroup
	send := func(r *Registry) {
		_, err := r.Ask(tokenOf("unknown"), [32]byte{}, time.Now())
		if _, refused := errors.AsType[*Refusal](err); !refused && !errors.Is(err, ErrUnavailable) {
			f.t.Errorf("a token with an unknown key id: got %v, want a refusal", err)
		}
	}
	senders.Go(func() {
		for ctx.Err() == nil {
			f.mu.Lock()
			for _, n := range f.members {
				if r := n.registry; r != nil {
					senders.Go(func() { send(r) })
				}
			}
			f.mu.Unlock()
			time.Sleep(pause)
		}
	})
	return func() {
		cancel()
		senders.Wait()
	}
}
