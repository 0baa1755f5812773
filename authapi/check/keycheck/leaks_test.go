package keycheck_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/limiter/base/longtest"
	"sluice/raftfsm/state"
)

// madeUpLeaks returns n entries of a report, each followed by a comma.
func madeUpLeaks(n int) string {
	return strings.Repeat(`{"token":"sk_live_`+strings.Repeat("a", 38)+`","type":"acme","url":"https://example.com/a/b/blob/main/.env","source":"content"},`, n)
}

func TestLeakReport_NoRefusalLosesALeak(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	for _, c := range []struct {
		name, query, body string // KEY stands for the key
		headers           []string
		status            int
	}{
		{name: "101 entries", body: "[" + madeUpLeaks(100) + `{"token":"KEY"}]`, status: 204},
		{name: "20,000 entries", body: `{"leaks":[` + madeUpLeaks(20_000) + `{"token":"KEY"}]}`, status: 204},
		{name: "waits for 100 Continue", body: "[" + madeUpLeaks(1000) + `{"token":"KEY"}]`, headers: []string{"Expect", "100-continue"}, status: 204},
		{name: "unknown fields", body: `{"scan":{"leaks":1},"leaks":[{"line":7,"token":"KEY","commit":{"id":[1]}}],"more":true}`, status: 204},
		{name: "other types", body: `[{"url":null,"source":{"kind":"commit"},"type":3,"token":"KEY"}]`, headers: []string{"Content-Type", "text/plain"}, status: 204},
		{name: "a long URL", body: `[{"token":"KEY","url":"` + strings.Repeat("x", 100<<10) + `"}]`, status: 204},
		{name: "a byte-order mark", body: "\ufeff" + `[{"token":"KEY"}]`, status: 204},
		{name: "a query", query: "?from=scanner", body: `[{"token":"KEY"}]`, status: 204},
		{name: "another content type", body: `[{"token":"KEY"}]`, headers: []string{"Content-Type", "text/plain"}, status: 204},
		{name: "a wrong credential", body: `[{"token":"KEY"}]`, headers: []string{"X-API-Key", "wrong"}, status: 204},
		{name: "entries without a token", body: `[{},null,7,{"token":1},{"token":"KEY"}]`, status: 422},
		{name: "cut off", body: `[{"token":"KEY"},{"tok`, status: 400},
		{name: "a huge entry", body: `[{"token":"KEY"},{"url":"` + strings.Repeat("x", 1<<20+8<<10) + `"}]`, status: 413},
	} {
		key := e.KeyWith(p.Token, p.Org, nil)
		if a := e.Do("POST", apitest.LeaksPath+c.query, strings.Replace(c.body, "KEY", apitest.SecretOf(key), 1), c.headers...); a.Status != c.status {
			t.Errorf("%s: %d %s, want %d", c.name, a.Status, a.Body, c.status)
		}
		e.WantKeys(c.name, 401, key)
	}
}

func TestLeakReport_IgnoresTheAnonymousLimit(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) { c.Limit.Anonymous = apitest.Rule(0) })
	for range 20 {
		e.Want(e.Send("POST", apitest.LeaksPath, "", []object{{"token": "x"}}), 204, "")
	}
}

func TestLeakReport_WorkIsBounded(t *testing.T) {
	t.Parallel()
	for name, filler := range map[string]string{"bytes": madeUpLeaks(2000), "entries": strings.Repeat(`{"token":"x"},`, 2000)} {
		e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Limit.Documents = apitest.Rule(3) })
		p := e.Register()
		first, last := e.KeyWith(p.Token, p.Org, nil), e.KeyWith(p.Token, p.Org, nil)
		body := fmt.Sprintf(`[{"token":%q},%s{"token":%q}]`, apitest.SecretOf(first), filler, apitest.SecretOf(last))
		e.Want(e.Do("POST", apitest.LeaksPath, body), 429, "rate_limit_exceeded")
		e.WantKeys(name+", within the limit", 401, first)
		e.WantKeys(name+", beyond the limit", 200, last)

		// A short report is still handled, from what the node knows.
		before := e.Cluster.CatchUps()
		e.Want(e.Send("POST", apitest.LeaksPath, "", []object{{"token": apitest.SecretOf(last)}}), 429, "rate_limit_exceeded")
		if got := e.Cluster.CatchUps() - before; got != 0 {
			t.Errorf("%s: %d catch-ups for an exhausted address", name, got)
		}
		e.WantKeys(name+", reported by an exhausted address", 401, last)
	}
}

func TestLeakReport_RepeatedWarningsWriteNothing(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Auth.KeepLeakedKeys = true })
	p := e.Register()
	report := []object{{"token": apitest.SecretOf(e.KeyWith(p.Token, p.Org, nil))}}
	e.Want(e.Send("POST", apitest.LeaksPath, "", report), 204, "")
	e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if _, once := cmd.(state.UseOnce); once {
			t.Error("the second report was proposed")
		}
		return true, nil
	})
	e.Want(e.Send("POST", apitest.LeaksPath, "", report), 204, "")
}

// The report takes longer than the read timeout, but each of its parts takes a fifth of it.
func TestLeakReport_OnASlowLine_Long(t *testing.T) {
	longtest.Skip(t)
	if testing.Short() {
		t.Skip("it takes seconds of real time")
	}
	t.Parallel()
	const timeout = 2 * time.Second
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.ReadTimeout = timeout })
	p := e.Register()
	key := e.KeyWith(p.Token, p.Org, nil)
	body, line := io.Pipe()
	defer body.Close()
	go func() {
		defer line.Close()
		pace := time.NewTicker(timeout / 5)
		defer pace.Stop()
		io.WriteString(line, "[")
		for range 8 {
			io.WriteString(line, madeUpLeaks(600))
			<-pace.C
		}
		io.WriteString(line, `{"token":"`+apitest.SecretOf(key)+`"}]`)
	}()
	resp, err := e.Client.Post("http://"+e.Addr+apitest.LeaksPath, "application/json", body)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != 204 {
		t.Errorf("status %d, want 204", resp.StatusCode)
	}
	e.WantKeys("after the report", 401, key)
}
