package keycheck_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/limiter/quota"
)

// A price waits for its response, but the next check of the same batch must already see it as spent.
func TestKeyVerify_TheLastCreditOfABatch(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Limit.Policies = []policy.Policy{apitest.Balance("credits", policy.ByOwner)}
	})
	p := e.Register()
	service := apitest.SecretOf(e.KeyWith(p.Token, p.Org, nil))
	check := object{"credential": apitest.SecretOf(e.KeyWith(p.Token, p.Org, object{"owner": "acme"}))}
	name := quota.BalanceName{Organization: p.Org, Policy: "credits", By: quota.ByOwner, Subject: "acme"}
	e.Grant(name, 3)

	// A caller that closes its sending side still waits for the response.
	conn, err := net.DialTimeout("tcp", e.Addr, apitest.Timeout)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	body := apitest.Encode(check)
	fmt.Fprintf(conn, "POST /api/v1/keys/verify HTTP/1.1\r\nHost: sluice\r\nX-API-Key: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", service, len(body), body)
	conn.(*net.TCPConn).CloseWrite()
	conn.SetDeadline(time.Now().Add(apitest.Timeout))
	response := make([]byte, 4096)
	if n, err := conn.Read(response); !strings.Contains(string(response[:n]), `"valid":true`) {
		t.Fatalf("got %s, %v", response[:n], err)
	}

	var codes []string
	for _, verdict := range e.Send("POST", "/api/v1/keys/verify-many", service, object{"checks": []object{check, check, check, check}}).Object(t)["checks"].([]any) {
		codes = append(codes, verdict.(object)["code"].(string))
	}
	if last := codes[3]; codes[1] != "valid" || last != "insufficient_balance" {
		t.Errorf("got %v, want two valid checks, and an empty balance at the end", codes)
	}
	if s := e.Statement(name); s.Spent != 3 || s.Held != 0 {
		t.Errorf("%d are spent and %d held, want 3 and 0", s.Spent, s.Held)
	}
}

// The caller repeats a batch whose response has broken off, so none of its checks may be billed. A seller without a balance or a quota
// bills by the usage report alone.
func TestKeyVerify_HalfAResponseIsFree(t *testing.T) {
	for _, policies := range [][]policy.Policy{{apitest.Balance("credits", policy.ByOwner)}, nil} {
		apitest.InBubble(t, func(t *testing.T) {
			e := apitest.StartAccounts(t, func(c *authapi.Config) {
				apitest.UseLog(t, c)
				c.Limit.Policies = policies
			})
			p := e.Register()
			service := apitest.SecretOf(e.KeyWith(p.Token, p.Org, nil))
			// With the metadata, the response is larger than the connection's buffer.
			key := e.KeyWith(p.Token, p.Org, object{"owner": "acme", "metadata": object{"note": strings.Repeat("x", 400)}})
			name := quota.BalanceName{Organization: p.Org, Policy: "credits", By: quota.ByOwner, Subject: "acme"}
			queries := []string{""}
			if policies != nil {
				e.Grant(name, 10_000)
				queries = append(queries, "&policy=credits")
			}

			random, served := rand.New(rand.NewPCG(1, 2)), 0
			for range 6 {
				checks := slices.Repeat([]object{{"credential": apitest.SecretOf(key)}}, 90+random.IntN(11))
				for range random.IntN(3) {
					abandonBatch(e, service, checks, 1024+random.IntN(4096))
				}
				e.Want(e.Send("POST", "/api/v1/keys/verify-many", service, object{"checks": checks}), 200, "")
				synctest.Wait()
				served += len(checks)
			}
			for _, query := range queries {
				report := e.Send("GET", apitest.OrganizationsPath+p.Org+"/usage?by=owner&owner=acme"+query, p.Token, nil)
				apitest.WantFields(t, report.Object(t)["data"].([]any)[0], object{"units": float64(served)})
			}
			if policies == nil {
				return
			}
			if s := e.Statement(name); s.Spent != int64(served) || s.Held != 0 {
				t.Errorf("%d are spent and %d held, want %d and 0", s.Spent, s.Held, served)
			}
		})
	}
}

// abandonBatch sends a batch, and closes its connection after so many bytes of the response. Call it in a bubble.
func abandonBatch(e *apitest.API, service string, checks []object, bytes int) {
	e.T.Helper()
	conn, err := apitest.Dial(e.Addr)
	if err != nil {
		e.T.Fatal(err)
	}
	conn.SetDeadline(time.Now().Add(apitest.Timeout))
	body := apitest.Encode(object{"checks": checks})
	fmt.Fprintf(conn, "POST /api/v1/keys/verify-many HTTP/1.1\r\nHost: sluice\r\nX-API-Key: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", service, len(body), body)
	beginning := make([]byte, bytes)
	if _, err := io.ReadFull(conn, beginning); err != nil || !strings.Contains(string(beginning), `"valid":true`) {
		e.T.Fatalf("got %s, %v", beginning, err)
	}
	conn.Close()
	synctest.Wait()
}

// After the response, the server waits for the rest of a body that the check has not read. The billing must not wait too.
func TestForwardAuth_IsBilledBeforeItsBodyEnds(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		apitest.TrustLoopback(c)
		c.Limit.Policies = []policy.Policy{apitest.Balance("credits", policy.ByOwner)}
	})
	p := e.Register()
	key := apitest.SecretOf(e.KeyWith(p.Token, p.Org, object{"owner": "acme"}))
	name := quota.BalanceName{Organization: p.Org, Policy: "credits", By: quota.ByOwner, Subject: "acme"}
	e.Grant(name, 3)

	conn, err := net.DialTimeout("tcp", e.Addr, apitest.Timeout)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(apitest.Timeout))
	fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: sluice\r\nX-API-Key: %s\r\nTransfer-Encoding: chunked\r\n\r\n", apitest.CredentialCheck, key)
	response := make([]byte, 4096)
	if n, err := conn.Read(response); !strings.HasPrefix(string(response[:n]), "HTTP/1.1 20") {
		t.Fatalf("got %s, %v", response[:n], err)
	}
	<-time.After(300 * time.Millisecond) // long enough for the node to look whether the caller has left
	conn.(*net.TCPConn).CloseWrite()
	io.Copy(io.Discard, conn)
	if s := e.Statement(name); s.Spent != 1 {
		t.Errorf("%d are spent, want 1", s.Spent)
	}
}

// After a long call, the node takes a caller that has closed its sending side for one that has left. That caller still reads the response.
func TestChecks_AreRefusedIfTheyAreNotBilled(t *testing.T) {
	t.Parallel()
	var sending sync.RWMutex // keeps the node from deciding before the caller has closed its side
	var slow atomic.Bool
	var ahead atomic.Int64
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		apitest.TrustLoopback(c)
		c.Limit.Policies = []policy.Policy{apitest.Balance("credits", policy.ByOwner)}
		clock := c.Clock
		c.Clock = func() time.Time {
			sending.RLock()
			defer sending.RUnlock()
			if slow.Load() {
				ahead.Add(int64(100 * time.Millisecond))
			}
			return clock().Add(time.Duration(ahead.Load()))
		}
	})
	p := e.Register()
	service, key := apitest.SecretOf(e.KeyWith(p.Token, p.Org, nil)), apitest.SecretOf(e.KeyWith(p.Token, p.Org, object{"owner": "acme"}))
	name := quota.BalanceName{Organization: p.Org, Policy: "credits", By: quota.ByOwner, Subject: "acme"}
	e.Grant(name, 100)

	check := object{"credential": key}
	for _, call := range []struct{ path, key, body string }{
		{"/api/v1/keys/verify", service, apitest.Encode(check)},
		{"/api/v1/keys/verify-many", service, apitest.Encode(object{"checks": []object{check}})},
		{apitest.CredentialCheck, key, ""},
	} {
		conn, err := net.DialTimeout("tcp", e.Addr, apitest.Timeout)
		if err != nil {
			t.Fatal(err)
		}
		conn.SetDeadline(time.Now().Add(apitest.Timeout))
		sending.Lock()
		slow.Store(true)
		fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: sluice\r\nX-API-Key: %s\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", call.path, call.key, len(call.body), call.body)
		conn.(*net.TCPConn).CloseWrite()
		sending.Unlock()
		response, err := io.ReadAll(conn)
		slow.Store(false)
		conn.Close()
		if s := e.Statement(name); !strings.HasPrefix(string(response), "HTTP/1.1 503") || s.Spent != 0 || s.Held != 0 {
			t.Errorf("%s: %d are spent and %d held, and the response is %.200q, %v; want nothing billed and a 503", call.path, s.Spent, s.Held, response, err)
		}
	}
}
