package node_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/operator/explain"
	"sluice/limiter/base/longtest"
	"sluice/node/admin/history"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/node/secret"
)

// consolePage calls the operators' listener as a browser does.
type consolePage struct {
	t      *testing.T
	cookie *http.Cookie
}

// want makes a call and returns its body. An empty value in headers removes that header.
func (p *consolePage) want(status int, m *nodetest.Member, call, body string, headers ...string) string {
	p.t.Helper()
	method, path, _ := strings.Cut(call, " ")
	origin := "http://" + m.Node.AdminAddr().String()
	req, _ := http.NewRequest(method, origin+path, strings.NewReader(body))
	req.Close = true
	for pair := range slices.Chunk(append([]string{"Content-Type", "application/json", "X-Session-Mode", "console", "Origin", origin}, headers...), 2) {
		if req.Header.Set(pair[0], pair[1]); pair[1] == "" {
			req.Header.Del(pair[0])
		}
	}
	if p.cookie != nil {
		req.AddCookie(p.cookie)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		p.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	if resp.StatusCode != status {
		p.t.Fatalf("%s %v: %d %s, want %d", call, headers, resp.StatusCode, text, status)
	}
	for _, c := range resp.Cookies() {
		p.cookie = c
	}
	return string(text)
}

func TestConsole_OperatorsSessions_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	read := secret.New()
	c := nodetest.Start(t, 2, nodetest.WithConfig(func(_ int, cfg *config.Config) {
		cfg.Admin.Listen, cfg.Admin.ReadToken = "127.0.0.1:0", tomlfile.Secret(read)
	}))
	a, b := c.Members[0], c.Members[1]
	const signIn, status, ask, question = "POST /console/session", "GET /v1/cluster", "POST /v1/why", `{"subject":"192.0.2.1"}`
	newLink := func(headers ...string) string {
		var link adminapi.ConsoleLink
		json.Unmarshal([]byte((&consolePage{t: t}).want(200, a, "POST /v1/console/links", "{}", append(headers, "Origin", "", "X-Session-Mode", "")...)), &link)
		return fmt.Sprintf(`{"link":%q}`, strings.TrimPrefix(link.Path, "/console/#link="))
	}

	p := &consolePage{t: t}
	p.want(200, a, "GET /console/", "")
	p.want(401, a, status, "")
	p.want(401, a, signIn, `{"token":"wrong"}`)
	p.want(422, a, signIn, `{}`)
	p.want(401, a, signIn, newLink(adminapi.OperatorHeader, "1"), "X-Forwarded-For", "192.0.2.1")
	link := newLink(adminapi.OperatorHeader, "1")
	p.want(403, a, signIn, link, "Origin", "http://127.0.0.1:1")
	if text := p.want(200, a, signIn, link); !strings.Contains(text, `"operate"`) || !p.cookie.HttpOnly || p.cookie.SameSite != http.SameSiteStrictMode {
		t.Errorf("%s with %v", text, p.cookie)
	}
	p.want(401, a, signIn, link)
	p.want(401, b, signIn, link)
	p.want(200, b, ask, question)
	p.want(403, b, ask, question, "Origin", "")
	p.want(403, b, ask, question, "Origin", "http://127.0.0.1:1")
	p.want(403, b, "GET /v1/backup", "", "Origin", "", "X-Session-Mode", "", "Sec-Fetch-Site", "same-site")
	p.want(401, b, status, "", "X-Forwarded-For", "192.0.2.1")
	p.want(403, b, "POST /v1/console/links", "{}")

	// One node is away, so there is no majority. It learns of the sign-out when it is back, although the other has restarted.
	c.Stop(1)
	copied := *p
	p.want(200, a, "DELETE /console/session", "")
	copied.want(401, a, status, "")
	readers := []*consolePage{{t: t}, {t: t}}
	for i, body := range []string{fmt.Sprintf(`{"token":%q}`, read), newLink("Authorization", "Bearer "+read)} {
		readers[i].want(200, a, signIn, body)
		readers[i].want(200, a, status, "", "X-Forwarded-For", "192.0.2.1")
		readers[i].want(403, a, "POST /v1/limits/reset", question)
	}
	c.Stop(0)
	c.Start(0)
	c.Start(1)
	c.WaitReady()
	nodetest.WaitFor(t, "the sign-out is known", func() error {
		if text := copied.want(200, b, "GET /console/session", ""); strings.Contains(text, `"role"`) {
			return fmt.Errorf("got %s", text)
		}
		return nil
	})

	next := a.Config
	next.Admin.ReadToken = tomlfile.Secret(secret.New())
	if err := a.Node.Reload(func() (config.Config, error) { return next, nil }); err != nil {
		t.Fatal(err)
	}
	for _, reader := range readers {
		reader.want(401, a, status, "")
		reader.want(200, b, status, "")
	}
}

func TestConsole_AnyNodeAnswersForAll_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		if nodetest.Hourly(i, cfg); i == 2 {
			cfg.Admin.Listen = ""
		}
	}))
	asked, refusing := c.Members[0], c.Members[2]
	const address = "192.0.2.78"
	nodetest.WaitFor(t, "the refusal is explained", func() error {
		nodetest.Verify(t, refusing, address)
		var byAddress, a explain.Answer
		if p := nodetest.AdminCall(t, asked, "/v1/why", explain.Question{Subject: address}, &byAddress); len(byAddress.Refusals) == 0 {
			return fmt.Errorf("no refusals: %+v", p)
		}
		nodetest.AdminCall(t, asked, "/v1/why", explain.Question{Subject: byAddress.Refusals[0].RequestID}, &a)
		if a.Subject.ID != address || len(a.Refusals) != 1 || a.Refusals[0].Node != refusing.Config.Name || len(a.Limits) == 0 {
			return fmt.Errorf("got %+v", a)
		}
		switch l := a.Limits[0]; {
		case l.Policy != "anonymous":
			return fmt.Errorf("first limit: Policy is %q, want %q\n%+v", l.Policy, "anonymous", l)
		case l.Used == 0:
			return fmt.Errorf("first limit: Used is 0, want more\n%+v", l)
		case l.Remaining != 0:
			return fmt.Errorf("first limit: Remaining is %v, want 0\n%+v", l.Remaining, l)
		case len(l.Nodes) != 3:
			return fmt.Errorf("first limit: number of nodes is %v, want 3\n%+v", len(l.Nodes), l)
		case l.Nodes[2].Used != l.Used:
			return fmt.Errorf("first limit: the refusing node's use is %v, want %v\n%+v", l.Nodes[2].Used, l.Used, l)
		case l.NextPass == nil:
			return fmt.Errorf("first limit: NextPass is nil, want a value\n%+v", l)
		case !l.NextPass.After(a.At):
			return fmt.Errorf("first limit: NextPass is %v, want a time after %v\n%+v", l.NextPass, a.At, l)
		}
		return nil
	})
	nodetest.WaitFor(t, "the refusal and a check are in the figures", func() error {
		nodetest.Send(t, "GET", nodetest.PublicURL(asked)+"/api/v1/auth/verify", "", nil)
		var r history.Report
		nodetest.AdminCall(t, asked, "/v1/figures", nil, &r)
		some := func(v history.Values) bool { return slices.ContainsFunc(v, func(x float64) bool { return x > 0 }) }
		switch {
		case !some(r.RefusedByPolicy["anonymous"]):
			return fmt.Errorf("series of anonymous refusals is %v, want a value above 0", r.RefusedByPolicy["anonymous"])
		case !some(r.Series["requests_limited"]):
			return fmt.Errorf("requests_limited is %v, want a value above 0", r.Series["requests_limited"])
		case !some(r.Series["check_p99_seconds"]):
			return fmt.Errorf("check_p99_seconds is %v, want a value above 0", r.Series["check_p99_seconds"])
		case !slices.Contains(r.Series["nodes_ready"], 3):
			return fmt.Errorf("nodes_ready is %v, want a value of 3", r.Series["nodes_ready"])
		case len(r.Nodes[2].Disks) == 0:
			return fmt.Errorf("node 2 has no disks, want at least one: %+v", r.Nodes[2])
		case r.Nodes[1].ConsoleURL != "http://"+c.Members[1].Node.AdminAddr().String()+"/console/":
			return fmt.Errorf("console URL of node 1 is %q, want %q", r.Nodes[1].ConsoleURL, "http://"+c.Members[1].Node.AdminAddr().String()+"/console/")
		}
		return nil
	})
	c.Stop(2)
	var a explain.Answer
	var r history.Report
	nodetest.AdminCall(t, asked, "/v1/why", explain.Question{Subject: address}, &a)
	nodetest.AdminCall(t, asked, "/v1/figures?range=week", nil, &r)
	if !slices.Contains(a.MissingNodes, refusing.Config.Name) || a.Limits[0].Complete || r.Nodes[2].Answered || r.Nodes[2].Error == "" {
		t.Errorf("without a node: %+v, %+v", a, r.Nodes)
	}
}
