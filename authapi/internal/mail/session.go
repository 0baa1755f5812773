package mail

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"sluice/authapi/web"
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
	step, why      string
	permanent      bool // another attempt would fail too
	ofRecipient    bool // the server may accept other recipients
	mayHaveArrived bool // the server has not said whether it took the message
}

func (f *failure) Error() string { return f.step + ": " + f.why }

// failureOf classifies the error of a step.
func failureOf(step string, err error) *failure {
	var reply *smtp.SMTPError
	if !errors.As(err, &reply) {
		return &failure{step: step, why: oneLine(err.Error()), mayHaveArrived: step == stepMessage}
	}
	code := fmt.Sprint(reply.Code)
	if e := reply.EnhancedCode; e[0] > 0 {
		code += fmt.Sprintf(" %d.%d.%d", e[0], e[1], e[2])
	}
	return &failure{
		step: step, why: "the server replied " + oneLine(code+" "+reply.Message),
		permanent: reply.Code >= 500, ofRecipient: step == stepRecipient && blamesRecipient(reply),
	}
}

// blamesRecipient reports whether a reply to RCPT is about that address. Many servers wait for RCPT to refuse the client or the
// sender, as with "554 5.7.1 Relay access denied".
func blamesRecipient(reply *smtp.SMTPError) bool {
	const addressing, mailbox, badSender, badSenderDomain = 1, 2, 7, 8 // RFC 3463
	switch subject, detail := reply.EnhancedCode[1], reply.EnhancedCode[2]; subject {
	case addressing:
		return detail != badSender && detail != badSenderDomain
	case mailbox:
		return true
	case 0: // only the basic code says something
		return reply.Code == 450 || reply.Code == 501 || (550 <= reply.Code && reply.Code <= 553)
	}
	return false
}

// oneLine makes a server's text safe for a terminal and for the status.
func oneLine(text string) string { return web.Printable(strings.Join(strings.Fields(text), " ")) }

// session connects, sends content to one recipient, and returns the server's last reply.
func (s *Sender) session(ctx context.Context, to string, content []byte) (reply string, failed *failure) {
	if !isBareAddress(to) {
		return "", &failure{step: stepRecipient, why: "the address is not valid", permanent: true, ofRecipient: true}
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
	if s.server.implicitTLS || s.cfg.RootCAs != nil || !s.server.isLoopback(conn) {
		return s.greetOverTLS(ctx, conn)
	}
	client, failed := s.greet(smtp.NewClient(conn), stepGreeting)
	if failed != nil {
		return nil, failed
	}
	if offered, _ := client.Extension("STARTTLS"); !offered {
		return client, nil
	}
	// A local server may insist on TLS, and the library starts it only on a new connection. But most local servers have a
	// certificate that nobody trusts, and work without TLS.
	_ = client.Quit()
	conn, failed = s.dial(ctx)
	if failed != nil {
		return nil, failed
	}
	client, failed = s.greetOverTLS(ctx, conn)
	if failed == nil {
		return client, nil
	}
	_ = conn.Close()
	conn, failed = s.dial(ctx)
	if failed != nil {
		return nil, failed
	}
	return s.greet(smtp.NewClient(conn), stepGreeting)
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

func (s *Sender) greetOverTLS(ctx context.Context, conn net.Conn) (*smtp.Client, *failure) {
	config := &tls.Config{ServerName: s.server.host, RootCAs: s.cfg.RootCAs, MinVersion: tls.VersionTLS12}
	if s.server.implicitTLS {
		secure := tls.Client(conn, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			return nil, failureOf(stepTLS, err)
		}
		return s.greet(smtp.NewClient(secure), stepGreeting)
	}
	client, err := smtp.NewClientStartTLS(conn, config)
	if err != nil {
		return nil, failureOf(stepGreeting+" and STARTTLS", err)
	}
	return s.greet(client, stepTLS) // the handshake runs with the first command
}

// greet says EHLO with the sender's domain, because servers distrust the library's default, "localhost".
func (s *Sender) greet(client *smtp.Client, step string) (*smtp.Client, *failure) {
	if err := client.Hello(domainOf(s.from.Address)); err != nil {
		return nil, failureOf(step, err)
	}
	return client, nil
}

func (s *Sender) signIn(client *smtp.Client) error {
	switch user := s.server.User; {
	case user == "":
		return nil
	case client.SupportsAuth(sasl.Plain):
		return client.Auth(sasl.NewPlainClient("", user, s.cfg.Password))
	case client.SupportsAuth(sasl.Login):
		return client.Auth(sasl.NewLoginClient(user, s.cfg.Password))
	}
	return errors.New("the server offers neither AUTH PLAIN nor AUTH LOGIN; if it needs no password, remove the user from mail.url")
}

// submit sends one message over a connection that is ready.
func (s *Sender) submit(client *smtp.Client, to string, content []byte) (reply string, failed *failure) {
	if err := s.signIn(client); err != nil {
		return "", failureOf(stepSignIn, err)
	}
	needsUTF8 := !web.IsASCII(to)
	if offered, _ := client.Extension("SMTPUTF8"); needsUTF8 && !offered {
		return "", &failure{step: stepRecipient, why: "the server takes only addresses in ASCII", permanent: true, ofRecipient: true}
	}
	if err := client.Mail(s.from.Address, &smtp.MailOptions{UTF8: needsUTF8}); err != nil {
		return "", failureOf(stepSender, err)
	}
	if err := client.Rcpt(to, nil); err != nil {
		return "", failureOf(stepRecipient, err)
	}
	data, err := client.Data()
	if err == nil {
		_, err = data.Write(content)
	}
	if err != nil {
		return "", failureOf(stepMessage, err)
	}
	response, err := data.CloseWithResponse()
	if err != nil {
		return "", failureOf(stepMessage, err)
	}
	_ = client.Quit() // the message is accepted, whatever happens now
	return oneLine("250 " + response.StatusText), nil
}
