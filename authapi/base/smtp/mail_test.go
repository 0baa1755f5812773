package smtp_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http/httptest"
	"net/textproto"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"sluice/authapi/base/smtp"
	"sluice/authapi/base/smtp/smtptest"
)

const vera = "vera@example.com"

var hello = smtp.Message{To: vera, Subject: "Hello", Text: "Hello.\n"}

func newSender(t *testing.T, cfg smtp.Config) *smtp.Sender {
	t.Helper()
	cfg.From, cfg.Logger = cmp.Or(cfg.From, "Acme Ünion <accounts@example.com>"), slog.New(slog.DiscardHandler)
	s, err := smtp.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Shutdown(context.Background()) })
	return s
}

// certificate returns a server's TLS configuration for 127.0.0.1 and example.com, and the authority that signed it.
func certificate() (*tls.Config, *x509.CertPool) {
	donor := httptest.NewUnstartedServer(nil)
	donor.StartTLS()
	defer donor.Close()
	roots := x509.NewCertPool()
	roots.AddCert(donor.Certificate())
	return &tls.Config{Certificates: donor.TLS.Certificates}, roots
}

func TestSender_TLSAndPasswords(t *testing.T) {
	cert, roots := certificate()
	const user, password = "robot+mail@example.com", "pass word"
	for name, c := range map[string]struct {
		server   smtptest.Options
		host     string // in place of 127.0.0.1, which is still what is dialled
		roots    *x509.CertPool
		password string
		wantTLS  bool
		wantErr  string
	}{
		"loopback without TLS":          {},
		"localhost without TLS":         {host: "localhost"},
		"loopback with a password":      {server: smtptest.Options{User: user, Password: password}, password: password},
		"loopback, unknown authority":   {server: smtptest.Options{TLS: cert}},
		"loopback with ca_file":         {server: smtptest.Options{TLS: cert}, roots: roots, wantTLS: true},
		"loopback, wrong ca_file":       {server: smtptest.Options{TLS: cert}, roots: x509.NewCertPool(), wantErr: "unknown authority"},
		"STARTTLS":                      {server: smtptest.Options{TLS: cert, User: user, Password: password}, host: "example.com", roots: roots, password: password, wantTLS: true},
		"TLS from the start":            {server: smtptest.Options{TLS: cert, ImplicitTLS: true}, host: "example.com", roots: roots, wantTLS: true},
		"AUTH LOGIN":                    {server: smtptest.Options{User: user, Password: password, OnlyLogin: true}, password: password},
		"no STARTTLS":                   {server: smtptest.Options{User: user, Password: password}, host: "example.com", password: password, wantErr: "doesn't support STARTTLS"},
		"unknown authority":             {server: smtptest.Options{TLS: cert}, host: "example.com", wantErr: "unknown authority"},
		"unknown authority, from start": {server: smtptest.Options{TLS: cert, ImplicitTLS: true}, wantErr: "unknown authority"},
		"another host's certificate":    {server: smtptest.Options{TLS: cert}, host: "mail.test", roots: roots, wantErr: "not mail.test"},
		"a no-break space":              {server: smtptest.Options{User: user, Password: password}, password: "pass\u00a0word", wantErr: "U+00A0"},
		"loopback's other address":      {server: smtptest.Options{User: user, Password: password}, host: "127.0.0.2", password: password},
		"wrong password":                {server: smtptest.Options{User: user, Password: password}, password: "other", wantErr: "sign in: the server replied 535 5.7.8"},
	} {
		t.Run(name, func(t *testing.T) {
			server := smtptest.Start(t, c.server)
			cfg := smtp.Config{URL: server.URL, RootCAs: c.roots, Password: c.password}
			if c.host != "" {
				cfg.URL = strings.Replace(cfg.URL, "127.0.0.1", c.host, 1)
				cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
					return new(net.Dialer).DialContext(ctx, network, strings.Replace(address, c.host, "127.0.0.1", 1))
				}
			}
			reply, err := newSender(t, cfg).SendNow(t.Context(), hello)
			got := server.Messages("")
			if c.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), c.wantErr) || len(got) > 0 {
					t.Fatalf("got %v and %d messages, want an error with %q", err, len(got), c.wantErr)
				}
				return
			}
			if err != nil || !strings.HasPrefix(reply, "250 2.0.0 OK") || len(got) != 1 || got[0].TLS != c.wantTLS {
				t.Fatalf("got %q, %v and %+v; want one message, over TLS: %v", reply, err, got, c.wantTLS)
			}
		})
	}
}

// Whatever a subject and a text contain, the reader sees just that, and no header is added.
func FuzzMessage(f *testing.F) {
	f.Add("Hello", "https://example.com/#kind=reset&code=rc_1\n")
	f.Add("Grüße\r\nBcc: other@example.com", ".\n.\nMAIL FROM:<x@example.com>\nü")
	f.Add(strings.Repeat("語", 60), strings.Repeat("long ", 400)+"line")
	f.Fuzz(func(t *testing.T, subject, text string) {
		// Headers lose the spaces at their ends, and the callers' subjects are short and have no encoded words.
		subject = strings.ReplaceAll(strings.ToValidUTF8(subject[:min(len(subject), 200)], ""), "=?", "")
		subject, text = "<"+strings.ReplaceAll(subject, "=", "")+">", strings.ReplaceAll(text, "\r", "")+"\n"
		server := smtptest.Start(t, smtptest.Options{})
		if _, err := newSender(t, smtp.Config{URL: server.URL}).SendNow(t.Context(), smtp.Message{To: vera, Subject: subject, Text: text}); err != nil {
			t.Fatal(err)
		}
		got := server.Next(vera)
		from, err := got.Header.AddressList("From")
		if got.Subject != subject || got.Text != text || len(got.Header) != 9 || err != nil || from[0].Name != "Acme Ünion" {
			t.Errorf("sent %q and %q, got %+v", subject, text, got)
		}
	})
}

func TestSender_Recipients(t *testing.T) {
	for _, c := range []struct {
		to        string
		onlyASCII bool
		sent      bool
	}{
		{to: "jörg@example.com", sent: true},
		{to: "jörg@example.com", onlyASCII: true},
		{to: "a@example.com>\r\nRCPT TO:<b@example.com"},
		{to: "a@example.com, b@example.com"},
		{to: ""},
		{to: "max%other.test@example.com"},
		{to: "other.test!max@example.com"},
	} {
		server := smtptest.Start(t, smtptest.Options{OnlyASCII: c.onlyASCII})
		s := newSender(t, smtp.Config{URL: server.URL})
		_, err := s.SendNow(t.Context(), smtp.Message{To: c.to})
		if sent := len(server.Messages("")) > 0; sent != c.sent || sent != (err == nil) || s.Status().Failure != "" {
			t.Errorf("%+v: sent %v, error %v, status %+v", c, sent, err, s.Status())
		}
	}
}

func TestParseURL(t *testing.T) {
	for text, want := range map[string]string{
		"smtp://mail.test":                          "",
		`smtp://CORP\robot@mail.test`:               `CORP\robot`,
		"smtp://resource|app|tenant@mail.test":      "resource|app|tenant",
		"smtp://jörg/a#b c@mail.test":               "jörg/a#b c",
		"smtp://robot%example.com@mail.test":        "robot%example.com",
		"smtps://robot@mail.test:465/":              "robot",
		"smtp://robot@example.com@mail.test:587":    "robot@example.com",
		"smtp://robot%40example.com@[::1]:25":       "robot@example.com",
		"SMTP://robot+a@example.com@mail.test:2525": "robot+a@example.com",
	} {
		if got, err := smtp.ParseURL(text); err != nil || got.User != want {
			t.Errorf("%s: got the user %q and %v, want %q", text, got.User, err, want)
		}
	}
	for _, text := range []string{
		"mail.test:587", "https://mail.test", "smtp://", "smtp://mail.test:0", "smtp://mail.test:70000", "smtp://mail.test:465",
		"smtp://mail.test?password=hunter2", "smtp://robot:hunter2@mail.test", "smtp://robot:hunter2/#@mail.test", "smtp://a@b.test:hunter2@mail.test",
		"smtp://robot@mail.test?password=a@hunter2", "smtp://robot:a@hunter2@mail.test", "robot@smtp://mail.test", "smtp://robot\u00a0@mail.test",
	} {
		if _, err := smtp.ParseURL(text); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want an error without the password", text, err)
		}
	}
}

// A user that net/url takes keeps that meaning, and a password is always refused.
func TestParseURL_GeneratedUsers(t *testing.T) {
	pieces := []string{"a", "B", "@", "%40", "%3A", "%25", "%", ":", "+", "\\", "|", "ö", "/", "#", " ", "=", "[", "."}
	random := rand.New(rand.NewPCG(1, 0))
	for range 5000 {
		user := ""
		for range random.IntN(6) {
			user += pieces[random.IntN(len(pieces))]
		}
		text := "smtp://" + user + "@mail.test:587"
		got, err := smtp.ParseURL(text)
		if want := strings.Contains(user, ":"); (err != nil) != want {
			t.Fatalf("%s: got %v, want an error: %v", text, err, want)
		}
		if err != nil {
			continue
		}
		if !strings.Contains(user, "%") && got.User != user {
			t.Fatalf("%s: got the user %q, want it as it is", text, got.User)
		}
		u, err := url.Parse(text)
		valid := err == nil && u.Host == "mail.test:587"
		if valid && got.User != u.User.Username() {
			t.Fatalf("%s: got the user %q, want %q", text, got.User, u.User.Username())
		}
	}
}

// The server refuses a greeting without a real name.
func TestSender_GreetsWithARealName(t *testing.T) {
	cert, roots := certificate()
	for _, from := range []string{"a@example.com", "a@localhost", "a@LocalHost.localdomain", "a@intranet"} {
		for _, options := range []smtptest.Options{{}, {TLS: cert}, {TLS: cert, ImplicitTLS: true}} {
			cfg := smtp.Config{URL: smtptest.Start(t, options).URL, From: from}
			if options.TLS != nil {
				cfg.RootCAs = roots
			}
			if _, err := newSender(t, cfg).SendNow(t.Context(), hello); err != nil {
				t.Errorf("from %s to %s: got %v, want no error", from, cfg.URL, err)
			}
		}
	}
}

// sendAfterEHLO returns the error of a mail to a server that runs reply after EHLO, and then closes the connection.
func sendAfterEHLO(t *testing.T, reply func(io.Writer)) error {
	var serving sync.WaitGroup
	defer serving.Wait()
	dial := func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		serving.Go(func() {
			defer server.Close()
			fmt.Fprint(server, "220 ready\r\n")
			textproto.NewConn(server).ReadLine()
			serving.Go(func() { io.Copy(io.Discard, server) })
			reply(server)
		})
		return client, nil
	}
	_, err := newSender(t, smtp.Config{URL: "smtp://mail.test", Dial: dial}).SendNow(t.Context(), hello)
	return err
}

func TestSender_ShowsTheWholeRefusalOfItsGreeting(t *testing.T) {
	words := strings.Repeat("later ", 100)
	err := sendAfterEHLO(t, func(w io.Writer) { fmt.Fprintf(w, "421-%s\r\n421 https://mail.test/help\r\n", words) })
	if want := "greeting: the server replied 421 " + words + "https://mail.test/help"; fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestSender_BoundsAReply(t *testing.T) {
	var taken int
	err := sendAfterEHLO(t, func(w io.Writer) { taken, _ = io.WriteString(w, strings.Repeat("250-more\r\n", 1<<20)) })
	if err == nil || taken > 1<<20 {
		t.Errorf("got %v after %d bytes, want an error within 1 MiB", err, taken)
	}
}

// pipes is a listener in memory, so that a test can run on synctest's clock.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
	close  sync.Once
}

func (p *pipes) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 25} }

func (p *pipes) Close() error {
	p.close.Do(func() { close(p.closed) })
	return nil
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case conn := <-p.conns:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

type loopbackConn struct {
	net.Conn
	remote net.Addr
}

func (c loopbackConn) RemoteAddr() net.Addr { return c.remote }

// bubble is a sender and its server on a fake clock.
type bubble struct {
	*smtp.Sender
	server      *smtptest.Server
	dials, lost atomic.Int64
}

func inBubble(t *testing.T, test func(*testing.T, *bubble)) {
	synctest.Test(t, func(t *testing.T) {
		ln := &pipes{conns: make(chan net.Conn), closed: make(chan struct{})}
		b := &bubble{server: smtptest.Start(t, smtptest.Options{Listener: ln})}
		b.Sender = newSender(t, smtp.Config{URL: b.server.URL, Dial: func(context.Context, string, string) (net.Conn, error) {
			b.dials.Add(1)
			client, server := net.Pipe()
			ln.conns <- server
			return loopbackConn{client, ln.Addr()}, nil
		}})
		test(t, b)
	})
}

func (b *bubble) send() bool {
	m := hello
	m.Lost = func() { b.lost.Add(1) }
	return b.Send(m)
}

// after lets d pass, and returns the status.
func (b *bubble) after(d time.Duration) smtp.Status {
	time.Sleep(d)
	synctest.Wait()
	return b.Status()
}

func TestSender_NamesAHangWithinAMinuteAndRetries(t *testing.T) {
	for _, step := range []smtptest.Step{smtptest.Hello, smtptest.Sender, smtptest.Recipient} {
		inBubble(t, func(t *testing.T, b *bubble) {
			b.server.Hang(step)
			began := time.Now()
			b.send()
			if waited := time.Since(began); waited > 0 {
				t.Errorf("%s: Send waited for %s", step, waited)
			}
			if got := b.after(45 * time.Second); !strings.Contains(got.Failure, "did not answer") || got.Queued != 1 {
				t.Errorf("%s: %+v", step, got)
			}
			b.after(3 * time.Minute)
			b.server.Repair()
			if got := b.after(time.Minute); got.Failure != "" || got.Sent != 1 || got.Queued != 0 || len(b.server.Messages(vera)) != 1 {
				t.Errorf("%s, after the repair: %+v", step, got)
			}
		})
	}
}

func TestSender_Refusals(t *testing.T) {
	for _, c := range []struct {
		at               smtptest.Step
		code             int
		enhanced         [3]int
		retried, failing bool
	}{
		{smtptest.Hello, 421, [3]int{4, 3, 2}, true, true},
		{smtptest.Sender, 550, [3]int{5, 7, 1}, false, true},
		{smtptest.Recipient, 554, [3]int{5, 7, 1}, false, false},
		{smtptest.Recipient, 504, [3]int{5, 5, 2}, false, false},
		{smtptest.Recipient, 451, [3]int{4, 3, 0}, true, false},
		{smtptest.Recipient, 550, [3]int{5, 1, 1}, false, false},
		{smtptest.Recipient, 550, [3]int{-1, -1, -1}, false, false},
		{smtptest.Recipient, 450, [3]int{4, 1, 2}, true, false},
		{smtptest.Data, 554, [3]int{5, 6, 0}, false, false},
	} {
		inBubble(t, func(t *testing.T, b *bubble) {
			b.server.Refuse(c.at, c.code, c.enhanced, "go \x1b[31maway")
			b.send()
			if got := b.after(0); strings.Contains(got.Failure, "go ?[31maway") != c.failing {
				t.Errorf("%+v: %+v", c, got)
			}
			got := b.after(6 * time.Minute)
			losses := got.Rejected
			if c.failing {
				losses = got.Dropped
			}
			if got.Queued != 0 || losses.Count != 1 || !strings.Contains(losses.Why, "away") {
				t.Errorf("%+v, in the end: %+v", c, got)
			}
			if dials, lost := b.dials.Load(), b.lost.Load(); dials > 20 || (dials > 1) != c.retried || lost != 1 {
				t.Errorf("%+v: %d attempts, and %d calls of Lost", c, dials, lost)
			}
			if got := b.after(15 * time.Minute); got.Failure != "" {
				t.Errorf("%+v, much later: %+v", c, got)
			}
		})
	}
}

func TestSender_FailsAfterSeveralRecipientsInARow(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bubble) {
		random := rand.New(rand.NewPCG(1, 0))
		refused := map[string]bool{}
		for step := range 300 {
			to := fmt.Sprintf("user%d@example.com", random.IntN(4))
			switch random.IntN(6) {
			case 0:
				b.server.Repair()
				clear(refused)
			case 1:
				to = "never%" + to // the server does not see it
			default:
				at := []smtptest.Step{smtptest.Recipient, smtptest.Data}[random.IntN(2)]
				code := []int{450, 451, 501, 504, 550, 554}[random.IntN(6)]
				b.server.Refuse(at, code, [3]int{code / 100, random.IntN(8), random.IntN(9)}, "no")
				refused[to] = true
			}
			b.SendNow(t.Context(), smtp.Message{To: to})
			if got, want := b.Status().Failure, len(refused) >= 3; (got != "") != want {
				t.Fatalf("step %d, after %v: got the failure %q, want one: %v", step, refused, got, want)
			}
		}
	})
}

func TestSender_ShowsADeferredMessage(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bubble) {
		b.server.Refuse(smtptest.Recipient, 450, [3]int{4, 2, 0}, "greylisted")
		b.send()
		if got := b.after(10 * time.Second).Delay; got != "" {
			t.Errorf("at first: got %q, want no delay", got)
		}
		if got := b.after(35 * time.Second).Delay; !strings.Contains(got, "450 4.2.0 greylisted") {
			t.Errorf("got %q, want the server's reply", got)
		}
		b.server.Repair()
		if got := b.after(time.Minute).Delay; got != "" {
			t.Errorf("after the repair: got %q, want no delay", got)
		}
	})
}

func TestSender_AMessageThatMayHaveArrivedIsNotLost(t *testing.T) {
	for name, wait := range map[string]func(*bubble){
		"the server hangs": func(b *bubble) {
			if got := b.after(45 * time.Second); !strings.Contains(got.Failure, "did not answer") {
				t.Errorf("got %+v, want a failure within a minute", got)
			}
		},
		"the node stops": func(b *bubble) { b.Shutdown(context.Background()) },
	} {
		inBubble(t, func(t *testing.T, b *bubble) {
			b.server.Hang(smtptest.Data)
			b.send()
			wait(b)
			got := b.after(6 * time.Minute)
			if got.Dropped.Count != 1 || !strings.Contains(got.Dropped.Why, "may have arrived") {
				t.Errorf("%s: got %+v, want one dropped message that may have arrived", name, got)
			}
			if dials, lost := b.dials.Load(), b.lost.Load(); dials != 1 || lost != 0 {
				t.Errorf("%s: got %d attempts and %d calls of Lost, want 1 and 0", name, dials, lost)
			}
		})
	}
}

// replyToData serves one session. It closes the connection after the last of replies, which begin with the one to DATA.
func replyToData(conn net.Conn, replies ...string) {
	defer conn.Close()
	text := textproto.NewConn(conn)
	for _, reply := range append([]string{"220 ready\r\n", "250 hello\r\n", "250 sender\r\n", "250 recipient\r\n"}, replies[:len(replies)-1]...) {
		io.WriteString(conn, reply)
		if strings.HasPrefix(reply, "354") {
			text.ReadDotBytes()
		} else {
			text.ReadLine()
		}
	}
	io.WriteString(conn, replies[len(replies)-1])
}

func TestSender_AfterTheFinalDotOnlyARefusalIsRetriedOrLost(t *testing.T) {
	type outcome struct{ sent, retried, lost bool }
	const goOn = "354 go on\r\n"
	for _, c := range []struct {
		replies []string
		want    outcome
	}{
		{[]string{""}, outcome{retried: true, lost: true}},
		{[]string{goOn}, outcome{retried: true, lost: true}},
		{[]string{goOn, "451 later\r\n"}, outcome{retried: true, lost: true}},
		{[]string{goOn, "554 never\r\n"}, outcome{lost: true}},
		{[]string{goOn, "250 queued\r\n"}, outcome{sent: true}},
		{[]string{goOn, "251 forwarded\r\n"}, outcome{sent: true}},
		{[]string{goOn, ""}, outcome{}},
		{[]string{goOn, "250-queued\r\n"}, outcome{}},
		{[]string{goOn, "thank you\r\n"}, outcome{}},
		{[]string{goOn, goOn}, outcome{}},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := new(bubble)
			b.Sender = newSender(t, smtp.Config{URL: "smtp://127.0.0.1", Dial: func(context.Context, string, string) (net.Conn, error) {
				b.dials.Add(1)
				client, server := net.Pipe()
				go replyToData(server, c.replies...)
				return loopbackConn{client, new(pipes).Addr()}, nil
			}})
			b.send()
			status := b.after(6 * time.Minute)
			if got := (outcome{status.Sent == 1, b.dials.Load() > 1, b.lost.Load() > 0}); got != c.want {
				t.Errorf("%q: got %+v, want %+v; the status is %+v", c.replies, got, c.want, status)
			}
		})
	}
}

func TestSender_BoundsItsQueueAndConnections(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bubble) {
		b.server.Hang(smtptest.Hello)
		for i := range 1010 {
			if room, queued := b.HasRoom(), b.send(); room != queued || queued != (i < 1000) {
				t.Fatalf("message %d: got room %v and queued %v, want both for the first 1000", i, room, queued)
			}
		}
		if got := b.after(0); got.Queued != 1000 || got.Dropped.Count != 10 || b.dials.Load() != 4 {
			t.Errorf("%+v, with %d connections", got, b.dials.Load())
		}
		if got := b.after(6 * time.Minute); got.Queued != 0 || b.lost.Load() != 1010 {
			t.Errorf("in the end: %+v, and %d calls of Lost", got, b.lost.Load())
		}
	})
}

func TestSender_Shutdown(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bubble) {
		b.server.Refuse(smtptest.Sender, 451, [3]int{4, 3, 0}, "later")
		b.send()
		b.after(40 * time.Second)
		b.server.Repair()
		b.Shutdown(t.Context())
		if got := b.Status(); got.Sent != 1 {
			t.Errorf("a waiting message got no last attempt: %+v", got)
		}
	})
	inBubble(t, func(t *testing.T, b *bubble) {
		b.server.Hang(smtptest.Hello)
		for range 10 {
			b.send()
		}
		began := time.Now()
		b.Shutdown(t.Context())
		b.send()
		if got := b.Status(); time.Since(began) != 3*time.Second || got.Queued != 0 || got.Dropped.Count != 11 {
			t.Errorf("after %s: %+v", time.Since(began), got)
		}
	})
}
