package selling

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime/pprof"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi/traffic/requestlog"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

var transferSeed = flag.Uint64("transfer-seed", 1, "the seed of the exchanges in TestTransfers")

// transferPatience bounds every wait of an exchange.
const transferPatience = time.Minute

func TestTransfers(t *testing.T) {
	t.Parallel()
	playTransfers(t, transferRound)
}

func TestTransfers_Long(t *testing.T) {
	longtest.Skip(t)
	playTransfers(t, 40*transferRound)
}

// playTransfers plays generated exchanges through a real node, and compares each with the model.
func playTransfers(t *testing.T, count int) {
	const atOnce = 300
	g := startTransferGame(t, count)
	places := make(chan struct{}, atOnce)
	var clients sync.WaitGroup
	var dump sync.Once
	defer dump.Do(func() {}) // waits for a dump that has begun
	admin := g.node.AdminURL(t, 1)
	for _, x := range g.transfers {
		places <- struct{}{}
		clients.Go(func() {
			defer func() { <-places }()
			// At the timeout itself the connections close, and the node's goroutines end.
			overdue := time.AfterFunc(transferPatience-5*time.Second, func() { dump.Do(func() { g.dump(t, admin, x) }) })
			defer overdue.Stop()
			x.client.err = g.request(x)
			x.awaitRecord()
		})
	}
	clients.Wait()
	g.serving.Lock()
	defer g.serving.Unlock()

	faults := map[transferIncident]int{}
	for _, x := range g.transfers {
		if err := x.check(); err != nil {
			if faults[x.transferIncident]++; faults[x.transferIncident] <= 2 {
				t.Errorf("seed %d, exchange %d, %+v:\n%v", *transferSeed, x.index, x.transferPlan, err)
			}
		}
	}
	if len(faults) > 0 {
		t.Fatalf("exchanges that differ from the model: %v", faults)
	}
	cut := g.lastCut.Load()
	if out := g.node.Operate(t, 1, "requests", "--status", "failed", "--limit", "1000"); !strings.Contains(out, cut.RequestID) {
		t.Errorf("the failed requests lack %+v:\n%s", cut, out)
	}
	if out := g.node.Operate(t, 1, "why", cut.RequestID); !strings.Contains(out, cut.Setting) {
		t.Errorf("why does not name %s:\n%s", cut.Setting, out)
	}
}

// dump logs what the node, the test and their sockets wait for.
func (g *transferGame) dump(t *testing.T, admin string, x *transfer) {
	t.Logf("exchange %d is about to time out: %+v", x.index, x.transferPlan)
	_, port, _ := net.SplitHostPort(strings.TrimPrefix(g.node.URLs[0], "http://"))
	filter := fmt.Sprintf("sport = %s or dport = %[1]s or sport = %d or dport = %[2]d", port, g.upstreamPort)
	sockets, err := exec.CommandContext(t.Context(), "ss", "-tinmo", filter).CombinedOutput()
	t.Logf("the sockets (error: %v):\n%s", err, sockets)
	var own strings.Builder
	pprof.Lookup("goroutine").WriteTo(&own, 1)
	t.Logf("the test's goroutines:\n%s", &own)
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, admin+"/debug/pprof/goroutine?debug=2", nil)
	req.Header.Set("Sluice-Operator", "1")
	res, err := harness.PlainClient.Do(req)
	if err != nil {
		t.Logf("the node's goroutines: %v", err)
		return
	}
	defer res.Body.Close()
	stacks, _ := io.ReadAll(res.Body)
	t.Logf("the node's goroutines:\n%s", stacks)
}

// transferGame is a node with its upstream, and the exchanges between them and their clients.
type transferGame struct {
	node      *harness.Cluster
	account   harness.Account
	transfers []*transfer
	serving   sync.RWMutex                      // the upstream holds it for reading during each request
	lastCut   atomic.Pointer[requestlog.Record] // the latest response that a setting has cut off

	upstreamPort int
}

// transfer is one exchange while it is played.
type transfer struct {
	transferPlan
	index   int
	content []byte // both bodies begin with it
	key     harness.APIKey

	arrivals          atomic.Int32
	arrived           chan struct{} // closed when the upstream has the request's header
	drained           chan struct{} // closed when the upstream of a duplex exchange has only its last byte left
	revoked, recorded chan struct{}
	unrevoked         atomic.Pointer[error] // why the revocation has failed
	record            requestlog.Record     // valid once recorded is closed
	status            int                   // that the client has got
	mu                sync.Mutex            // guards upstream, because a request may arrive twice
	client, upstream  reception
}

// reception is what a receiver has seen of a body.
type reception struct {
	bytes int
	wrong bool  // they are not those that were sent
	err   error // nil if the body looked complete
}

func startTransferGame(t *testing.T, count int) *transferGame {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	route := func(name string) string {
		return fmt.Sprintf(`{ name = %q, path = "/%[1]s", upstream = "http://%s", timeout = %q, idle_timeout = %q, max_body_bytes = %d, `+
			`rules = [{ methods = ["*"], anonymous = true }] }`, name, ln.Addr(), transferTimeout, transferIdleTimeout, 2*beyondBuffers)
	}
	log := filepath.Join(t.TempDir(), "access.log")
	g := &transferGame{node: harness.StartCluster(t, harness.Options{Nodes: 1, Variables: append([]string{
		"SLUICE_ROUTES=[" + route("plain") + ", " + route("paid") + "]",
		`SLUICE_LIMITS__POLICIES=[{ name = "tokens", by = ["key"], routes = ["paid"], limit = 1000000, window = "1m", ` +
			`cost_fields = ["n"], cost_default = 1, methods = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"] }]`,
		"SLUICE_LIMITS__ANONYMOUS__LIMIT=100000000", "SLUICE_ACCESS_LOG__PATH=" + log,
		"SLUICE_HTTP__READ_TIMEOUT=" + transferHTTPTimeout.String(), "SLUICE_HTTP__WRITE_TIMEOUT=" + transferHTTPTimeout.String(),
	}, harness.Wide...)})}
	g.upstreamPort = ln.Addr().(*net.TCPAddr).Port
	g.account = harness.Register(t, g.node.URLs[0])
	shared := g.account.NewKey(t, g.node.URLs[0], 0, "events:read")
	content := make([]byte, 2*beyondBuffers)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	for i := range count {
		x := &transfer{
			transferPlan: newTransferPlan(*transferSeed, i), index: i, content: content[i:], key: shared,
			arrived: make(chan struct{}), drained: make(chan struct{}), revoked: make(chan struct{}), recorded: make(chan struct{}),
		}
		x.upstream.err = errors.New("the request has not arrived")
		if x.event == isRevoked {
			x.key = g.account.NewKey(t, g.node.URLs[0], 0, "events:read")
		}
		g.transfers = append(g.transfers, x)
	}
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go g.serve(conn)
		}
	}()
	go g.follow(t, log)
	return g
}

// at returns the exchange with this path.
func (g *transferGame) at(urlPath string) *transfer {
	i, _ := strconv.Atoi(path.Base(urlPath))
	return g.transfers[i]
}

// follow gives each exchange its line of the access log, until the test ends.
func (g *transferGame) follow(t *testing.T, log string) {
	file, err := os.Open(log)
	if err != nil {
		t.Error(err)
		return
	}
	defer file.Close()
	var unread []byte
	for tick := time.Tick(50 * time.Millisecond); t.Context().Err() == nil; <-tick {
		more, _ := io.ReadAll(file)
		unread = append(unread, more...)
		end := bytes.LastIndexByte(unread, '\n') + 1
		for line := range bytes.Lines(unread[:end]) {
			var r requestlog.Record
			if err := json.Unmarshal(line, &r); err != nil || r.Route == "" {
				continue
			}
			if r.Code == requestlog.BrokenOff && r.Setting != "" {
				g.lastCut.Store(&r)
			}
			x := g.at(r.Path)
			x.record = r
			close(x.recorded) // a second record panics
		}
		unread = unread[end:]
	}
}

func (x *transfer) awaitRecord() {
	select {
	case <-x.recorded:
	case <-time.After(transferPatience):
	}
}

// request plays the client. The error says why the response's body did not look complete.
func (g *transferGame) request(x *transfer) error {
	conn, err := net.Dial("tcp", strings.TrimPrefix(g.node.URLs[0], "http://"))
	if err != nil {
		return err
	}
	defer conn.Close()
	limitSocket(conn)
	if x.event == isRevoked {
		go g.revoke(x)
	}
	io.WriteString(conn, x.requestHeader())
	in, asked := bufio.NewReader(conn), &http.Request{Method: x.method}
	if x.asksFirst {
		if res, err := http.ReadResponse(in, asked); err != nil || res.StatusCode != http.StatusContinue {
			return fmt.Errorf("got %v and %v, want 100 Continue", res, err)
		}
	}
	sent := make(chan error, 1)
	go func() {
		err := x.send(clientSends, conn, x.upload, x.chunked, nil)
		if errors.Is(err, errHangUp) {
			conn.Close()
		}
		sent <- err
	}()
	res, err := http.ReadResponse(in, asked)
	if err != nil {
		return err
	}
	if x.status = res.StatusCode; x.status != http.StatusOK {
		return nil
	}
	x.client = x.receive(clientReads, res.Body, x.download)
	if x.client.err == nil && x.duplex && x.http10 {
		return <-sent // the system reports a reset only once, and may report it to the sender
	}
	return x.client.err
}

func limitSocket(conn net.Conn) {
	conn.SetDeadline(time.Now().Add(transferPatience))
	conn.(*net.TCPConn).SetReadBuffer(128 << 10) // or the system would let it grow beyond beyondBuffers
}

func (x *transfer) requestHeader() string {
	route, version, lines := "plain", "1.1", "Host: a\r\n"
	if x.paid {
		route = "paid"
	}
	if x.http10 {
		version = "1.0"
	}
	if !x.stranger {
		lines += "X-API-Key: " + x.key.Secret + "\r\n"
	}
	if x.asksFirst {
		lines += "Expect: 100-continue\r\n"
	}
	if x.chunked {
		lines += "Transfer-Encoding: chunked\r\n"
	} else {
		lines += fmt.Sprintf("Content-Length: %d\r\n", x.upload)
	}
	return fmt.Sprintf("%s /%s/%d HTTP/%s\r\n%s\r\n", x.method, route, x.index, version, lines)
}

// revoke revokes the exchange's key once the request has been admitted.
func (g *transferGame) revoke(x *transfer) {
	select {
	case <-x.arrived:
	case <-time.After(transferPatience):
		return
	}
	res, err := harness.Send(g.node.URLs[0], harness.Request{Method: "DELETE", Path: "/api/v1/api-keys/" + x.key.ID, Token: g.account.Token})
	if err != nil || res.Status != http.StatusNoContent {
		x.unrevoked.Store(new(fmt.Errorf("the revocation got %d %s (%v), want 204", res.Status, res.Body, err)))
		return
	}
	close(x.revoked)
}

// serve plays the upstream on one connection.
func (g *transferGame) serve(conn net.Conn) {
	defer conn.Close()
	for in := bufio.NewReader(conn); ; {
		req, err := http.ReadRequest(in)
		if err != nil || g.respond(conn, req) != nil {
			return
		}
	}
}

// respond returns an error if the connection must close.
func (g *transferGame) respond(conn net.Conn, req *http.Request) error {
	g.serving.RLock()
	defer g.serving.RUnlock()
	limitSocket(conn)
	x := g.at(req.URL.Path)
	if x.arrivals.Add(1) == 1 {
		close(x.arrived)
	}
	var readErr error
	read := make(chan struct{})
	defer func() { <-read }()
	go func() {
		defer close(read)
		got := x.receive(upstreamReads, req.Body, x.upload)
		x.mu.Lock()
		defer x.mu.Unlock()
		x.upstream, readErr = got, got.err
	}()
	awaitRequest := func() error {
		<-read
		return readErr
	}
	if !x.duplex {
		if err := awaitRequest(); err != nil {
			return err
		}
	}
	if err := x.play(upstreamResponds, 0, nil); err != nil {
		return err
	}
	framing := map[string]string{
		"length": fmt.Sprint("Content-Length: ", x.download), "chunks": "Transfer-Encoding: chunked", "close": "Connection: close",
	}
	fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Type: %s\r\n%s\r\n\r\n", x.contentType, framing[x.framing])
	err := x.send(upstreamSends, conn, x.download, x.framing == "chunks" && x.method != http.MethodHead, awaitRequest)
	if err == nil && x.framing == "close" {
		return io.EOF
	}
	return err
}

// send plays the sender of a body. In a duplex exchange, the last byte waits for beforeEnd, which may be nil.
func (x *transfer) send(stage transferStage, conn net.Conn, size int, chunked bool, beforeEnd func() error) error {
	out := io.Writer(conn)
	if chunked {
		out = httputil.NewChunkedWriter(conn)
	}
	write := func(piece []byte) error {
		_, err := out.Write(piece)
		return err
	}
	kept := 0
	if x.duplex && beforeEnd != nil {
		kept = 1
	}
	err := x.play(stage, size-kept, write)
	if err == nil && kept > 0 {
		close(x.drained)
		if err = beforeEnd(); err == nil {
			err = write(x.content[size-kept : size])
		}
	}
	if err == nil && chunked {
		_, err = io.WriteString(conn, "0\r\n\r\n")
	}
	return err
}

func (x *transfer) receive(stage transferStage, body io.Reader, size int) (got reception) {
	buffer := make([]byte, 32<<10)
	got.err = x.play(stage, size, func(piece []byte) error {
		for len(piece) > 0 {
			n, err := body.Read(buffer[:min(len(buffer), len(piece))])
			got.wrong = got.wrong || !bytes.Equal(buffer[:n], piece[:n])
			got.bytes, piece = got.bytes+n, piece[n:]
			if err != nil {
				return err
			}
		}
		return nil
	})
	if got.err == nil {
		var more int64
		more, got.err = io.Copy(io.Discard, body)
		got.bytes += int(more)
	}
	if got.err == io.EOF {
		got.err = nil
	}
	return got
}

var errHangUp = errors.New("hung up")

// play calls move for the pieces of a body. The incident happens between them, if it belongs to this stage.
func (x *transfer) play(stage transferStage, size int, move func(piece []byte) error) error {
	body := x.content[:size]
	event, at := x.event, min(x.at, size)
	switch {
	case x.dripsMeanwhile(stage):
		event, at = drips, headStart
	case stage != x.stage:
		return x.inPieces(body, move)
	}
	if err := x.inPieces(body[:at], move); err != nil {
		return err
	}
	rest := body[at:]
	switch event {
	case pauses:
		time.Sleep(transferPause) // it is what is under test
	case rests:
		if x.ending().downloadCut {
			x.awaitRecord()
		} else {
			time.Sleep(transferRest) // likewise
		}
	case stops:
		x.awaitRecord()
	case hangsUp:
		return errHangUp
	case drips, isRevoked:
		var err error
		if rest, err = x.drip(rest, move); err != nil {
			return err
		}
	}
	return x.inPieces(rest, move)
}

func (x *transfer) inPieces(body []byte, move func(piece []byte) error) error {
	for left := x.pieces; len(body) > 0; left-- {
		n := (len(body) + left - 1) / left
		if err := move(body[:n]); err != nil {
			return err
		}
		if body = body[n:]; len(body) > 0 {
			time.Sleep(10 * time.Millisecond) // so that the pieces arrive apart
		}
	}
	return nil
}

// drip moves single bytes, and returns the rest. It ends at the cut. If the model expects none, it ends once a cut would have come.
func (x *transfer) drip(body []byte, move func(piece []byte) error) (rest []byte, err error) {
	var enough <-chan time.Time
	revoked := x.revoked
	var drained <-chan struct{}
	switch {
	case x.event == rests && x.ending().downloadCut && !x.ending().uploadCut: // the record waits for the end of this body
		drained = x.drained
	case x.ending() != transferEnding{status: http.StatusOK}:
		revoked = nil
	case x.event == rests:
		enough = time.After(transferRest)
	case x.event == drips:
		enough = time.After(transferPause)
	}
	for tick := time.Tick(100 * time.Millisecond); len(body) > 1 && x.unrevoked.Load() == nil; {
		select {
		case <-revoked:
			revoked, enough = nil, time.After(3*time.Second)
		case <-enough:
			return body, nil
		case <-drained:
			return body, nil
		case <-x.recorded:
			return body, nil
		case <-tick:
			if err := move(body[:1]); err != nil {
				return nil, err
			}
			body = body[1:]
		}
	}
	return body, nil
}

// check compares the exchange with the model.
func (x *transfer) check() error {
	if err := x.unrevoked.Load(); err != nil {
		return *err
	}
	select {
	case <-x.recorded:
	default:
		return fmt.Errorf("it has no record; the client got %d and %+v", x.status, x.client)
	}
	var problems []error
	wrong := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	want, r := x.ending(), x.record
	clientLeft := x.transferIncident == transferIncident{clientSends, hangsUp}
	if clientLeft && r.Code == requestlog.ClientClosed { // the gateway may notice the hang-up before it reads the body's end
		want.status, want.code = requestlog.StatusClientClosed, r.Code
	}
	if r.Status != want.status || r.Code != want.code || r.Setting != want.setting {
		wrong("the record has %d %q %q, want %d %q %q", r.Status, r.Code, r.Setting, want.status, want.code, want.setting)
	}
	if n := int(x.arrivals.Load()); n > x.mostArrivals() {
		wrong("the upstream got the request %d times", n)
	}
	if !x.upstream.is(x.upload, want.uploadCut) {
		wrong("the upstream got %+v of %d bytes, want a cut: %v", x.upstream, x.upload, want.uploadCut)
	}
	switch reset := x.http10 && want.downloadCut && x.status == 0; { // a reset can destroy the header
	case clientLeft, reset:
	case x.status != want.status:
		wrong("the client got %d and %v, want %d", x.status, x.client.err, want.status)
	case want.endsCleanly:
		if x.client.bytes >= x.download || !x.client.is(x.client.bytes, false) {
			wrong("the client got %+v of %d bytes, want a part with a proper end", x.client, x.download)
		}
	case want.status == http.StatusOK && !x.client.is(x.download, want.downloadCut):
		wrong("the client got %+v of %d bytes, want a cut: %v", x.client, x.download, want.downloadCut)
	}
	return errors.Join(problems...)
}

// is reports whether the receiver has got all bytes of a body, or else can tell that it was cut.
func (r *reception) is(size int, cut bool) bool {
	if r.wrong || errors.Is(r.err, os.ErrDeadlineExceeded) {
		return false
	}
	if cut {
		return r.err != nil
	}
	return r.err == nil && r.bytes == size
}
