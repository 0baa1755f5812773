package gateway_test

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

// sendAllButOneByte begins a compressed request. Its response, or its error, arrives in responses.
func sendAllButOneByte(e *apitest.API, key string, body []byte, responses chan<- apitest.Answer) net.Conn {
	conn, err := net.Dial("tcp", e.Addr)
	if err != nil {
		e.T.Fatal(err)
	}
	e.T.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	go func() {
		res, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			responses <- apitest.Answer{Body: err.Error()}
			return
		}
		defer res.Body.Close()
		text, _ := io.ReadAll(res.Body)
		responses <- apitest.Answer{Status: res.StatusCode, Header: res.Header, Body: string(text)}
	}()
	fmt.Fprintf(conn, "POST /api/v1/events HTTP/1.1\r\nHost: a\r\nX-API-Key: %s\r\nContent-Encoding: gzip\r\nContent-Length: %d\r\n\r\n%s",
		key, len(body), body[:len(body)-1])
	return conn
}

func TestIncludeUsage_BoundsUnfinishedBodies(t *testing.T) {
	t.Parallel()
	const sent, fitting = 12, 7 // of a megabyte each, into at most 8 MiB
	var compressed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&compressed, gzip.NoCompression)
	fmt.Fprintf(w, `{"stream":true,"picture":%q}`, strings.Repeat("x", 1e6))
	w.Close()
	body, quota := compressed.Bytes(), apitest.Monthly(1e6)
	lastByte := body[len(body)-1:]
	for name, owner := range map[string]string{"an owner": "acme", "an organization": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := apitest.StartGateway(t, chatModel, func(c *authapi.Config, r *route.Route) {
				apitest.UseLog(t, c)
				r.IncludeUsage = true
				tokens := apitest.PolicyBy("tokens", quota, policy.ByOrganization)
				tokens.Routes = []string{r.Name}
				tokens.Cost = price.Source{Fields: []string{"usage.total_tokens"}, Default: defaultCost}
				c.Limit.Policies = []policy.Policy{tokens}
			})
			keyOf := func(owner string) string { return e.PutKey(func(k *state.APIKey) { k.Owner = owner }, "events:write") }
			served := int64(0)
			wantServed := func(owner string) {
				response := make(chan apitest.Answer, 1)
				sendAllButOneByte(e, keyOf(owner), body, response).Write(lastByte)
				e.Want(<-response, 200, "")
				served++
			}

			responses := make(chan apitest.Answer, sent)
			var unfinished []net.Conn
			for range sent {
				unfinished = append(unfinished, sendAllButOneByte(e, keyOf(owner), body, responses))
			}
			for range sent - fitting {
				a := <-responses
				e.Want(a, 429, "too_many_uploads")
				if got := a.Header.Get("Retry-After"); got != "1" {
					t.Errorf("got Retry-After %q, want 1", got)
				}
				if got, latest := a.Header.Get("X-RateLimit-Reset"), fmt.Sprint(time.Now().Unix()+1); got > latest {
					t.Errorf("got X-RateLimit-Reset %s, want %s at the latest", got, latest)
				}
			}
			wantServed("another")
			for _, conn := range unfinished {
				conn.Write(lastByte)
			}
			for range fitting {
				if a := <-responses; a.Status != 429 { // a machine with little memory refuses more
					e.Want(a, 200, "")
					served++
				}
			}
			wantServed(owner)
			if got := e.Spent("tokens", quota, "org_1"); got != served*statedCost {
				t.Errorf("the quota has paid %d, want %d for each of %d responses", got, statedCost, served)
			}
		})
	}
}
