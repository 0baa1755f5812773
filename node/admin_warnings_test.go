package node_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/operator/explain"
	"sluice/authapi/traffic/warning"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/nodetest"
)

const warnedSettings = `
routes = [
  { name = "app", path = "/app", upstream = "UPSTREAM", forward_preflights = false, rules = [{ methods = ["GET"], anonymous = true }] },
  { name = "socket", path = "/socket", upstream = "UPSTREAM", websocket = true, rules = [{ methods = ["GET"], anonymous = true }] },
  { name = "own", path = "/api/v1/balances", upstream = "UPSTREAM", rules = [{ methods = ["*"] }] },
  { name = "events", path = "/events", upstream = "UPSTREAM", max_requests = 1, rules = [{ methods = ["GET"], anonymous = true }] },
  { name = "chat", path = "/chat", upstream = "UPSTREAM", include_usage = true, tag_field = "model", rules = [{ methods = ["POST"] }] },
  { name = "api", host = "api.example", path = "/site", rules = [{ methods = ["*"] }] },
  { name = "www", host = "www.example", path = "/site", rules = [{ methods = ["*"], anonymous = true }] },
]

[[limits.policies]]
name = "tokens"
by = ["user"]
routes = ["chat"]
limit = 1000000
window = "month"
cost_fields = ["usage.input", "usage.cached"]
cost_per_million = [1000000, -900000]
cost_default = 10
prices = [{ tags = ["frog"], cost_per_million = [2000000, -900000] }]
`

// warnedUpstream has a path for each response that causes a warning.
func warnedUpstream(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	switch r.URL.Path {
	case "/app/session":
		w.Header().Set("X-Auth-Session", "1")
	case "/events":
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, "data: 1\n\n")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	case "/chat/strict":
		w.WriteHeader(http.StatusUnprocessableEntity)
	case "/chat/negative":
		fmt.Fprint(w, `{"model":"frog","usage":{"cached":100}}`)
	case "/chat/untagged":
		fmt.Fprint(w, `{"usage":{"input":100}}`)
	default:
		fmt.Fprint(w, `{"model":"frog"}`)
	}
}

// warnedNode is a node with warnedSettings, an issuer and a user.
type warnedNode struct {
	*nodetest.Member
	t       *testing.T
	cluster *nodetest.Cluster
	clock   *nodetest.Clock
	issuer  *issuertest.Issuer
	user    nodetest.User
}

func startWarnedNode(t *testing.T, trusted ...string) *warnedNode {
	upstream := httptest.NewServer(http.HandlerFunc(warnedUpstream))
	t.Cleanup(upstream.Close)
	clocks, option := nodetest.Clocks(1)
	n := &warnedNode{t: t, clock: clocks[0], issuer: issuertest.Start(t, issuertest.Okta)}
	n.cluster = nodetest.Start(t, 1, option, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.TrustedProxies = trusted
	}))
	n.Member = n.cluster.Members[0]
	n.user = nodetest.SignUpSeller(t, n.Member, "ada")
	n.apply(0, strings.ReplaceAll(warnedSettings, "UPSTREAM", upstream.URL))
	return n
}

func (n *warnedNode) apply(after uint64, text string) {
	n.t.Helper()
	nodetest.Exchange(n.t, "PUT", nodetest.AdminURL(n.Member)+"/settings", "", adminapi.SettingsPut{Text: &text, ExpectedVersion: &after, Prune: true}, nil, 200)
}

// write sends bytes on a connection that stays open until the test ends, and returns the response's status line.
func (n *warnedNode) write(text string) string {
	n.t.Helper()
	c, err := net.Dial("tcp", n.Node.HTTPAddr().String())
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(time.Minute))
	io.WriteString(c, text)
	line, _ := bufio.NewReader(c).ReadString('\n')
	return line
}

func (n *warnedNode) send(line string, headers ...string) {
	n.t.Helper()
	n.write(line + " HTTP/1.1\r\nHost: a.example\r\n" + strings.Join(append(headers, "\r\n"), "\r\n"))
}

func (n *warnedNode) chat(path string, stream bool, want int) {
	n.t.Helper()
	nodetest.Exchange(n.t, "POST", nodetest.PublicURL(n.Member)+path, n.user.Token, map[string]bool{"stream": stream}, nil, want)
}

// want waits until the metric and the status agree with on. The status must name the subject.
func (n *warnedNode) want(k *warning.Kind, subject string, on bool) {
	n.t.Helper()
	// The longest fixed part of the text tells a row from the others. Rows that share their text differ in their cure.
	parts := strings.FieldsFunc(strings.NewReplacer("{nodes}", "\n", "{subjects}", "\n", "{cure}", k.Cure).Replace(k.Status),
		func(r rune) bool { return r == '\n' })
	shown := func(text string) bool {
		return !slices.ContainsFunc(append(parts, subject), func(part string) bool { return !strings.Contains(text, part) })
	}
	nodetest.WaitFor(n.t, k.Code, func() error {
		if got := nodetest.Metric(n.t, n.Node, fmt.Sprintf("sluice_warning{code=%q}", k.Code)); (got == 1) != on {
			return fmt.Errorf("the metric is %v, want on: %t", got, on)
		}
		s, err := nodetest.ClusterStatus(n.Member)
		switch {
		case err != nil:
			return err
		case on && len(s.Causes) > 0:
			return fmt.Errorf("the causes are %q, want the exit code left alone", s.Causes)
		case k.Status != "" && slices.ContainsFunc(s.Warnings, shown) != on:
			return fmt.Errorf("the warnings are %q, want on: %t", s.Warnings, on)
		case on && !strings.Contains(n.cluster.Log(), k.Log):
			return fmt.Errorf("the log lacks %q", k.Log)
		}
		return nil
	})
}

func TestWarnings_EachRowBeginsAndEnds(t *testing.T) {
	t.Parallel()
	const verify, forwarded = "GET /api/v1/auth/verify", "X-Forwarded-For: "
	type provocation struct {
		untrusted bool   // the node trusts no proxy
		subject   string // that the status must name
		provoke   func(n *warnedNode)
	}
	request := func(line string, headers ...string) func(*warnedNode) {
		return func(n *warnedNode) { n.send(line, headers...) }
	}
	streams := func(clients ...string) func(*warnedNode) {
		return func(n *warnedNode) {
			for _, client := range clients {
				n.send("GET /events", forwarded+client)
			}
		}
	}
	visitors := func(after string) func(*warnedNode) {
		return func(n *warnedNode) {
			for i := range 10 {
				n.send("GET /app", fmt.Sprint(forwarded, "192.0.2.", i, after))
			}
		}
	}
	provocations := map[*warning.Kind]provocation{
		warning.UntrustedHeaders:  {untrusted: true, provoke: request("GET /app", forwarded+"192.0.2.1")},
		warning.UntrustedBalancer: {untrusted: true, subject: "127.0.0.1", provoke: visitors("")},
		warning.CheckUntrusted:    {untrusted: true, provoke: request(verify, "X-Forwarded-Uri: /app", forwarded+"192.0.2.1")},
		warning.UnexpectedProxyProtocol: {untrusted: true, provoke: func(n *warnedNode) {
			n.write("PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n")
		}},
		warning.IssuerFailing: {subject: "unexpected status", provoke: func(n *warnedNode) {
			n.issuer.Down.Store(true)
			n.apply(1, fmt.Sprintf("[[auth.issuers]]\nissuer = %q\naudience = 'orders'\n", n.issuer.Name))
		}},
		warning.EditRefused: {subject: "(route chat)", provoke: func(n *warnedNode) {
			for range 5 {
				n.chat("/chat/strict", true, 422)
			}
		}},
		warning.NegativeCost:    {subject: "route chat", provoke: func(n *warnedNode) { n.chat("/chat/negative", false, 200) }},
		warning.MissedTag:       {provoke: func(n *warnedNode) { n.chat("/chat/untagged", false, 200) }},
		warning.NoFinalCost:     {provoke: func(n *warnedNode) { n.chat("/chat", false, 200) }},
		warning.WrongHeader:     {subject: "(127.0.0.1)", provoke: request("GET /app", "X-Real-IP: 192.0.2.1")},
		warning.LoopbackClient:  {provoke: request("GET /app", forwarded+"192.0.2.1, ::1")},
		warning.OuterProxy:      {subject: "203.0.113.80", provoke: visitors(", 203.0.113.80")},
		warning.CheckWithoutURI: {provoke: request(verify, "X-Original-URI: /app")},
		warning.CheckWithoutURL: {provoke: request(verify + "/nginx")},
		warning.RefusedPreflight: {
			subject: "route app from https://page.example", provoke: request("OPTIONS /app", "Origin: https://page.example", "Access-Control-Request-Method: GET"),
		},
		warning.MisdirectedCall:       {provoke: func(n *warnedNode) { n.send("GET /api/v1/balances", "Authorization: Bearer "+n.user.Token) }},
		warning.RouteFull:             {subject: "route events", provoke: streams("192.0.2.1", "192.0.2.1")},
		warning.StreamsEvicted:        {subject: "route events", provoke: streams("192.0.2.1", "192.0.2.2")},
		warning.WebSocketOff:          {provoke: request("GET /app", "Upgrade: websocket")},
		warning.BadHandshake:          {provoke: request("GET /socket", "Upgrade: websocket")},
		warning.OtherUpgrade:          {provoke: request("GET /app", "Upgrade: h2c")},
		warning.RequestHeaderRemoved:  {provoke: request("GET /app", "X-Auth-Token: 1")},
		warning.ResponseHeaderRemoved: {provoke: request("GET /app/session")},
	}
	for name, trusted := range map[string][]string{"without proxies": nil, "behind a proxy": {"127.0.0.1/32"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startWarnedNode(t, trusted...)
			var provoked []*warning.Kind
			for _, k := range slices.Backward(warning.Kinds) { // the issuer comes last, because new settings end other warnings
				p, ok := provocations[k]
				if !ok {
					t.Fatalf("nothing provokes %s", k.Code)
				}
				if p.untrusted == (trusted == nil) {
					p.provoke(n)
					n.want(k, p.subject, true)
					provoked = append(provoked, k)
				}
			}
			n.issuer.Down.Store(false)
			n.clock.Set(warning.Lasts + time.Minute)
			for _, k := range provoked {
				n.want(k, "", false)
			}
		})
	}
}

func TestWarnings_ASilentProxyExplainsARefusal(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t, "127.0.0.1/32")
	n.apply(1, "[limits.anonymous]\nlimit = 0\n")
	n.want(warning.WrongHeader, "", false)
	n.send("GET /api/v1/health")
	n.want(warning.WrongHeader, "127.0.0.1", true)
	var answer explain.Answer
	nodetest.Exchange(t, "POST", nodetest.AdminURL(n.Member)+"/why", "", explain.Question{Subject: "127.0.0.1"}, &answer, http.StatusOK)
	if !strings.Contains(answer.Subject.Note, "a trusted proxy (127.0.0.1) named no client") {
		t.Errorf("the note about the address is %q, want the proxy in it", answer.Subject.Note)
	}
}

func TestWarnings_AnUntrustedBalancerExplainsAVisitorAndLeavesReadyzAlone(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	n.send("GET /app", "X-Forwarded-For: 192.0.2.0")
	n.want(warning.UntrustedBalancer, "", false)
	line := func() string {
		_, rest, _ := strings.Cut(nodetest.Text(t, n.Node.HTTPAddr(), "/readyz?verbose"), "[!] ")
		return rest
	}
	before := line()
	for i := range 3 {
		n.send("GET /app", fmt.Sprint("X-Forwarded-For: 192.0.2.", i))
	}
	if got := line(); got != before {
		t.Errorf("/readyz ends with %q, want %q", got, before)
	}
	n.want(warning.UntrustedBalancer, "127.0.0.1", true) // also after the health check
	var answer explain.Answer
	nodetest.Exchange(t, "POST", nodetest.AdminURL(n.Member)+"/why", "", explain.Question{Subject: "192.0.2.1"}, &answer, http.StatusOK)
	if !strings.Contains(answer.Subject.Note, "through 127.0.0.1") {
		t.Errorf("the note about a visitor is %q, want the balancer in it", answer.Subject.Note)
	}
}

func TestWarnings_RefusedEditsNeedMoreThanOneCustomerAfterASuccess(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	refuse := func(stream bool) {
		for range 12 {
			n.chat("/chat/strict", stream, 422)
		}
	}
	refuse(false) // these bodies are not edited
	n.want(warning.EditRefused, "", false)
	refuse(true)
	n.want(warning.EditRefused, "route chat", true)

	header := nodetest.Exchange(t, "POST", nodetest.PublicURL(n.Member)+"/chat/strict", n.user.Token, map[string]bool{"stream": true}, nil, 422)
	nodetest.WaitFor(t, "the record", func() error {
		status, _, text := nodetest.Send(t, "POST", nodetest.AdminURL(n.Member)+"/why", "", explain.Question{Subject: header.Get("X-Request-Id")})
		if !strings.Contains(string(text), "routes.chat.include_usage = true (Sluice added stream_options") {
			return fmt.Errorf("why answers %d %s, want the edit in it", status, text)
		}
		return nil
	})

	n.chat("/chat", true, 200)
	n.want(warning.EditRefused, "", false)
	for _, name := range []string{"bob", "cleo"} {
		refuse(true)
		n.want(warning.EditRefused, "", false)
		n.user = nodetest.SignUpSeller(t, n.Member, name)
	}
	refuse(true)
	n.want(warning.EditRefused, "route chat", true)
}

// At an idle node, one sender can look exactly like a balancer, or like an upstream's fault.
func TestWarnings_OneSenderGetsNoDangerousAdviceIntoTheStatus(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	for range 5 {
		n.chat("/chat/strict", true, 422)
	}
	for i := range 3 {
		n.send("GET /app", fmt.Sprint("X-Forwarded-For: 192.0.2.", i))
	}
	n.want(warning.EditRefused, "first send a valid stream yourself", true)
	n.want(warning.UntrustedBalancer, "do not copy the address", true)
}

func TestWarnings_AnIssuerWithoutUsableKeys(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	empty := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"keys":[]}`) }))
	defer empty.Close()
	for i, step := range []struct{ url, reason string }{
		{n.issuer.JWKSURL + "x", "unexpected status 404"}, {n.issuer.JWKSURL, ""}, {empty.URL, "no usable signature key"},
	} {
		n.apply(uint64(1+i), fmt.Sprintf("[[auth.issuers]]\nissuer = %q\naudience = 'orders'\njwks_url = %q\n", n.issuer.Name, step.url))
		n.want(warning.IssuerFailing, step.reason, step.reason != "")
		if got := nodetest.Metric(t, n.Node, fmt.Sprintf("sluice_issuer_keys_failing{issuer=%q}", n.issuer.Name)); (got == 1) != (step.reason != "") {
			t.Errorf("with %s, the issuer's metric is %v", step.url, got)
		}
	}
	n.apply(4, "[auth]\nissuers = []\n")
	n.want(warning.IssuerFailing, "", false)
}
