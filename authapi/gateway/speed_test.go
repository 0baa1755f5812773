package gateway_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/operator/explain"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
	"sluice/limiter/base/longtest"
)

const (
	largeFile    = 40 << 20 // bytes, which is more than the sockets hold
	slowTimeout  = 2 * time.Second
	largeCost    = 900
	largeDefault = 7
)

// largeDownload is a running download of a document that states largeCost at its end.
type largeDownload struct {
	*apitest.API
	body io.Reader
}

// beginLargeDownload sets http.write_timeout to slowTimeout. The upstream gives up if one write takes upstreamTimeout. Unless the
// download is paid, its caller has no credential.
func beginLargeDownload(t *testing.T, paid bool, upstreamTimeout time.Duration) largeDownload {
	s := newScript(t, func(_ int64, conn net.Conn, _ *bufio.Reader, _ *http.Request) bool {
		first, piece, last := `{"text":"`, strings.Repeat("a", 64<<10), fmt.Sprintf(`","n":%d}`, largeCost)
		write := func(text string) bool {
			conn.SetWriteDeadline(time.Now().Add(upstreamTimeout))
			_, err := io.WriteString(conn, text)
			return err == nil
		}
		length := len(first) + largeFile + len(last)
		ok := write(fmt.Sprintf("HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", length, first))
		for sent := 0; ok && sent < largeFile; sent += len(piece) {
			ok = write(piece)
		}
		return ok && write(last)
	})
	e := newRoute(t, func(c *authapi.Config, r *route.Route) {
		c.WriteTimeout, r.IdleTimeout = slowTimeout, time.Hour
		if paid {
			tokens := apitest.PolicyBy("tokens", apitest.Window(1e6, 3600), policy.ByOrganization)
			tokens.Routes, tokens.Cost = []string{r.Name}, price.Source{Fields: []string{"n"}, Default: largeDefault}
			c.Limit.Policies = []policy.Policy{tokens}
		}
	}, s.url)
	request := "GET /x/large HTTP/1.1\r\nHost: a\r\n"
	if paid {
		request += "X-API-Key: " + e.PutKey(nil) + "\r\n"
	}
	conn, r := dial(e, "")
	conn.SetDeadline(time.Now().Add(2 * time.Minute))
	conn.(*net.TCPConn).SetReadBuffer(64 << 10)
	io.WriteString(conn, request+"\r\n")
	resp, err := http.ReadResponse(r, nil)
	if err != nil || resp.StatusCode != 200 {
		t.Fatalf("got %v and %v, want a 200", resp, err)
	}
	return largeDownload{e, resp.Body}
}

func (d largeDownload) records() []requestlog.Record {
	return d.Server.Edge.RequestLog().Find(requestlog.Filter{}, "", 1).Records
}

// read takes bursts of so many bytes, with a pause after each. It returns after the time total, or when the request has ended.
func (d largeDownload) read(burst int64, pause, total time.Duration) {
	for began := time.Now(); time.Since(began) < total && len(d.records()) == 0; time.Sleep(pause) { // the pace is what is under test
		io.CopyN(io.Discard, d.body, burst) // the request's record shows a failure
	}
}

// wantPaid waits for the request's record, and checks its cost.
func (d largeDownload) wantPaid(want int64) {
	d.T.Helper()
	apitest.Eventually(d.T, "the request's record", func() bool { return len(d.records()) == 1 })
	var got int64
	for _, cost := range d.records()[0].Costs {
		if cost.Policy == "tokens" {
			got += cost.Units
		}
	}
	if got != want {
		d.T.Errorf("got the cost %d, want %d", got, want)
	}
}

func TestLowestSpeed_FasterClientsGetTheWholeResponse_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for name, pace := range map[string]struct {
		burst int64
		pause time.Duration
	}{"50 KB a second": {10_000, 200 * time.Millisecond}, "bursts": {2 << 20, 2 * slowTimeout}} {
		for _, paid := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, paid %v", name, paid), func(t *testing.T) {
				t.Parallel()
				d := beginLargeDownload(t, paid, time.Hour)
				d.read(pace.burst, pace.pause, 6*slowTimeout)
				if _, err := io.Copy(io.Discard, d.body); err != nil {
					t.Fatalf("got %v, want the whole response", err)
				}
				if paid {
					d.wantPaid(largeCost)
				}
			})
		}
	}
}

// The gateway gives up on the client before the upstream gives up on the gateway, and reads the rest for its cost.
func TestLowestSpeed_ATricklingClientIsCutAndPaysNoLess_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, paid := range []bool{false, true} {
		t.Run(fmt.Sprintf("paid %v", paid), func(t *testing.T) {
			t.Parallel()
			const upstreamTimeout = 6 * slowTimeout // as nginx's 60 seconds are to the default
			d := beginLargeDownload(t, paid, upstreamTimeout)
			d.read(1000, 200*time.Millisecond, upstreamTimeout+slowTimeout)
			io.Copy(io.Discard, d.body) // it breaks off
			if paid {
				d.wantPaid(largeCost)
			}
			wantCutBy(d.API, "/x/large", `http.write_timeout = "2s"`)
			why, err := d.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: d.records()[0].RequestID}, "")
			if err != nil || len(why.Refusals) != 1 || !strings.Contains(why.Refusals[0].Detail, "less than 32 KiB a second") {
				t.Errorf("why has %+v and %v, want the lowest speed", why.Refusals, err)
			}
		})
	}
}
