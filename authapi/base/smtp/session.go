package smtp

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/smtp"
	"net/textproto"
	"strings"

	"sluice/raftfsm/base/textfile"
)

const (
	maxReceived = 256 << 10 // bytes on one connection, with the certificates; net/smtp would buffer an endless reply
	maxReply    = 2000      // bytes of a reply that are shown; providers end their long replies with the link that helps
)

// The steps of a session, as a failure names them.
const (
	stepConnect   = "connect"
	stepGreeting  = "greeting"
	stepTLS       = "start TLS"
	stepSignIn    = "sign in"
	stepSender    = "name the sender"
	stepRecipient = "name the recipient"
	stepMessage   = "send the message"
)

// failure is why a session did not deliver its message.
type failure struct {
	step, why   string
	replied     bool // the server has refused the step
	permanent   bool // another attempt would fail too
	ofRecipient bool // the server may accept other recipients

	mayHaveArrived bool // the final dot was sent, and the server has neither accepted nor refused the message
}

func (f *failure) Error() string {
	if f.mayHaveArrived {
		return f.step + ": " + f.why + ", but the mail may have arrived"
	}
	return f.step + ": " + f.why
}

// failureOf classifies the error of a step. From RCPT on, a reply's code does not tell whose fault it is: Exim refuses the client with
// the 550 of an unknown mailbox, and Amazon SES refuses a mistyped domain only after the message. See [Sender.noteRefusalLocked].
func failureOf(step string, err error) *failure {
	reply, replied := errors.AsType[*textproto.Error](err)
	if !replied {
		return &failure{step: step, why: oneLine(err.Error())}
	}
	return &failure{
		step: step, why: oneLine(fmt.Sprintf("the server replied %d %s", reply.Code, reply.Msg)),
		replied: true, permanent: reply.Code >= 500, ofRecipient: step == stepRecipient || step == stepMessage,
	}
}

// oneLine makes a server's text safe for a terminal and for the status.
func oneLine(text string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, strings.Join(strings.Fields(text[:min(len(text), maxReply)]), " "))
}

// session connects, sends content to one recipient, and returns the server's last reply.
func (s *Sender) session(ctx context.Context, to string, content []byte) (reply string, failed *failure) {
	if problem := RecipientProblem(to); problem != "" {
		return "", &failure{step: stepRecipient, why: "the address " + problem, permanent: true, ofRecipient: true}
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel() // closes the connections: see dial
	client, failed := s.connect(ctx)
	if failed == nil {
		reply, failed = s.submit(client, to, content)
	}
	if failed != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		failed.why = "the server did not answer in time"
	}
	return reply, failed
}

// connect returns a client that has greeted the server, over TLS unless the server is on this machine.
func (s *Sender) connect(ctx context.Context) (*smtp.Client, *failure) {
	conn, failed := s.dial(ctx)
	if failed != nil {
		return nil, failed
	}
	config := &tls.Config{ServerName: s.server.host, RootCAs: s.cfg.RootCAs, MinVersion: tls.VersionTLS12}
	if s.server.implicitTLS {
		secure := tls.Client(conn, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			return nil, failureOf(stepTLS, err)
		}
		return s.greet(secure)
	}
	client, failed := s.greet(conn)
	if failed != nil {
		return nil, failed
	}
	required := s.cfg.RootCAs != nil || !s.server.isLoopback(conn)
	offered, _ := client.Extension("STARTTLS")
	switch {
	case !offered && required:
		return nil, &failure{step: stepTLS, why: "the server doesn't support STARTTLS"}
	case !offered:
		return client, nil
	}
	err := client.StartTLS(config)
	switch {
	case err == nil:
		return client, nil
	case required:
		return nil, failureOf(stepTLS, err)
	}
	// Most local servers have a certificate that nobody trusts, and work without TLS.
	_ = conn.Close()
	conn, failed = s.dial(ctx)
	if failed != nil {
		return nil, failed
	}
	return s.greet(conn)
}

// dial opens a connection that is closed when ctx ends. The library takes no context, so that is what ends a step that hangs.
func (s *Sender) dial(ctx context.Context) (net.Conn, *failure) {
	conn, err := s.cfg.Dial(ctx, "tcp", s.server.address())
	if err != nil {
		return nil, failureOf(stepConnect, err)
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	return conn, nil
}

// readThrough is a connection whose input passes through a reader.
type readThrough struct {
	net.Conn
	reader io.Reader
}

func (c readThrough) Read(p []byte) (int, error) { return c.reader.Read(p) }

// greet reads the server's greeting, and sends EHLO.
func (s *Sender) greet(conn net.Conn) (*smtp.Client, *failure) {
	var received bytes.Buffer
	client, err := smtp.NewClient(readThrough{conn, io.TeeReader(io.LimitReader(conn, maxReceived), &received)}, s.server.host)
	if err != nil {
		return nil, failureOf(stepGreeting, err)
	}
	received.Reset()
	err = client.Hello(s.ownName(conn))
	if err == nil {
		return client, nil
	}
	// After a refused EHLO, net/smtp tries HELO and returns only that error. It is "EOF" if the server has closed the connection.
	_, _, first := textproto.NewReader(bufio.NewReader(&received)).ReadResponse(250)
	if errors.As(first, new(*textproto.Error)) {
		err = first
	}
	return nil, failureOf(stepGreeting, err)
}

// ownName returns the name for EHLO: the sender's domain. Servers refuse a name such as "localhost", so the connection's own address
// replaces it (RFC 5321, section 4.1.4).
func (s *Sender) ownName(conn net.Conn) string {
	domain := domainOf(s.from.Address)
	label, _, qualified := strings.Cut(domain, ".")
	local, _ := netip.ParseAddrPort(conn.LocalAddr().String())
	switch {
	case qualified && !strings.EqualFold(label, "localhost"):
		return domain
	case local.Addr().Is6():
		return "[IPv6:" + local.Addr().WithZone("").String() + "]"
	}
	return "[" + local.Addr().String() + "]"
}

// submit sends one message over a connection that is ready.
func (s *Sender) submit(client *smtp.Client, to string, content []byte) (reply string, failed *failure) {
	if failed := s.signIn(client); failed != nil {
		return "", failed
	}
	// Client.Mail would ask for SMTPUTF8 whenever it is offered. A relay may then bounce the mail if the next server lacks it.
	sender := "MAIL FROM:<" + s.from.Address + ">"
	if !textfile.IsASCII(to) {
		if offered, _ := client.Extension("SMTPUTF8"); !offered {
			return "", &failure{step: stepRecipient, why: "the server takes only addresses in ASCII", permanent: true, ofRecipient: true}
		}
		sender += " SMTPUTF8"
	}
	if err := command(client.Text, sender, 250); err != nil {
		return "", failureOf(stepSender, err)
	}
	if err := client.Rcpt(to); err != nil {
		return "", failureOf(stepRecipient, err)
	}
	if err := sendData(client.Text, content); err != nil {
		return "", failureOf(stepMessage, err)
	}
	code, reply, err := client.Text.ReadResponse(2) // any 2xx
	if refusal, ok := errors.AsType[*textproto.Error](err); ok && refusal.Code >= 400 {
		return "", failureOf(stepMessage, err)
	}
	if err != nil {
		return "", &failure{step: stepMessage, why: oneLine(err.Error()), mayHaveArrived: true}
	}
	_ = client.Quit() // the message is accepted, whatever happens now
	return oneLine(fmt.Sprintf("%d %s", code, reply)), nil
}

func command(conn *textproto.Conn, line string, wantCode int) error {
	if err := conn.PrintfLine("%s", line); err != nil {
		return err
	}
	_, _, err := conn.ReadResponse(wantCode)
	return err
}

// sendData sends content and the final dot. Unlike Client.Data, it leaves the reply to the caller, because that has the provider's id of
// the message.
func sendData(conn *textproto.Conn, content []byte) error {
	if err := command(conn, "DATA", 354); err != nil {
		return err
	}
	w := conn.DotWriter()
	if _, err := w.Write(content); err != nil {
		return err
	}
	return w.Close()
}
