package clustertest_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"sluice/authapi/web"
	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/cluster/consensus"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/node/secret"
	"sluice/raftfsm/logstore"
	"sluice/raftfsm/state"
)

// logHook runs in place of a member's append. store is the real one.
type logHook func(member int, entries []*raft.Log, store func() error) error

// hookedCluster is a cluster whose appends a test can watch, hold and refuse.
type hookedCluster struct {
	*nodetest.Cluster
	t      *testing.T
	hook   atomic.Pointer[logHook]
	level  atomic.Uint64 // the highest that a node knows if it starts now
	spaces nodetest.Spaces
	logs   sync.Map // the node.LogStore of each member
}

type hookedLog struct {
	consensus.LogStore
	cluster *hookedCluster
	member  int
}

func (l hookedLog) IsMonotonic() bool { return true }

func (l hookedLog) StoreLogs(entries []*raft.Log) error {
	store := func() error { return l.LogStore.StoreLogs(entries) }
	if hook := l.cluster.hook.Load(); hook != nil {
		return (*hook)(l.member, entries, store)
	}
	return store()
}

var sharedKey = tomlfile.Secret(secret.New())

func startHooked(t *testing.T, members int, level uint64, changes ...func(*config.Config)) *hookedCluster {
	c := &hookedCluster{t: t, spaces: nodetest.NewSpaces(members + 1)}
	c.level.Store(level)
	c.Cluster = nodetest.Start(t, members, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Secrets.Key = sharedKey
		for _, change := range changes {
			change(cfg)
		}
	}), nodetest.WithOptions(func(i int) []node.Option {
		return append(c.spaces.Options(i), node.WithLevel(c.level.Load()), node.WithLogStore(func(inner consensus.LogStore) consensus.LogStore {
			c.logs.Store(i, inner)
			return hookedLog{inner, c, i}
		}))
	}))
	nodetest.WaitFor(t, "the cluster's level", func() error {
		if got := c.Members[c.Leader()].Node.State().Level(); got != level {
			return fmt.Errorf("it is %d", got)
		}
		return nil
	})
	return c
}

func (c *hookedCluster) setHook(hook logHook) { c.hook.Store(&hook) }

func hasCommand(entries []*raft.Log, command uint16) bool {
	return slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type == raft.LogCommand && state.TypeOf(e.Data) == command })
}

func await[T any](t *testing.T, what string, from <-chan T) T {
	t.Helper()
	select {
	case v := <-from:
		return v
	case <-time.After(nodetest.Timeout):
		t.Fatalf("no end of the wait for %s", what)
		panic("not reached")
	}
}

// loseLeader stops the followers when call's first entry of a command reaches them, and the leader once call has returned. If stored
// is true, the followers have that entry on their disks, and commit it after their start. The leader never hears of that.
func (c *hookedCluster) loseLeader(command uint16, stored bool, call func(leader *nodetest.Member) string) (leader int, words string) {
	leader, followers := c.Leader(), c.Followers()
	reached := make([]chan struct{}, len(c.Members))
	for i := range reached {
		reached[i] = make(chan struct{}, 1)
	}
	// A follower that stored a later entry would confirm the command's entry too, and the leader would commit both.
	refusing := make([]atomic.Bool, len(c.Members))
	c.setHook(func(member int, entries []*raft.Log, store func() error) error {
		if refusing[member].Load() {
			return logstore.ErrNoSpace
		}
		if member == leader || !hasCommand(entries, command) {
			return store()
		}
		refusing[member].Store(true)
		if stored {
			if err := store(); err != nil {
				return err
			}
		}
		select {
		case reached[member] <- struct{}{}:
		default:
		}
		return logstore.ErrNoSpace
	})
	answer := make(chan string, 1)
	go func() { answer <- call(c.Members[leader]) }()
	for _, i := range followers {
		select {
		case <-reached[i]:
		case early := <-answer:
			c.t.Fatalf("the call has ended before its command: %s", early)
		case <-time.After(nodetest.Timeout):
			c.t.Fatal("the command has not reached the followers")
		}
	}
	for _, i := range followers {
		c.Stop(i)
	}
	words = await(c.t, "the answer", answer)
	c.Stop(leader)
	c.hook.Store(nil)
	return leader, words
}

// startLast starts all other members, lets them elect a leader, and then starts last.
func (c *hookedCluster) startLast(last int) {
	for i := range c.Members {
		if i != last {
			c.Start(i)
		}
	}
	c.WaitReady()
	c.Start(last)
}

// send returns the status, the raised level and the body of a response, or the error. It is safe in any goroutine.
func send(method, url, token string, body []byte) string {
	req, err := http.NewRequest(method, url, bytes.NewReader(body))
	if err != nil {
		return err.Error()
	}
	req.Header.Set("Content-Type", "application/json")
	if strings.Contains(url, "/restore?") {
		req.Header.Set("Content-Type", "application/octet-stream")
	} else if strings.HasSuffix(url, "/import") {
		req.Header.Set("Content-Type", "application/x-ndjson")
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	res, err := nodetest.Operator.Do(req)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return fmt.Sprintf("%d level=%s %s %v", res.StatusCode, res.Header.Get(adminapi.LevelRaisedHeader), text, err)
}

// shows reports whether a member's answer to a GET has a text, once that member is up to date.
func shows(t *testing.T, m *nodetest.Member, path, text string) bool {
	t.Helper()
	nodetest.WaitFor(t, "a fresh state", func() error { return m.Node.Cluster().CatchUp(nodetest.Context(t)) })
	return strings.Contains(send("GET", nodetest.AdminURL(m)+path, "", nil), text)
}

// write is one way in which a call reaches the log.
type write struct {
	command            uint16
	method, path, body string // a path that begins with /api is public
	read, trace        string // the answer to a GET of read has trace if the write has taken effect
}

func (w write) call(m *nodetest.Member, anna nodetest.User) string {
	body := []byte(strings.ReplaceAll(w.body, "ORG", anna.Org))
	if strings.HasPrefix(w.path, "/api") {
		return send(w.method, nodetest.PublicURL(m)+w.path, anna.Token, body)
	}
	return send(w.method, nodetest.AdminURL(m)+w.path, "", body)
}

// Each kind of write loses its leader while the entry is in the leader's log. Whether the entry is committed later or dropped, the
// response cannot know.
func TestOutcome_NoWriteIsDenied_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const newKey = `{"name": "traced", "organization_id": "ORG", "scopes": ["organizations:read"]}`
	writes := map[string]write{
		"key":      {state.TypeCreateKey, "POST", "/keys", newKey, "/audit?event=api_key.created", "api_key.created"},
		"block":    {state.TypeSetBlocks, "POST", "/blocks", `{"network": "203.0.113.0/24"}`, "/blocks", "203.0.113.0"},
		"keyring":  {state.TypePutGossipKeyring, "POST", "/cluster/keyring/install", `{}`, "/audit", "gossip_key"},
		"settings": {state.TypePutSettings, "PUT", "/settings", `{"text": "[plans.traced]\nlimit = 9\n", "expected_version": 0, "prune": true}`, "/settings", "traced"},
		"reset":    {state.TypeResetBucket, "POST", "/limits/reset", `{"subject": "203.0.113.7"}`, "/audit?event=limit.reset", "limit.reset"},
		"import":   {state.TypeImportAccounts, "POST", "/import", `{"type": "user", "username": "traced", "email": "t@example.com"}`, "/users", "traced"},
		"public":   {state.TypeCreateKey, "POST", "/api/v1/api-keys", newKey, "/audit?event=api_key.created", "api_key.created"},
	}
	writes["public, serve"] = writes["public"]
	for name, w := range writes {
		for _, stored := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, committed %t", name, stored), func(t *testing.T) {
				t.Parallel()
				c := startHooked(t, 3, state.Level, func(cfg *config.Config) {
					if strings.HasSuffix(name, "serve") {
						cfg.OnFailure = "serve"
					}
				})
				anna := nodetest.SignUp(t, c.Members[0], "anna")
				leader, words := c.loseLeader(w.command, stored, func(m *nodetest.Member) string { return w.call(m, anna) })
				if !strings.HasPrefix(words, "503") || !strings.Contains(words, web.OutcomeUnknown) || strings.Contains(words, web.NothingChanged) {
					t.Errorf("got %s, want an unknown outcome", words)
				}
				c.startLast(leader)
				if got := shows(t, c.Members[leader], w.read, w.trace); got != stored {
					t.Errorf("the write has taken effect: %t, want %t", got, stored)
				}
			})
		}
	}
}

// usersToImport returns lines for a backup of about 600 bytes each.
func usersToImport(n int) []byte {
	var lines bytes.Buffer
	for i := range n {
		fmt.Fprintf(&lines, `{"type": "user", "username": "person%d", "email": "person%[1]d@example.com"}`+"\n", i)
	}
	return lines.Bytes()
}

// The disk fills up during an import. The second import then really changes nothing.
func TestOutcome_ACallThatStopsHalfwayIsNotDenied(t *testing.T) {
	t.Parallel()
	c := startHooked(t, 1, state.Level)
	c.setHook(func(_ int, entries []*raft.Log, store func() error) error {
		if hasCommand(entries, state.TypeImportAccounts) {
			c.spaces[0].Store(nodetest.GiB / 2)
		}
		return store()
	})
	url := nodetest.AdminURL(c.Members[0]) + "/import"
	if words := send("POST", url, "", usersToImport(5000)); !strings.Contains(words, "a part of the change was made") {
		t.Errorf("got %s, want to hear of the part", words)
	}
	if !shows(t, c.Members[0], "/users", "person") {
		t.Error("no user was imported")
	}
	if words := send("POST", url, "", []byte(`{"type": "user", "username": "late", "email": "l@example.com"}`)); strings.HasPrefix(words, "200") || strings.Contains(words, web.OutcomeUnknown) {
		t.Errorf("got %s, want a plain refusal", words)
	}
}
