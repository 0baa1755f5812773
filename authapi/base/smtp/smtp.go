// Package smtp sends plain-text messages through one SMTP server.
//
// [Sender.Send] queues a message and never waits. The queue is bounded and only in memory: a message is tried for five minutes, and
// is then lost. [Sender.Status] says what went wrong. [Sender.Test] sends at once, and returns the server's reply.
//
// TLS is required, except to loopback. The package knows nothing about accounts, and limits nobody.
package smtp

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	netmail "net/mail"
	"slices"
	"sync"
	"time"
)

const (
	maxQueued      = 1000
	maxConnections = 4 // providers refuse clients that open many

	// attemptTimeout bounds a whole session. So a server that hangs is in the status within a minute.
	attemptTimeout = 25 * time.Second
	retryFor       = 5 * time.Minute
	firstPause     = time.Second
	longestPause   = 30 * time.Second
	// stopTimeout is how long a stopping node waits for its queue.
	stopTimeout = 3 * time.Second
	// failureShown is how long a failure stays in the status if no other attempt follows. Otherwise a short outage would keep a
	// quiet node's status red for days.
	failureShown = 15 * time.Minute
	// longWait is how long a message waits before the status shows it.
	longWait = 30 * time.Second
	// failingAfter is how many different recipients a server must refuse in a row to count as failing. Fewer may be typing errors.
	failingAfter = 3
)

// Config is what New needs.
type Config struct {
	URL      string         // see [ParseURL]
	Password string         // of the user in URL
	RootCAs  *x509.CertPool // nil: the system's
	From     string         // see [ParseFrom]
	Logger   *slog.Logger
	// Dial opens connections. nil: a [net.Dialer] does.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Message is one mail to one recipient.
type Message struct {
	To      string // an address without a display name
	Subject string
	Text    string // its lines end with "\n"
	// Lost is called if the message is given up, and the server cannot have accepted it. It may be nil.
	Lost func()
}

// Status says how sending goes.
type Status struct {
	Server string // host and port
	Queued int
	// Failure says why the last attempt has failed. It is empty if that attempt succeeded, or was long ago. A server that refuses
	// one recipient is not failing, because a stranger can ask for a mail to any address.
	Failure string
	// Delay says why the oldest message is still queued, if it has waited long. Otherwise it is empty.
	Delay string

	Sent     uint64 // messages that the server has accepted
	Rejected Losses // messages whose recipient the server has refused
	Dropped  Losses // messages that were given up for another reason
}

// Losses counts messages that were not delivered, and describes the last one.
type Losses struct {
	Count uint64
	At    time.Time
	Why   string
}

// Sender delivers messages. It is safe for concurrent use.
type Sender struct {
	cfg    Config
	server Server
	from   *netmail.Address

	connections chan struct{} // holds an element for each session of the queue
	stopping    chan struct{} // closed by Shutdown; ends the pauses between attempts
	ctx         context.Context
	abort       context.CancelFunc // ends ctx, and with it the sessions
	deliveries  sync.WaitGroup     // one goroutine for each queued message

	mu       sync.Mutex // guards what follows, and the closing of stopping
	status   Status
	failedAt time.Time
	queue    []*queued // the oldest first
	refused  []string  // the first recipients that the server has refused since it last accepted a message
}

// queued is a message that is being delivered.
type queued struct {
	Message
	since time.Time
	err   error // why it is not delivered yet; its goroutine writes it under Sender.mu
}

// New returns a Sender. It connects to nothing until there is a message. The caller must call Shutdown.
func New(cfg Config) (*Sender, error) {
	server, err := ParseURL(cfg.URL)
	if err != nil {
		return nil, fmt.Errorf("the mail server's URL: %w", err)
	}
	from, err := ParseFrom(cfg.From)
	if err != nil {
		return nil, fmt.Errorf("the sender of mail: %w", err)
	}
	if cfg.Dial == nil {
		cfg.Dial = new(net.Dialer).DialContext
	}
	s := &Sender{
		cfg: cfg, server: server, from: from, status: Status{Server: server.address()},
		connections: make(chan struct{}, maxConnections), stopping: make(chan struct{}),
	}
	s.ctx, s.abort = context.WithCancel(context.Background())
	return s, nil
}

var (
	errQueueFull = fmt.Errorf("%d messages are already waiting for the server", maxQueued)
	errTooSlow   = errors.New("the server is too slow for the messages that are waiting")
	errStopping  = errors.New("the node is stopping")
)

// Send queues m and returns at once. If the queue does not take m, Send gives it up and returns false.
func (s *Sender) Send(m Message) bool {
	err := s.enqueue(m)
	if err != nil {
		s.giveUp(m, err)
	}
	return err == nil
}

// HasRoom reports whether the queue would take a message now.
func (s *Sender) HasRoom() bool { return !s.isStopping() && s.Status().Queued < maxQueued }

func (s *Sender) enqueue(m Message) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.isStopping():
		return errStopping
	case len(s.queue) == maxQueued:
		return errQueueFull
	}
	q := &queued{Message: m, since: time.Now(), err: errTooSlow}
	s.queue = append(s.queue, q)
	s.deliveries.Go(func() {
		s.deliver(q)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.queue = slices.DeleteFunc(s.queue, func(other *queued) bool { return other == q })
	})
	return nil
}

// deliver tries to send q until the server accepts it, refuses it for good, or retryFor has passed. A message that may have arrived
// is not sent again, because a slow server would deliver every copy.
func (s *Sender) deliver(q *queued) {
	content := compose(s.from, q.Message, q.since) // once, so that a mailbox recognizes a duplicate by its Message-ID
	late := time.After(retryFor)
	for pause := firstPause; s.awaitConnection(late); pause = min(2*pause, longestPause) {
		last := s.isStopping()
		_, failed := s.attempt(s.ctx, q.To, content)
		<-s.connections
		if failed == nil {
			return
		}
		s.mu.Lock()
		q.err = failed
		s.mu.Unlock()
		if last || failed.permanent || failed.mayHaveArrived || !s.sleep(pause, late) {
			break
		}
	}
	s.giveUp(q.Message, q.err)
}

// awaitConnection takes one of the connections, and reports whether it got one in time.
func (s *Sender) awaitConnection(late <-chan time.Time) bool {
	select {
	case s.connections <- struct{}{}:
		return true
	case <-late:
	case <-s.ctx.Done():
	}
	return false
}

// sleep waits between two attempts, and reports whether there is time for another. A node that stops makes it at once.
func (s *Sender) sleep(pause time.Duration, late <-chan time.Time) bool {
	select {
	case <-time.After(pause):
	case <-s.stopping:
	case <-late:
		return false
	}
	return true
}

// attempt runs one session, and notes its result in the status.
func (s *Sender) attempt(ctx context.Context, to string, content []byte) (reply string, failed *failure) {
	reply, failed = s.session(ctx, to, content)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case failed == nil:
		if s.status.Failure != "" {
			s.cfg.Logger.Info("the mail server works again", "component", "mail", "server", s.status.Server)
		}
		s.status.Sent++
		s.status.Failure, s.refused = "", nil
	case ctx.Err() != nil:
	case !failed.ofRecipient:
		s.noteFailureLocked(failed.Error())
	case failed.replied:
		s.noteRefusalLocked(to, failed)
	}
	return reply, failed
}

// noteRefusalLocked counts the server as failing once it has refused several recipients in a row.
func (s *Sender) noteRefusalLocked(to string, failed *failure) {
	if len(s.refused) < failingAfter && !slices.Contains(s.refused, to) {
		s.refused = append(s.refused, to)
	}
	if len(s.refused) == failingAfter {
		s.noteFailureLocked("it has refused several recipients in a row: " + failed.Error())
	}
}

func (s *Sender) noteFailureLocked(why string) {
	if s.status.Failure == "" {
		s.cfg.Logger.Warn("the mail server fails", "component", "mail", "server", s.status.Server, "error", why)
	}
	s.status.Failure, s.failedAt = why, time.Now()
}

func (s *Sender) giveUp(m Message, err error) {
	failed, attempted := errors.AsType[*failure](err)
	rejected, mayHaveArrived := attempted && failed.ofRecipient, attempted && failed.mayHaveArrived
	if m.Lost != nil && !mayHaveArrived {
		m.Lost()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	losses := &s.status.Dropped
	if rejected {
		losses = &s.status.Rejected
	}
	if time.Since(losses.At) >= time.Second { // strangers decide how many there are
		s.cfg.Logger.Warn("a mail was not delivered", "component", "mail", "server", s.status.Server, "error", err)
	}
	*losses = Losses{Count: losses.Count + 1, At: time.Now(), Why: err.Error()}
}

// Test sends a test message with [Sender.SendNow].
func (s *Sender) Test(ctx context.Context, to string) (reply string, err error) {
	return s.SendNow(ctx, Message{To: to, Subject: "Test mail from Sluice", Text: "An operator sent this with `sluice mail test`. Mail works.\n"})
}

// SendNow sends m without the queue and without a retry, and returns the reply with which the server has accepted it. The error
// names the step that has failed, and has the server's reply if there was one. The result shows in the status.
func (s *Sender) SendNow(ctx context.Context, m Message) (reply string, err error) {
	reply, failed := s.attempt(ctx, m.To, compose(s.from, m, time.Now()))
	if failed != nil {
		return "", failed
	}
	return reply, nil
}

// Status returns the present status. A nil Sender has the zero Status.
func (s *Sender) Status() Status {
	if s == nil {
		return Status{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.failedAt) > failureShown {
		s.status.Failure = ""
	}
	status := s.status
	status.Queued = len(s.queue)
	if len(s.queue) > 0 && time.Since(s.queue[0].since) >= longWait {
		status.Delay = s.queue[0].err.Error()
	}
	return status
}

// Shutdown gives each queued message one more attempt. It waits for three seconds, or until ctx ends, and then drops the rest.
// It is safe to call more than once.
func (s *Sender) Shutdown(ctx context.Context) {
	s.mu.Lock()
	if !s.isStopping() {
		close(s.stopping)
	}
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	context.AfterFunc(ctx, s.abort)
	s.deliveries.Wait()
}

func (s *Sender) isStopping() bool {
	select {
	case <-s.stopping:
		return true
	default:
		return false
	}
}
