package clustertest_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi/operator"
	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/config/privilege"
	"sluice/node/nodetest"
	"sluice/node/secret"
)

// daily gives each address 6 requests in a sliding day, so that no window ends during a test.
func daily(i int, cfg *config.Config) {
	nodetest.Admin(i, cfg)
	cfg.TrustedProxies = []string{"127.0.0.0/8"}
	cfg.Limits.Anonymous = config.RuleConfig{Limit: 6, Window: tomlfile.Duration(24 * time.Hour), Algorithm: "sliding_window"}
}

// cutPower stops a member, and makes its limiter's files look as if another boot of the machine had written them.
func cutPower(t *testing.T, c *nodetest.Cluster, i int) {
	t.Helper()
	c.Stop(i)
	path := filepath.Join(c.Members[i].Dir, "limiter", "limits.seal")
	var seal map[string]json.RawMessage
	text, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(text, &seal) != nil {
		t.Fatalf("%s has %q: %v", path, text, err)
	}
	seal["name"] = []byte(`"another boot"`)
	text, _ = json.Marshal(seal)
	nodetest.WriteFiles(t, map[string][]byte{path: text})
}

// lacks waits until a member's status and metric say that this percentage of the daily limit is missing. It returns the status.
func lacks(t *testing.T, m *nodetest.Member, cause string, percent int) (s adminapi.ClusterStatus) {
	t.Helper()
	nodetest.WaitFor(t, fmt.Sprintf("%d %% are %s", percent, cause), func() (err error) {
		s, err = nodetest.ClusterStatus(m)
		ratio := nodetest.Metric(t, m.Node, `sluice_limit_shortfall_ratio{cause="`+cause+`"}`)
		if ratio != float64(percent)/100 || !slices.ContainsFunc(s.Shortfalls, func(f adminapi.Shortfall) bool {
			return f.Cause == cause && f.Percent == percent && f.Limits[0] == "limits.anonymous" && slices.Contains(s.Problems, f.Detail)
		}) {
			return fmt.Errorf("metric %v, status %+v, %v", ratio, s, err)
		}
		return nil
	})
	return s
}

// clean waits until a member's status has no problem and its check of shares passes. It returns the status.
func clean(t *testing.T, m *nodetest.Member) (s adminapi.ClusterStatus) {
	t.Helper()
	nodetest.WaitFor(t, "a clean status", func() (err error) {
		s, err = nodetest.ClusterStatus(m)
		ready := nodetest.AdminText(t, m.Node, "/readyz")
		if err != nil || len(s.Problems) > 0 || !strings.Contains(ready, "[+] shares") ||
			slices.ContainsFunc(s.Nodes, func(n adminapi.NodeStatus) bool { return len(n.Problems) > 0 }) {
			return fmt.Errorf("%+v, %v, %s", s, err, ready)
		}
		return nil
	})
	return s
}

type answer struct {
	status     int
	Detail     string
	RetryAfter int64 `json:"retry_after"`
}

// ask sends one request of a client, and checks that the answer's waits agree.
func ask(t *testing.T, m *nodetest.Member, client string) (a answer) {
	t.Helper()
	resp, err := nodetest.Operator.Do(nodetest.VerifyRequest(t, m, client))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	json.NewDecoder(resp.Body).Decode(&a)
	if a.status = resp.StatusCode; a.status == http.StatusTooManyRequests {
		reset, _ := strconv.ParseInt(resp.Header.Get("X-RateLimit-Reset"), 10, 64)
		if resp.Header.Get("Retry-After") != strconv.FormatInt(a.RetryAfter, 10) || !near(time.Unix(reset, 0), a.RetryAfter) {
			t.Errorf("retry_after is %d, and the headers are %v", a.RetryAfter, resp.Header)
		}
	}
	return a
}

// near reports whether a time is so many seconds from now.
func near(at time.Time, seconds int64) bool {
	return (time.Until(at) - time.Duration(seconds)*time.Second).Abs() < 2*time.Second+nodetest.Stall
}

func explained(t *testing.T, m *nodetest.Member, client string) adminapi.PolicyExplained {
	t.Helper()
	var out adminapi.LimitsExplained
	if err := nodetest.AdminPost(m, "/v1/limits/explain", adminapi.LimitsQuery{Subject: client, Policy: "anonymous"}, &out); err != nil {
		t.Fatal(err)
	}
	return out.Policies[0]
}

func restore(t *testing.T, m *nodetest.Member, confirm bool) (out adminapi.LimitsRestored) {
	t.Helper()
	if err := nodetest.AdminPost(m, "/v1/limits/restore", adminapi.LimitsRestore{Confirm: confirm}, &out); err != nil {
		t.Fatal(err)
	}
	return out
}

func TestPowerCut_OnAllNodes_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const client = "203.0.113.1"
	c := nodetest.Start(t, 3, nodetest.WithConfig(daily))
	m := c.Members[0]
	if out := restore(t, m, true); out.Restored || out.MaxPercent != 0 || len(out.Excess)+len(out.Notes) > 0 {
		t.Errorf("a restore on a healthy cluster: %+v", out)
	}
	nodetest.Spend(t, c, client, 3, 0, 1, 2)
	for i := range c.Members {
		cutPower(t, c, i)
	}
	for i := range c.Members {
		c.Start(i)
	}
	c.WaitReady()

	s := lacks(t, m, adminapi.CauseLost, 100)
	if !strings.Contains(strings.Join(s.Advice, "\n"), "`sluice limits restore --yes`") || strings.Contains(strings.Join(s.Problems, "\n"), "sign_in") {
		t.Errorf("problems %q, advice %q", s.Problems, s.Advice)
	}
	if idle := nodetest.Metric(t, m.Node, "sluice_roster_idle_ratio{}"); idle != 1 || len(s.IdleShares) == 0 {
		t.Errorf("idle: %v, %+v", idle, s.IdleShares)
	}
	nodetest.WaitFor(t, "the log and the health check tell of the loss", func() error {
		if text := nodetest.AdminText(t, m.Node, "/readyz"); !strings.Contains(text, "[!] shares: up to 100 %") || !strings.Contains(c.Log(), "shares of rates are lost") {
			return fmt.Errorf("%s", text)
		}
		return nil
	})
	a, e := ask(t, m, client), explained(t, m, client)
	if a.status != http.StatusTooManyRequests || !strings.Contains(a.Detail, "is lost") || a.RetryAfter < 22*3600 {
		t.Errorf("the refusal: %+v", a)
	}
	if e.Rate.Refusing != "window_lost" || len(e.Rate.Missing) != 3 || e.Remaining != 0 || e.NextPass == nil || !near(*e.NextPass, a.RetryAfter) {
		t.Errorf("explained %+v, %+v; the refusal was %+v", e, e.Rate, a)
	}
	// The lost counts of sign-ins begin again, and still stop a guesser after ten attempts a minute.
	for i := range 11 {
		body := strings.NewReader(`{"username":"ada","password":"a wrong guess"}`)
		resp, err := nodetest.Operator.Post("http://"+m.Node.HTTPAddr().String()+"/api/v1/auth/login", "application/json", body)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if want := map[bool]int{true: http.StatusUnauthorized, false: http.StatusTooManyRequests}[i < 10]; resp.StatusCode != want {
			t.Errorf("sign-in %d: got %d, want %d", i+1, resp.StatusCode, want)
		}
	}

	if out := restore(t, m, false); out.Restored || out.MaxPercent != 100 || len(out.Excess) == 0 || ask(t, m, client).status == http.StatusOK {
		t.Errorf("without a confirmation: %+v", out)
	}
	if out := restore(t, m, true); !out.Restored || out.MaxPercent != 100 || !out.RefillsTokenBuckets {
		t.Errorf("restored %+v", out)
	}
	for _, m := range c.Members {
		clean(t, m)
	}
	if got := nodetest.Spend(t, c, "203.0.113.2", 7, 0, 1, 2); got != 6 {
		t.Errorf("%d of 6 passed after the restore", got)
	}
	var events operator.AuditPage
	if nodetest.AdminCall(t, m, "/v1/audit?event=limit.restored", nil, &events); len(events.Data) != 1 || events.Data[0].Detail["max_percent"] != "100" {
		t.Errorf("audit: %+v", events)
	}
}

func TestDeadNode_IsOutOfReachThenLost_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const client = "203.0.113.1"
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		daily(i, cfg)
		cfg.Limits.Anonymous.Limit = 9 // the smallest limit that three nodes divide evenly
	}))
	leader, followers := c.Leader(), c.Followers()
	m, dead := c.Members[leader], c.Members[followers[0]]
	id := dead.Node.ID()
	c.Stop(followers[0])
	s := lacks(t, m, adminapi.CauseSilent, 34)
	if advice := strings.Join(s.Advice, "\n"); !strings.Contains(advice, "start it again") || !strings.Contains(advice, "`sluice limits restore`") {
		t.Errorf("advice: %s", advice)
	}
	if got := nodetest.Spend(t, c, client, 6, leader, followers[1]); got != 6 {
		t.Fatalf("%d passed, want the 6 of two nodes", got)
	}
	a, e := ask(t, m, client), explained(t, m, client)
	if a.status != http.StatusTooManyRequests || !strings.Contains(a.Detail, "may have units left") || a.RetryAfter != 1 {
		t.Errorf("the refusal: %+v", a)
	}
	want := dead.Config.Name + " does not answer. It holds up to 3 of the 9 units"
	if e.Rate.Refusing != "nodes_silent" || !strings.HasPrefix(e.Rate.Detail, want) || e.Remaining != 0 || e.NextPass != nil {
		t.Errorf("explained %+v, %+v", e, e.Rate)
	}
	if out := restore(t, m, true); out.Restored || !strings.Contains(strings.Join(out.Notes, "\n"), "is not lost") {
		t.Errorf("a restore while the node is down: %+v", out)
	}
	var reset adminapi.LimitsReset
	if err := nodetest.AdminPost(m, "/v1/limits/reset", adminapi.LimitsQuery{Subject: "203.0.113.9", Policy: "anonymous"}, &reset); err != nil ||
		len(reset.Notes) != 1 || !strings.Contains(reset.Notes[0], want) {
		t.Errorf("a reset while the node is down: %+v, %v", reset, err)
	}

	var removed adminapi.RemovedNode
	err := nodetest.AdminPost(m, "/v1/cluster/remove", adminapi.RemoveNode{Node: id}, &removed)
	if err != nil || removed.Heir != "" || len(removed.LostShares) == 0 || removed.LostShares[0].Percent != 34 {
		t.Fatalf("removed %+v, %v", removed, err)
	}
	lacks(t, m, adminapi.CauseLost, 34)
	nodetest.WaitFor(t, "the refusal and its explanation name the loss", func() error {
		a, e := ask(t, m, client), explained(t, m, client)
		if !strings.Contains(a.Detail, "is lost") || e.Rate.Refusing != "window_lost" || e.Remaining != 0 || e.NextPass == nil || !near(*e.NextPass, a.RetryAfter) {
			return fmt.Errorf("%+v, %+v, %+v", a, e, e.Rate)
		}
		return nil
	})
	if out := restore(t, m, true); !out.Restored || out.MaxPercent != 34 {
		t.Errorf("restored %+v", out)
	}
	if s := clean(t, m); len(s.Leaves) > 0 {
		t.Errorf("the status says that the dead node has handed its share over: %+v", s.Leaves)
	}
	clean(t, c.Members[followers[1]])
	if got := nodetest.Spend(t, c, client, 4, leader, followers[1]); got != 3 {
		t.Errorf("%d more passed after the restore, want 3", got)
	}
}

// Without leave_on_stop, replaced machines take all shares of a long window with them. One command gives them back.
func TestReplacedNodes_AreRemovedAndRestored_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	token, tokenFile := secret.New(), filepath.Join(t.TempDir(), "token")
	nodetest.WriteFiles(t, map[string][]byte{tokenFile: []byte(token)})
	c := startLevelled(t, 3, func(cfg *config.Config) {
		daily(0, cfg)
		cfg.Admin.Tokens = []privilege.Entry{{Name: "restorer", File: tokenFile, Calls: []string{adminapi.RestoreLimits.Endpoint.Pattern}}}
	})
	startAll(c, c.Add(), c.Add(), c.Add())
	listener := c.Add()
	c.Members[listener].Config.Membership.Voter = false
	startAll(c, listener)
	m := c.Members[3]
	for old := range 3 { // the machines are switched off, so no stand-in lends their shares
		nodetest.WaitFor(t, "an old node gives up its vote", func() error {
			return nodetest.AdminPost(m, "/v1/cluster/demote", adminapi.ChangeVote{Node: c.Members[old].Node.ID()}, new(adminapi.ChangedVote))
		})
	}
	for old := range 3 {
		c.Stop(old)
	}
	nodetest.WaitFor(t, "one line of advice", func() error { // until gossip gives a node up, it gets a line of its own
		const want = "`sluice limits restore --remove-dead --yes`"
		if s := lacks(t, m, adminapi.CauseSilent, 100); len(s.Advice) != 1 || !strings.Contains(s.Advice[0], want) {
			return fmt.Errorf("the advice is %q, want one line with %s", s.Advice, want)
		}
		return nil
	})
	if out := restore(t, m, true); out.Restored || !strings.Contains(strings.Join(out.Notes, "\n"), "--remove-dead") {
		t.Errorf("a plain restore gave %+v, want no change and a note about --remove-dead", out)
	}
	status, _, body := nodetest.Send(t, http.MethodPost, nodetest.AdminURL(m)+"/limits/restore", token, adminapi.LimitsRestore{Confirm: true, RemoveDead: true})
	if status != http.StatusForbidden || !strings.Contains(string(body), adminapi.RemoveMember.Endpoint.Pattern) {
		t.Errorf("a token that may only restore got %d %s, want a 403 that names the removal", status, body)
	}
	nodetest.WaitFor(t, "gossip gives the old nodes up", func() error {
		var out adminapi.LimitsRestored
		if err := nodetest.AdminPost(m, "/v1/limits/restore", adminapi.LimitsRestore{RemoveDead: true}, &out); err != nil || len(out.Removed) < 3 {
			return fmt.Errorf("a preview gives %+v, %v", out, err)
		}
		return nil
	})
	for _, confirm := range []bool{false, true} {
		nodetest.WaitRoles(t, m, 3, 4)
		var out adminapi.LimitsRestored
		if err := nodetest.AdminPost(m, "/v1/limits/restore", adminapi.LimitsRestore{Confirm: confirm, RemoveDead: true}, &out); err != nil {
			t.Fatal(err)
		}
		if want := []string{"node1", "node2", "node3"}; !slices.Equal(out.Removed, want) {
			t.Errorf("with confirm = %t, the removed nodes are %q, want %q", confirm, out.Removed, want)
		}
		if out.Restored != confirm || out.MaxPercent != 100 || len(out.Notes) > 0 {
			t.Errorf("with confirm = %t, got %+v, want 100 %% and no note", confirm, out)
		}
	}
	nodetest.WaitRoles(t, m, 3, 1)
	for _, m := range c.Members[3:] {
		clean(t, m)
	}
	if got := nodetest.Spend(t, c, "203.0.113.2", 7, 3, 4, 5); got != 6 {
		t.Errorf("%d passed after the restore, want 6", got)
	}
}

// A cluster grows from one node, which keeps the whole day. Then the new node's gossip is cut.
func TestNewNode_WithoutShareAndGossip_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 1, nodetest.WithConfig(daily))
	first, i := c.Members[0], c.Add()
	m := c.Members[i]
	host, _, _ := net.SplitHostPort(m.Config.Peer.Listen)
	free, err := net.Listen("tcp", net.JoinHostPort(host, "0")) // nobody else listens on this cluster's host
	if err != nil {
		t.Fatal(err)
	}
	relay, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(host)})
	if err != nil {
		t.Fatal(err)
	}
	to := net.UDPAddrFromAddrPort(free.Addr().(*net.TCPAddr).AddrPort())
	m.Config.Gossip.Listen, m.Config.Gossip.Advertise = free.Addr().String(), relay.LocalAddr().String()
	free.Close()
	var dropping atomic.Bool
	var relaying sync.WaitGroup
	relaying.Go(func() {
		for packet := make([]byte, 64<<10); ; {
			n, err := relay.Read(packet)
			if err != nil {
				return
			}
			if !dropping.Load() {
				relay.WriteToUDP(packet[:n], to)
			}
		}
	})
	t.Cleanup(func() { relay.Close(); relaying.Wait() })
	c.Start(i)
	c.WaitReady()
	nodetest.WaitFor(t, "the new node borrows", func() error {
		if a := ask(t, m, "203.0.113.1"); a.status != http.StatusOK {
			return fmt.Errorf("%+v", a)
		}
		return nil
	})
	if s := clean(t, first); !strings.Contains(strings.Join(s.Warnings, "\n"), first.Config.Name+" holds 100 % of limits.anonymous until") {
		t.Errorf("warnings: %q", s.Warnings)
	}

	dropping.Store(true)
	nodetest.WaitFor(t, "the new node is not ready", func() error {
		if text := nodetest.AdminText(t, m.Node, "/readyz"); !strings.Contains(text, "[-] gossip: ") {
			return fmt.Errorf("%s", text)
		}
		return nil
	})
	if a := ask(t, m, "203.0.113.2"); a.status != http.StatusServiceUnavailable {
		t.Errorf("at the node that is cut off: %+v", a)
	}
	if a, ready := ask(t, first, "203.0.113.2"), nodetest.Metric(t, first.Node, "sluice_ready{}"); a.status != http.StatusOK || ready != 1 {
		t.Errorf("at the first node: %+v, ready %v", a, ready)
	}
	dropping.Store(false)
	clean(t, m)
}

func TestServe_LostAndSilentSharesAreSpentOnceMore(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		daily(i, cfg)
		cfg.OnFailure = "serve"
	}))
	for i := range c.Members {
		cutPower(t, c, i)
	}
	for i := range c.Members {
		c.Start(i)
	}
	c.WaitReady()
	m := c.Members[c.Leader()]
	if s := clean(t, m); len(s.Advice) > 0 || len(s.IdleShares) > 0 || !strings.Contains(strings.Join(s.Warnings, "\n"), "100 % of limits.anonymous") {
		t.Errorf("advice %q, warnings %q, idle %+v", s.Advice, s.Warnings, s.IdleShares)
	}
	wantWholeLimit := func(client string) {
		t.Helper()
		nodetest.WaitFor(t, "the explanation shows the whole limit", func() error {
			if e := explained(t, m, client); e.Remaining != 6 || e.Rate.Refusing != "" {
				return fmt.Errorf("%+v, %+v", e, e.Rate)
			}
			return nil
		})
		for i := range 8 {
			if a := ask(t, m, client); (a.status == http.StatusOK) != (i < 6) || a.status == http.StatusServiceUnavailable {
				t.Errorf("request %d of %s: %+v", i+1, client, a)
			}
		}
		if e := explained(t, m, client); e.Remaining != 0 || e.Used != 6000 || e.Rate.Refusing == "" {
			t.Errorf("explained %+v, %+v", e, e.Rate)
		}
	}
	wantWholeLimit("203.0.113.1")
	c.Stop(c.Followers()[0])
	wantWholeLimit("203.0.113.2")
}
