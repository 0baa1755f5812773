package node_test

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/config/issuers"
	"sluice/node/nodetest"
)

// issuerCluster is a cluster and an issuer.
type issuerCluster struct {
	*nodetest.Cluster
	t       *testing.T
	issuer  *issuertest.Issuer
	version uint64
}

// startIssuerCluster starts nodes that have these entries in their own configuration.
func startIssuerCluster(t *testing.T, nodes int, i *issuertest.Issuer, entries ...issuers.Entry) *issuerCluster {
	return &issuerCluster{t: t, issuer: i, Cluster: nodetest.Start(t, nodes, nodetest.WithConfig(func(n int, cfg *config.Config) {
		nodetest.Generous(n, cfg)
		cfg.Auth.Issuers = entries
	}))}
}

func (c *issuerCluster) apply(text string) {
	c.t.Helper()
	nodetest.Exchange(c.t, "PUT", nodetest.AdminURL(c.Members[0])+"/settings", "", adminapi.SettingsPut{Text: &text, ExpectedVersion: &c.version, Prune: true}, nil, 200)
	c.version++
}

func (c *issuerCluster) entry(more string) string {
	return fmt.Sprintf("[[auth.issuers]]\nissuer = %q\naudience = %q\n%s", c.issuer.Name, issuertest.Audience, more)
}

// check returns an error unless each running node answers a new token with this status.
func (c *issuerCluster) check(want int) error {
	for i, m := range c.Members {
		if m.Node == nil {
			continue
		}
		if got, _, body := nodetest.Send(c.t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/verify", c.issuer.Token(nil), nil); got != want {
			return fmt.Errorf("node %d answers %d %s, want %d", i, got, body, want)
		}
	}
	return nil
}

func (c *issuerCluster) await(what string, want int) {
	c.t.Helper()
	nodetest.WaitFor(c.t, what, func() error { return c.check(want) })
}

func (c *issuerCluster) awaitWarning(pattern string) {
	c.t.Helper()
	nodetest.WaitFor(c.t, "the status", func() error {
		s, err := nodetest.ClusterStatus(c.Members[0])
		if err == nil && !slices.ContainsFunc(s.Warnings, regexp.MustCompile(pattern).MatchString) {
			err = fmt.Errorf("the warnings are %q, want %s", s.Warnings, pattern)
		}
		return err
	})
}

// join starts a new node, and returns when it is ready.
func (c *issuerCluster) join(entries ...issuers.Entry) {
	c.t.Helper()
	i := c.Add()
	c.Members[i].Config.Auth.Issuers = entries
	c.awaitStart(c.Start(i))
}

// awaitStart returns when the node has been ready for the first time.
func (c *issuerCluster) awaitStart(n *node.Node) {
	c.t.Helper()
	select {
	case <-n.Ready():
	case <-time.After(nodetest.Timeout):
		c.t.Fatal("the node does not become ready")
	}
}

func TestIssuerKeys_LiveSettings_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startIssuerCluster(t, 3, issuertest.Start(t, issuertest.Okta))
	c.apply("[auth]\nissuers = []")
	c.apply(c.entry(""))
	c.await("the first fetch", http.StatusOK)

	c.issuer.Hangs.Store(true)
	c.join()
	if err := c.check(http.StatusOK); err != nil {
		t.Errorf("as soon as a new node is ready, while the issuer hangs: %v", err)
	}
	c.issuer.Hangs.Store(false)
	c.issuer.Down.Store(true)
	c.apply(c.entry(fmt.Sprintf("jwks_url = %q", c.issuer.JWKSURL)))
	c.await("an address that has not answered", http.StatusUnauthorized)
	c.awaitWarning(`^keys of the issuer \S+: (\S+ has no keys, and refuses all of the issuer's JWTs(; |$)){4}`)
	c.apply(c.entry(""))
	c.await("the rollback", http.StatusOK)
	c.awaitWarning(`has 1 key from the issuer, fetched \d+s ago`)

	away := slices.Max(c.Followers()) // not the first node, which takes the changes
	c.Stop(away)
	c.apply("[auth]\nissuers = []")
	c.apply(c.entry(""))
	c.Start(away)
	c.WaitReady()
	c.join()
	if err := c.check(http.StatusUnauthorized); err != nil {
		t.Errorf("after a removal that one node has missed: %v", err)
	}
	c.issuer.Down.Store(false)
	c.await("the issuer's return", http.StatusOK)
}

func TestIssuerKeys_OwnConfiguration_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	entry := issuers.Entry{Issuer: i.Name, Audience: []string{issuertest.Audience}}
	entry.RefreshInterval = tomlfile.Duration(time.Second)
	entry.Fill()
	c := startIssuerCluster(t, 3, i, entry)
	restart := func(i int, entries ...issuers.Entry) {
		c.Stop(i)
		c.Members[i].Config.Auth.Issuers = entries
		c.Start(i)
		c.WaitReady()
	}
	c.await("the first fetch", http.StatusOK)

	c.issuer.Down.Store(true)
	for _, follower := range c.Followers() { // the leader misses the removal
		restart(follower)
		restart(follower, entry)
	}
	c.join(entry)
	c.await("a removal that one node has missed", http.StatusUnauthorized)
}

// A proxy without health checks sends requests to a node that still waits for its vote.
func TestIssuerKeys_NeedNoVote_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := &issuerCluster{t: t, issuer: issuertest.Start(t, issuertest.Okta)}
	c.Cluster = nodetest.Start(t, 3, nodetest.WithConfig(func(n int, cfg *config.Config) {
		nodetest.Generous(n, cfg)
		cfg.Membership.StabilizationTime = tomlfile.Duration(time.Hour)
	}))
	c.apply(c.entry(""))
	c.await("the first fetch", http.StatusOK)

	c.issuer.Down.Store(true)
	joining := c.Start(c.Add())
	c.awaitWarning(`node4 has 1 key from node\d`)
	// Without a share of the limit, the node cannot admit the token. But a proxy asks another node only after a 503.
	if got, _, body := nodetest.Send(t, "GET", nodetest.PublicURL(c.Members[3])+"/api/v1/auth/verify", c.issuer.Token(nil), nil); got == http.StatusUnauthorized {
		t.Errorf("the new node refuses a valid token: %s", body)
	}
	select {
	case <-joining.Ready():
		t.Error("the new node is ready, so it has not waited for its vote")
	default:
	}
}

func TestIssuerKeys_DelayReadinessOnce_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startIssuerCluster(t, 1, issuertest.Start(t, issuertest.Okta))
	failing := func() (names []string) {
		for _, check := range c.Members[0].Node.Health() {
			if check.Err != nil {
				names = append(names, check.Name)
			}
		}
		return names
	}
	c.awaitStart(c.Members[0].Node) // all checks pass a moment before the start is over
	c.issuer.Hangs.Store(true)
	c.apply(c.entry(""))
	if got := failing(); got != nil {
		t.Errorf("a new entry makes a running node fail the checks %v", got)
	}
	c.Stop(0)
	c.Start(0)
	nodetest.WaitFor(t, "the wait for keys", func() error {
		if got := strings.Join(failing(), " "); got != "issuers" {
			return fmt.Errorf("the failing checks are %q", got)
		}
		return nil
	})
	began := time.Now()
	c.WaitReady()
	if waited := time.Since(began); waited > 5*time.Second {
		t.Errorf("missing keys have delayed readiness by %s, want at most 5s", waited)
	}
}
