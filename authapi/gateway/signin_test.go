package gateway_test

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"unicode"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
)

// signInUpstream starts an application that signs in the connection of a request for /x/signin. It responds to that request with the
// next text from responses, or closes the connection if the text is empty. Any other request gets a 401, unless its connection is signed in.
func signInUpstream(t *testing.T, responses <-chan string) *script {
	var signedIn sync.Map
	return newScript(t, func(n int64, conn net.Conn, r *bufio.Reader, req *http.Request) bool {
		io.Copy(io.Discard, req.Body)
		if req.URL.Path == "/x/signin" {
			signedIn.Store(conn, true)
			response := <-responses
			io.WriteString(conn, response)
			return response != ""
		}
		if _, ok := signedIn.Load(conn); ok {
			return good(n, conn, r, req)
		}
		io.WriteString(conn, "HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n")
		return true
	})
}

// exchangeRaw sends a request on a new connection, and reads the whole response.
func exchangeRaw(e *apitest.API, request string) (status int) {
	e.T.Helper()
	conn, r := dial(e, request)
	defer conn.Close()
	resp, err := http.ReadResponse(r, nil)
	if err == nil {
		_, err = io.Copy(io.Discard, resp.Body)
	}
	if err != nil {
		e.T.Fatalf("%.200q: %v", request, err)
	}
	return resp.StatusCode
}

// signInLines returns header lines with this name, of which one names a scheme that signs in a connection.
func signInLines(random *rand.Rand, name string) string {
	oneOf := func(values ...string) string { return values[random.IntN(len(values))] }
	anyCase := func(text string) string {
		return strings.Map(func(r rune) rune { return []rune{unicode.ToLower(r), unicode.ToUpper(r)}[random.IntN(2)] }, text)
	}
	other := func() string { return oneOf("", "", anyCase(name)+": Digest realm=\"a\"\r\n") }
	return other() + anyCase(name) + ":" + oneOf("", " ", " \t") + oneOf("", "", `Digest realm="a, b", `, ",") +
		anyCase(oneOf("NTLM", "Negotiate", "Kerberos")) + oneOf("", " TlRMTVNTUAAD", "\tYIIC==", "  YIIC, Digest") + "\r\n" + other()
}

func TestSignIn_ItsConnectionIsNeverShared(t *testing.T) {
	t.Parallel()
	responses := make(chan string, 2)
	e := newRoute(t, func(c *authapi.Config, r *route.Route) {
		c.Limit.APIKey, r.WebSocket, r.Credentials = apitest.Rule(1e9), true, []string{"x-api-key"}
	}, signInUpstream(t, responses).url)
	header := " HTTP/1.1\r\nHost: a\r\nX-API-Key: " + e.PutKey(nil) + "\r\n"
	long := strings.Repeat("a", 40_000)
	requests := []struct{ method, rest string }{
		{"GET", "\r\n"},
		{"GET", "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"},
		{"POST", withBody},
		{"POST", "Content-Length: 40000\r\n\r\n" + long},
	}
	bodies := []string{
		"Content-Length: 0\r\n\r\n", withBody, "Content-Length: 40000\r\n\r\n" + long, "Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n",
	}
	random := rand.New(rand.NewPCG(1, 0))
	for range 300 {
		var sent, early, final string
		switch random.IntN(6) {
		case 0:
			final = signInLines(random, "WWW-Authenticate")
		case 1:
			final = signInLines(random, "Proxy-Authenticate")
		case 2:
			early = "HTTP/1.1 103 Early Hints\r\n" + signInLines(random, "WWW-Authenticate") + "\r\n"
		default:
			sent = signInLines(random, "Authorization")
		}
		q, status := requests[random.IntN(len(requests))], []int{200, 401, 403}[random.IntN(3)]
		if q.rest == "\r\n" && random.IntN(2) == 0 { // the gateway repeats the request on a new connection
			exchangeRaw(e, "GET /x"+header+"\r\n")
			responses <- ""
		}
		response := fmt.Sprintf("%sHTTP/1.1 %d X\r\n%s%s", early, status, final, bodies[random.IntN(len(bodies))])
		responses <- response
		request := q.method + " /x/signin" + header + sent + q.rest
		if got := exchangeRaw(e, request); got != status || len(responses) > 0 {
			t.Fatalf("%.300q: got %d, want the upstream's %d", request, got, status)
		}
		if got := e.Do("GET", "/x", "").Status; got != 401 {
			t.Fatalf("after %.300q and %.200q: the next caller got %d, want 401", request, response, got)
		}
	}
}

func TestSignIn_ByUpstreamHeaders(t *testing.T) {
	t.Parallel()
	s := newScript(t, good)
	e := newRoute(t, func(_ *authapi.Config, r *route.Route) {
		r.UpstreamHeaders = map[string]string{"authorization": "Negotiate YIIC"}
	}, s.url)
	for range 2 {
		e.Want(e.Do("GET", "/x", ""), 200, "")
	}
	if got := s.conns.Load(); got != 2 {
		t.Errorf("got %d connections, want 2", got)
	}
}

// Proxy-Authorization cannot sign in a connection, because no upstream gets it.
func TestSignIn_OtherHeadersKeepTheConnection(t *testing.T) {
	t.Parallel()
	s := newScript(t, func(_ int64, conn net.Conn, _ *bufio.Reader, req *http.Request) bool {
		if got := req.Header.Values("Proxy-Authorization"); got != nil {
			t.Errorf("the upstream got Proxy-Authorization: %q", got)
		}
		io.WriteString(conn, "HTTP/1.1 200 OK\r\nWWW-Authenticate: Basic realm=\"NTLM\"\r\nVary: negotiate\r\n"+withBody)
		return true
	})
	e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.Credentials = []string{"x-api-key"} }, s.url)
	random := rand.New(rand.NewPCG(1, 0))
	for range 20 {
		request := "GET /x HTTP/1.1\r\nHost: a\r\nAuthorization: Token ntlm\r\n" + signInLines(random, "Proxy-Authorization") + "\r\n"
		if got := exchangeRaw(e, request); got != 200 {
			t.Fatalf("%q: got %d, want 200", request, got)
		}
	}
	if got := s.conns.Load(); got != 1 {
		t.Errorf("got %d connections, want 1", got)
	}
}
