// Package smtptest runs an SMTP server on loopback inside a test, and keeps the messages that it gets.
//
// Start with [Start] and [Server.Next]. [Server.Refuse] and [Server.Hang] make the server fail.
package smtptest

import (
	"crypto/tls"
	"io"
	"log"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"
)

// timeout bounds the wait for a message.
const timeout = 30 * time.Second

// Options say what a server asks of its clients. The zero value asks only for a real name in each greeting.
type Options struct {
	TLS         *tls.Config // offered by STARTTLS; the server then takes a password only over TLS
	ImplicitTLS bool        // TLS begins with the connection
	// If User is set, clients must sign in.
	User, Password string
	OnlyLogin      bool // offer AUTH LOGIN in place of AUTH PLAIN
	OnlyASCII      bool // do not offer SMTPUTF8
	// Listener is where the server accepts connections. nil: a free port on loopback.
	Listener net.Listener
}

// Message is a mail as its reader sees it.
type Message struct {
	From, To string // of the envelope
	Header   mail.Header
	Subject  string
	Text     string // its lines end with "\n"
	TLS      bool   // it came over TLS
}

var link = regexp.MustCompile(`https?://\S+#kind=\S+`)

// Link returns the message's link to a page of the accounts, or "".
func (m Message) Link() string { return link.FindString(m.Text) }

// Code returns the code in the message's link, or "".
func (m Message) Code() string {
	_, fragment, _ := strings.Cut(m.Link(), "#")
	values, _ := url.ParseQuery(fragment)
	return values.Get("code")
}

// Step is a place in a session at which the server can fail.
type Step string

// The steps, in the order of a session.
const (
	Hello     Step = "EHLO"
	Sender    Step = "MAIL"
	Recipient Step = "RCPT"
	Data      Step = "DATA"
)

// Server is a running SMTP server. It is safe for concurrent use.
type Server struct {
	URL string // for mail.url

	t       testing.TB
	options Options
	arrived chan struct{} // signals a new message

	mu       sync.Mutex // guards what follows
	messages []Message
	taken    map[string]int // how many messages Next has returned, by recipient
	failAt   Step
	refusal  *smtp.SMTPError // nil: the step hangs until repaired is closed
	repaired chan struct{}
}

// Start starts a server, which stops when the test ends.
func Start(t testing.TB, options Options) *Server {
	t.Helper()
	ln := options.Listener
	if ln == nil {
		var err error
		if ln, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
			t.Fatal(err)
		}
	}
	s := &Server{t: t, options: options, arrived: make(chan struct{}), taken: map[string]int{}, repaired: make(chan struct{})}
	server := smtp.NewServer(smtp.BackendFunc(func(c *smtp.Conn) (smtp.Session, error) {
		if name := strings.ToLower(c.Hostname()); strings.HasPrefix(name, "localhost") || !strings.ContainsAny(name, ".[") {
			return nil, &smtp.SMTPError{Code: 504, Message: "need a fully qualified name"} // as a strict Postfix replies
		}
		return &session{server: s, conn: c}, s.pass(Hello)
	}))
	server.TLSConfig, server.AllowInsecureAuth, server.EnableSMTPUTF8 = options.TLS, options.TLS == nil, !options.OnlyASCII
	server.ErrorLog = log.New(io.Discard, "", 0)
	s.URL = "smtp://"
	if options.ImplicitTLS {
		s.URL, ln = "smtps://", tls.NewListener(ln, options.TLS)
	}
	if options.User != "" {
		s.URL += options.User + "@"
	}
	s.URL += ln.Addr().String()
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(ln) })
	t.Cleanup(func() {
		s.Repair()
		_ = server.Close()
		_ = ln.Close() // Serve may not have begun
		serving.Wait()
	})
	return s
}

// Refuse makes the server answer a step with this reply, until Repair.
func (s *Server) Refuse(at Step, code int, enhanced [3]int, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failAt, s.refusal = at, &smtp.SMTPError{Code: code, EnhancedCode: enhanced, Message: text}
}

// Hang makes the server leave a step without an answer, until Repair.
func (s *Server) Hang(at Step) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failAt, s.refusal = at, nil
}

// Repair undoes Refuse and Hang. The sessions that hang fail.
func (s *Server) Repair() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.repaired)
	s.failAt, s.repaired = "", make(chan struct{})
}

// pass returns the error with which a step fails, or nil.
func (s *Server) pass(step Step) error {
	s.mu.Lock()
	failAt, refusal, repaired := s.failAt, s.refusal, s.repaired
	s.mu.Unlock()
	switch {
	case failAt != step:
		return nil
	case refusal != nil:
		return refusal
	}
	<-repaired
	return &smtp.SMTPError{Code: 421, Message: "try again"}
}

// Messages returns all messages to a recipient so far, or those to everybody if to is empty.
func (s *Server) Messages(to string) []Message {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.messagesLocked(to)
}

func (s *Server) messagesLocked(to string) []Message {
	return slices.DeleteFunc(slices.Clone(s.messages), func(m Message) bool { return to != "" && m.To != to })
}

// Next waits for a message to a recipient that it has not returned before. The test fails if none arrives.
func (s *Server) Next(to string) Message {
	s.t.Helper()
	late := time.After(timeout)
	for {
		s.mu.Lock()
		unread, arrived := s.messagesLocked(to)[s.taken[to]:], s.arrived
		if len(unread) > 0 {
			s.taken[to]++
			s.mu.Unlock()
			return unread[0]
		}
		s.mu.Unlock()
		select {
		case <-arrived:
		case <-late:
			s.t.Fatalf("no mail to %s arrived within %s", to, timeout)
		}
	}
}

func (s *Server) keep(m Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.messages = append(s.messages, m)
	close(s.arrived)
	s.arrived = make(chan struct{})
}

// session implements [smtp.AuthSession].
type session struct {
	server   *Server
	conn     *smtp.Conn
	signedIn bool
	from, to string
}

func (*session) Reset()        {}
func (*session) Logout() error { return nil }

func (s *session) AuthMechanisms() []string {
	switch options := s.server.options; {
	case options.User == "":
		return nil
	case options.OnlyLogin:
		return []string{sasl.Login}
	}
	return []string{sasl.Plain}
}

func (s *session) Auth(mechanism string) (sasl.Server, error) {
	check := func(_, user, password string) error {
		s.signedIn = user == s.server.options.User && password == s.server.options.Password
		if !s.signedIn {
			return smtp.ErrAuthFailed
		}
		return nil
	}
	if mechanism == sasl.Login {
		return &loginServer{check: check}, nil
	}
	return sasl.NewPlainServer(check), nil
}

// loginServer is the server's side of AUTH LOGIN. Its prompts have unusual words, as those of some real servers do.
type loginServer struct {
	check sasl.PlainAuthenticator
	user  string
}

func (l *loginServer) Next(response []byte) (challenge []byte, done bool, err error) {
	if response == nil {
		return []byte("User Name\x00"), false, nil
	}
	if l.user == "" {
		l.user = string(response)
		return []byte("password"), false, nil
	}
	return nil, true, l.check("", l.user, string(response))
}

func (s *session) Mail(from string, _ *smtp.MailOptions) error {
	if s.server.options.User != "" && !s.signedIn {
		return smtp.ErrAuthRequired
	}
	s.from = from
	return s.server.pass(Sender)
}

func (s *session) Rcpt(to string, _ *smtp.RcptOptions) error {
	s.to = to
	return s.server.pass(Recipient)
}

func (s *session) Data(r io.Reader) error {
	parsed, err := mail.ReadMessage(r)
	if err != nil {
		return err
	}
	body := parsed.Body
	if parsed.Header.Get("Content-Transfer-Encoding") == "quoted-printable" {
		body = quotedprintable.NewReader(body)
	}
	text, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	subject, err := new(mime.WordDecoder).DecodeHeader(parsed.Header.Get("Subject"))
	if err != nil {
		return err
	}
	if err := s.server.pass(Data); err != nil {
		return err
	}
	_, overTLS := s.conn.TLSConnectionState()
	s.server.keep(Message{
		From: s.from, To: s.to, Header: parsed.Header, Subject: subject, Text: strings.ReplaceAll(string(text), "\r\n", "\n"), TLS: overTLS,
	})
	return nil
}
