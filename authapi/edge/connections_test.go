package edge_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

// TestPipelining sends requests back to back, bodies included: each gets one response, and none is taken from a body.
func TestPipelining(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, func(c *authapi.Config) { c.Limit.Anonymous = apitest.Rule(1000) })
	conn, err := net.Dial("tcp", e.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(apitest.Timeout))
	inner := "GET /inner HTTP/1.1\r\nHost: a\r\n\r\n"
	io.WriteString(conn, "POST /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nContent-Length: "+strconv.Itoa(len(inner))+"\r\n\r\n"+inner+
		"POST /nowhere HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nGET /\r\n0\r\n\r\n"+
		"GET /livez HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
	r := bufio.NewReader(conn)
	for i, want := range []int{401, 404, 200} {
		resp, err := http.ReadResponse(r, nil)
		if err != nil {
			t.Fatalf("response %d: %v", i+1, err)
		}
		io.Copy(io.Discard, resp.Body)
		if resp.StatusCode != want {
			t.Errorf("response %d: status %d, want %d", i+1, resp.StatusCode, want)
		}
	}
	if rest, err := io.ReadAll(r); len(rest) > 0 || err != nil {
		t.Errorf("after the last response: %q, %v", rest, err)
	}
}

// TestHeaders_AreSpelledAsTheirStandardsDo looks at the bytes: Go's client would hide another spelling.
func TestHeaders_AreSpelledAsTheirStandardsDo(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, nil)
	conn, err := net.Dial("tcp", e.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(apitest.Timeout))
	io.WriteString(conn, "GET /api/v1/auth/me HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
	b, err := io.ReadAll(conn)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range append([]string{"WWW-Authenticate", "X-Request-Id"}, apitest.LimitHeaders...) {
		if strings.Count(string(b), "\r\n"+name+": ") != 1 {
			t.Errorf("not once %s in %q", name, b)
		}
	}
}

func TestBody_TooLarge(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, func(c *authapi.Config) { c.Limit.Anonymous = apitest.Rule(1000) })
	body := `{"username":"` + strings.Repeat("a", 64<<10) + `"}`
	for _, length := range []int64{int64(len(body)), -1} {
		req, err := http.NewRequest("POST", "http://"+e.Addr+"/api/v1/auth/login", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		req.ContentLength = length
		req.Header.Set("Content-Type", "application/json")
		resp, err := e.Client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		b, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		a := apitest.Answer{Status: resp.StatusCode, Header: resp.Header, Body: string(b)}
		e.Want(a, 413, "body_too_large")
		apitest.WantHeaders(t, a)
	}
}

// A client that sends all it has before it reads gets the response, and no reset.
func TestRefused_InTheMiddle(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, func(c *authapi.Config) { c.Limit.Anonymous = apitest.Rule(1000) })
	long := strings.Repeat("a", 1<<20)
	for request, want := range map[string]int{
		"GET / HTTP/1.1\r\nHost: a\r\nX-Long: " + long + "\r\n\r\n":                                                                                              431,
		"POST /api/v1/auth/login HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Length: 1048576\r\n\r\n" + long:                                413,
		"POST /nowhere HTTP/1.1\r\nHost: a\r\nContent-Length: 1048576\r\n\r\n" + long:                                                                            404,
		"POST /api/v1/auth/login HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n100000\r\n" + long + "\r\n0\r\n\r\n": 413,
	} {
		for range 5 {
			a, err := e.Raw(request)
			if err != nil || a.Status != want {
				t.Errorf("%.120q: %d, %v, want %d", request, a.Status, err, want)
			}
		}
	}
}

func TestHeader_Room(t *testing.T) {
	t.Parallel()
	long := "GET /livez HTTP/1.1\r\nHost: a\r\nCookie: c=" + strings.Repeat("a", 17_000) + "\r\n\r\n"
	a, err := apitest.StartRealTime(t, nil).Raw(long)
	if p := a.Problem(t); err != nil || a.Status != 431 || p.Code != "headers_too_large" || !strings.Contains(p.Detail, "16384 bytes") {
		t.Errorf("%d %s, %v, want 431 with the limit", a.Status, a.Body, err)
	}
	a, err = apitest.StartRealTime(t, func(c *authapi.Config) { c.MaxHeader = 32 << 10 }).Raw(long)
	if err != nil || a.Status != 200 {
		t.Errorf("with 32 KiB of room: %d %s, %v, want 200", a.Status, a.Body, err)
	}
}

func TestBody_TooSlow(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		e := apitest.StartRealTime(t, func(c *authapi.Config) { c.ReadTimeout = 200 * time.Millisecond })
		for _, request := range []string{
			"GET /livez HTTP/1.1\r\nHost: a\r\n",
			"POST /api/v1/auth/login HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Length: 10\r\n\r\n{",
		} {
			began := time.Now()
			a, err := e.Raw(request)
			apitest.WantElapsed(t, began, 200*time.Millisecond)
			if err != nil {
				t.Fatalf("no response: %v", err)
			}
			if a.Status != 408 {
				t.Errorf("status %d, want 408; %s", a.Status, a.Body)
			}
			apitest.WantHeaders(t, a)
		}
	})
}

func TestPanic_Is500(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, nil)
	e.Cluster.OnCatchUp = func() { panic("boom") }
	unknown, _ := apitest.NewKey()
	a := e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", unknown)
	e.Want(a, 500, "internal_error")
	apitest.WantHeaders(t, a)
	if strings.Contains(a.Body, "boom") {
		t.Errorf("body %s tells of the panic", a.Body)
	}
	e.Want(e.Do("GET", "/livez", ""), 200, "")
}
