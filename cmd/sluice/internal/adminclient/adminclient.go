// Package adminclient sends the commands' requests to a node: to its admin listener, or to the public API.
//
// A command embeds [Flags], which select the node. Most commands then pass an endpoint of package adminapi to [NewRequest] and
// [PrintAnswer]. The others get a [Client] from [Flags.Begin]. A command that users can run too embeds [CallerFlags].
//
// A client follows no redirect. A client of the admin listener also uses no proxy, so only that listener sees the token.
package adminclient

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/config"
)

// Flags are those of every command that calls a node's admin listener. Commands embed them.
type Flags struct {
	Admin     string        `group:"connection" placeholder:"ADDR" help:"Admin listener of a node: host:port, a URL or unix:/path (default: SLUICE_ADMIN, then 127.0.0.1:7102)."`
	AdminCA   string        `group:"connection" name:"admin-ca" placeholder:"FILE" help:"CA certificates (PEM) for verifying the listener; implies https."`
	AdminCert string        `group:"connection" placeholder:"FILE" help:"Client certificate (PEM), if the listener requires one."`
	AdminKey  string        `group:"connection" placeholder:"FILE" help:"Private key (PEM) for --admin-cert."`
	Config    string        `group:"connection" placeholder:"FILE" help:"Read the address, the token and the listener's certificate from this node configuration."`
	Output    string        `enum:"text,json" default:"text" help:"Output format: text or json."`
	Timeout   time.Duration `group:"connection" placeholder:"DURATION" help:"Timeout for the whole command (100ms to 1h). The default depends on the command: 10s to 1h, and for each page of a list."`
	Yes       bool          `short:"y" help:"Confirm a change in advance, so that the command does not ask."`
}

// Client returns a client of the listener that the flags name. The token, where one is needed, comes from the file, or from SLUICE_ADMIN__TOKEN.
func (f *Flags) Client(env shell.Env) (*Client, error) {
	if f.Admin != "" && f.Config != "" {
		return nil, shell.Usagef("--admin and --config both select the node: use only one of them")
	}
	var cfg config.Config
	var err error
	if f.Config != "" {
		if cfg, err = shell.Readable(config.LoadUnchecked(f.Config, env.Variables)); err != nil {
			return nil, err
		}
		if cfg.Admin.Listen == "" {
			return nil, shell.Usagef("%s: admin.listen is empty: this node has no admin listener", f.Config)
		}
	} else if cfg, err = config.DefaultsWith(env.Variables); err != nil {
		return nil, err
	}
	target, err := f.target(env, cfg)
	if err != nil {
		return nil, err
	}
	token, err := cfg.Admin.BearerToken()
	if err != nil {
		return nil, shell.Usagef("%v", err)
	}
	if f.Config != "" && token != "" && target.tls == nil && target.network == "tcp" && !Loopback(target.address) {
		return nil, shell.Usagef("%s: admin.tls_cert is missing: the token would cross the network for anyone to read", f.Config) // no node starts with it
	}
	return &Client{
		warned: new(sync.Map), changed: new(atomic.Bool),
		http: &http.Client{Transport: target.transport(), CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }},
		Base: target.base, Name: target.name, Token: token, env: env, yes: f.Yes,
	}, nil
}

// Loopback reports whether host:port is on this machine.
func Loopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && (host == "localhost" || net.ParseIP(host).IsLoopback())
}

// Context returns a context that ends at a signal, or after --timeout. The default of --timeout is usual.
func (f *Flags) Context(ctx context.Context, usual time.Duration) (context.Context, context.CancelFunc, error) {
	f.Timeout = cmp.Or(f.Timeout, usual)
	if f.Timeout < 100*time.Millisecond || f.Timeout > time.Hour {
		return nil, nil, shell.Usagef("--timeout: want 100ms to 1h, not %v", f.Timeout)
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	// A deadline could not be moved while the user thinks about a question.
	ctx, cancel := context.WithCancelCause(ctx)
	late := fmt.Errorf("no response within %v", f.Timeout)
	timer := commandTimer{time.AfterFunc(f.Timeout, func() { cancel(late) }), f.Timeout, f.Timeout == usual}
	return context.WithValue(ctx, commandTimerKey{}, timer), func() { timer.Stop(); cancel(nil); stop() }, nil
}

// Begin returns the results of both [Flags.Client] and [Flags.Context].
func (f *Flags) Begin(ctx context.Context, env shell.Env, usual time.Duration) (*Client, context.Context, context.CancelFunc, error) {
	client, err := f.Client(env)
	if err != nil {
		return nil, nil, nil, err
	}
	ctx, cancel, err := f.Context(ctx, usual)
	return client, ctx, cancel, err
}

// Print writes out as JSON if --output asks for that. Otherwise it calls text.
func (f *Flags) Print(env shell.Env, out any, text func(w io.Writer) error) error {
	stdout := shell.Escaping(env.Stdout)
	if f.Output != "json" {
		return text(stdout)
	}
	encoder := json.NewEncoder(stdout)
	encoder.SetIndent("", "  ")
	return encoder.Encode(out)
}

// DefaultTimeout is how long most commands may take unless --timeout says otherwise. A change outlives an election in this time.
const DefaultTimeout = 15 * time.Second

// Request is the single call that most commands make.
type Request[Out any] struct {
	send    func(context.Context, *Client) (Out, error)
	timeout time.Duration
}

// NewRequest returns the request that sends in to a declared call. timeout is the default of --timeout.
func NewRequest[In, Out any](call adminapi.Call[In, Out], in In, timeout time.Duration) Request[Out] {
	return Request[Out]{func(ctx context.Context, c *Client) (Out, error) { return Call(ctx, c, call, in) }, timeout}
}

// Fetch sends req to the node that the flags name, and returns the answer.
func Fetch[Out any](ctx context.Context, f *Flags, env shell.Env, req Request[Out]) (answer Out, err error) {
	client, ctx, cancel, err := f.Begin(ctx, env, req.timeout)
	if err != nil {
		return answer, err
	}
	defer cancel()
	return req.send(ctx, client)
}

// PrintAnswer fetches the answer to req and prints it: as JSON if --output asks for that, otherwise with text.
func PrintAnswer[Out any](ctx context.Context, f *Flags, env shell.Env, req Request[Out], text func(io.Writer, Out) error) error {
	_, err := FetchAndPrint(ctx, f, env, req, text)
	return err
}

// FetchAndPrint is [PrintAnswer] for a command whose exit status depends on the answer.
func FetchAndPrint[Out any](ctx context.Context, f *Flags, env shell.Env, req Request[Out], text func(io.Writer, Out) error) (Out, error) {
	answer, err := Fetch(ctx, f, env, req)
	if err != nil {
		return answer, err
	}
	return answer, f.Print(env, answer, func(w io.Writer) error { return text(w, answer) })
}
