package applications

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// stalling is what each connection of a caller without a key sends: 250 requests, whose responses it never takes.
type stalling struct {
	path    string
	fields  []string
	body    int  // bytes of each request, as far as the connection's window allows
	blocked bool // a download fills the socket first, so that no reset can leave
	// most replaces the usual bound on the node's growth.
	most int64
}

// TestHTTP2_MemoryOfOneAddress_Long measures how far the resident memory of a node grows. Set SYSTEMTEST_BINARY to measure another version.
// bounds.md states both bounds.
func TestHTTP2_MemoryOfOneAddress_Long(t *testing.T) {
	longtest.Skip(t)
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	const window, usual = 512 << 10, 512 << 20
	forbidden := []string{"connection", "close"}
	cookies := func(n int) []string { return slices.Repeat([]string{"cookie", "a=" + strings.Repeat("x", 3000)}, n) }
	for name, load := range map[string]stalling{
		"refused by Sluice":   {path: "/orders", body: window},
		"refused by Go":       {path: "/orders", body: window, fields: forbidden},
		"a blocked socket":    {path: "/orders", body: window, fields: forbidden, blocked: true},
		"a public route":      {path: "/page/stalled", body: window},
		"30 kB of cookies":    {path: "/orders", fields: slices.Concat(forbidden, cookies(10))},
		"63 kB of cookies":    {path: "/orders", fields: cookies(21)},
		"900 short headers":   {path: "/orders", fields: slices.Repeat([]string{"a", "b"}, 900), most: 1 << 30}, // they are valid, and wait for the processor
		"1,800 short headers": {path: "/orders", fields: slices.Repeat([]string{"a", "b"}, 1800)},
	} {
		for _, connections := range []int{1, 20, 1024} {
			t.Run(fmt.Sprint(name, "/", connections), func(t *testing.T) {
				grown := load.measure(t, harness.Binary(), connections)
				t.Logf("the node has grown by %s", harness.Mebibytes(grown))
				if most := cmp.Or(load.most, usual); grown > most {
					t.Errorf("want at most %s", harness.Mebibytes(most))
				}
			})
		}
	}
}

// measure ends when the memory has not grown for a while, and at the latest after 20 seconds or at 2 GiB.
func (s stalling) measure(t *testing.T, program string, connections int) (grown int64) {
	upstream := harness.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			io.Copy(w, io.LimitReader(zeros{}, 100<<20))
		}
		<-t.Context().Done()
	}))
	c := startHTTP2Program(t, program, harness.FirstSettings(t, upstream.URL)+busyPageRoute)
	pid := c.ByHand[1].Cmd.Process.Pid
	before := harness.MemoryOf(t, pid).Own
	var all sync.WaitGroup
	defer all.Wait()
	var senders []func()
	for range connections {
		raw, err := net.Dial("tcp", harness.LoopbackAt(c.Port))
		if err != nil {
			t.Fatal(err)
		}
		defer raw.Close()
		send, err := s.greet(raw.(*net.TCPConn))
		if err != nil {
			t.Fatal(err)
		}
		senders = append(senders, send)
	}
	for _, send := range senders {
		all.Go(send)
	}
	for began, grew := time.Now(), time.Now(); time.Since(grew) < 4*time.Second && time.Since(began) < 20*time.Second && grown < 2<<30; {
		time.Sleep(20 * time.Millisecond)
		now := harness.MemoryOf(t, pid).Own - before
		if now>>22 > grown>>22 {
			grew = time.Now()
		}
		grown = max(grown, now)
	}
	return grown
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }

// greet reads the connection's window, and returns a function that sends the requests. That ends at the first error.
func (s stalling) greet(raw *net.TCPConn) (send func(), err error) {
	err = cmp.Or(raw.SetDeadline(time.Now().Add(harness.GiveUpAfter)), raw.SetReadBuffer(16<<10), raw.SetWriteBuffer(64<<10))
	secure := tls.Client(raw, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}, CurvePreferences: []tls.CurveID{tls.X25519}})
	framer := http2.NewFramer(secure, secure)
	_, prefaceErr := io.WriteString(secure, http2.ClientPreface)
	err = cmp.Or(err, prefaceErr, framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize}))
	window := 0
	for window == 0 && err == nil {
		var frame http2.Frame
		frame, err = framer.ReadFrame()
		if update, ok := frame.(*http2.WindowUpdateFrame); ok {
			window = 65535 + int(update.Increment)
		}
	}
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	begin := func(id uint32, method, path string, fields []string) error {
		block.Reset()
		fields = slices.Concat([]string{":method", method, ":scheme", "https", ":authority", "localhost", ":path", path}, fields)
		for pair := range slices.Chunk(fields, 2) {
			encoder.WriteField(hpack.HeaderField{Name: pair[0], Value: pair[1]})
		}
		return framer.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: block.Bytes(), EndHeaders: true, EndStream: method == "GET"})
	}
	return func() {
		var err error
		if s.blocked {
			err = cmp.Or(begin(1, "GET", "/page/large", nil), framer.WriteWindowUpdate(0, 1<<30), framer.WriteWindowUpdate(1, 1<<30))
			time.Sleep(time.Second)
		}
		piece := make([]byte, 16<<10)
		for id := uint32(3); id < 500 && err == nil; id += 2 {
			err = begin(id, "POST", s.path, s.fields)
			for left := s.body; min(left, window) >= len(piece) && err == nil; left, window = left-len(piece), window-len(piece) {
				err = framer.WriteData(id, false, piece)
			}
		}
	}, err
}
