package adminclient

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"

	"sluice/authapi/web"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
)

// MaxAnswer bounds what is read of an answer.
const MaxAnswer = 64 << 20

// Client calls one node's admin API, or the public API.
type Client struct {
	Base   string // of URLs, without a slash at its end
	Name   string // of the listener, for people
	Public bool   // it calls the public API
	Token  string // a bearer token, or ""
	Key    string // an API key, which is sent instead of Token

	http     *http.Client
	signedIn bool // Token is that of the saved sign-in
	env      shell.Env
	yes      bool              // --yes
	quiet    bool              // see Quiet
	warned   *sync.Map         // the warnings so far, because each page of a list repeats them
	tag      *string           // see Conditional
	progress func(step string) // see Reporting
	changed  *atomic.Bool      // an earlier call that may change something has succeeded
}

// Reporting returns a copy of the client that calls progress with each step that the node reports.
func (c *Client) Reporting(progress func(step string)) *Client {
	reporting := *c
	reporting.progress = progress
	return &reporting
}

// Quiet returns a copy of the client that prints no warnings.
func (c *Client) Quiet() *Client {
	quiet := *c
	quiet.quiet = true
	return &quiet
}

// Conditional returns a copy of the client that stores the ETag of what it reads in tag. Its changes send that as If-Match, unless it is "".
func (c *Client) Conditional(tag *string) *Client {
	conditional := *c
	conditional.tag = tag
	return &conditional
}

// Warn prints a warning, unless this client has printed it before.
func (c *Client) Warn(warning string) {
	if c.quiet {
		return
	}
	if _, repeated := c.warned.LoadOrStore(warning, true); !repeated {
		shell.Warn(c.env, warning)
	}
}

// HasWarned reports whether this client has printed a warning.
func (c *Client) HasWarned() bool {
	for range c.warned.Range {
		return true
	}
	return false
}

// NewPublic returns a client of the public API, without a credential.
func NewPublic(env shell.Env, address string) (*Client, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return nil, shell.Usagef("want the cluster's public URL, as in https://api.example.com")
	}
	if u.Scheme == "http" && !Loopback(net.JoinHostPort(u.Hostname(), "0")) {
		fmt.Fprintln(env.Stderr, "sluice: the URL is not https: credentials cross the network unencrypted")
	}
	base := strings.TrimRight(u.String(), "/")
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &Client{http: &http.Client{CheckRedirect: stay}, Base: base, Name: base, Public: true, env: env, warned: new(sync.Map), changed: new(atomic.Bool)}, nil
}

// Target is where a request goes. [adminapi.Endpoint] implements it.
type Target interface {
	Method() string
	Path() string
}

// Choose returns the call for the listener that the client talks to.
func (c *Client) Choose(public, operators Target) Target {
	if c.Public {
		return public
	}
	return operators
}

// CheckNote refuses a note for the audit log unless the caller is an operator.
func (c *Client) CheckNote(note string) error {
	if c.Public && note != "" {
		return shell.Usagef("--note is for operators: add --config or --admin")
	}
	return nil
}

// Call sends a declared call and returns its answer. Its errors are those of [Client.Do].
func Call[In, Out any](ctx context.Context, c *Client, call adminapi.Call[In, Out], in In) (out Out, err error) {
	if query, ok := any(in).(url.Values); ok {
		err = c.Do(ctx, call.Endpoint, query, nil, &out)
	} else {
		err = c.Do(ctx, call.Endpoint, nil, in, &out)
	}
	return out, err
}

// Upload sends a declared call whose body has the media type kind, and returns its answer.
func Upload[Out any](ctx context.Context, c *Client, call adminapi.Call[io.Reader, Out], query url.Values, kind string, body io.Reader) (out Out, err error) {
	answer, err := c.Send(ctx, call.Endpoint, query, kind, body)
	if err != nil {
		return out, err
	}
	defer answer.Close()
	err = c.decode(answer, &out)
	return out, err
}

// Download sends a declared call whose answer is not JSON. The caller closes the answer.
func (c *Client) Download(ctx context.Context, call adminapi.Call[url.Values, io.Reader], query url.Values) (io.ReadCloser, error) {
	return c.Send(ctx, call.Endpoint, query, "", http.NoBody)
}

// Do sends in as JSON and decodes the answer into out. A nil in sends no body, and a nil out discards the answer.
//
// If the node names the places of mistakes in the input, the error is a *config.ConfigError. Any other refusal is a
// *web.AdminProblem, which a *shell.UsageError wraps if the node refuses the input.
func (c *Client) Do(ctx context.Context, to Target, query url.Values, in, out any) (err error) {
	var body []byte
	kind := ""
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return fmt.Errorf("encode the request: %w", err)
		}
		kind = "application/json"
	}
	answer, err := c.Send(ctx, to, query, kind, bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer answer.Close()
	if out == nil {
		return nil
	}
	return c.decode(answer, out)
}

// decode reads a JSON answer.
func (c *Client) decode(answer io.Reader, out any) error {
	text, err := io.ReadAll(io.LimitReader(answer, MaxAnswer+1))
	if err == nil && len(text) > MaxAnswer {
		err = errors.New("the response is too large")
	}
	if err != nil {
		return fmt.Errorf("call %s: %w", c.Name, err)
	}
	if err := json.Unmarshal(text, out); err != nil {
		return fmt.Errorf("call %s: the response is not from a Sluice node: %w", c.Name, err)
	}
	return nil
}

// Send sends a body of the media type kind, which is "" for no body. It returns the body of a successful answer, which the caller
// closes. Its errors are those of [Client.Do].
func (c *Client) Send(ctx context.Context, to Target, query url.Values, kind string, body io.Reader) (io.ReadCloser, error) {
	if c.Asks() && !c.Public {
		return c.sendAndAsk(ctx, to, query, kind, body)
	}
	return c.send(ctx, to, query, kind, body, false)
}

// send makes one attempt. With keepLevel, the node refuses the call if it would raise the cluster's level.
func (c *Client) send(ctx context.Context, to Target, query url.Values, kind string, body io.Reader, keepLevel bool) (io.ReadCloser, error) {
	address := c.Base + to.Path()
	if len(query) > 0 {
		address += "?" + query.Encode()
	}
	var sent, toldLevel atomic.Bool
	heed := func(header http.Header) {
		level := header.Get(adminapi.LevelRaisedHeader)
		if level != "" && !toldLevel.Swap(true) { // even if the call fails after that
			c.Tell("this command has raised the cluster's level to %s, so no node can go back to the previous version", level)
		}
		c.warnOf(header)
	}
	trace := &httptrace.ClientTrace{
		WroteHeaders: func() { sent.Store(true) },
		Got1xxResponse: func(_ int, header textproto.MIMEHeader) error {
			heed(http.Header(header))
			if step := header.Get(adminapi.ProgressHeader); step != "" && c.progress != nil {
				c.progress(step)
			}
			return nil
		},
	}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, trace), to.Method(), address, body)
	if err != nil {
		return nil, fmt.Errorf("call %s: %w", c.Name, err)
	}
	req.Header.Set("Accept", "application/json, application/octet-stream, application/x-ndjson")
	if c.Public {
		req.Header.Set("Accept", "application/json") // its lists would otherwise come as NDJSON
		req.Header.Set(web.HeaderOwnCall, "1")
		req.Header.Set("User-Agent", "sluice")
	}
	if kind != "" {
		req.Header.Set("Content-Type", kind)
	}
	if !c.Public {
		req.Header.Set(adminapi.EarlyWarningsHeader, "1")
	}
	if c.progress != nil {
		req.Header.Set(adminapi.ProgressHeader, "1")
	}
	if c.tag != nil && *c.tag != "" && req.Method != http.MethodGet {
		req.Header.Set("If-Match", *c.tag)
	}
	if keepLevel {
		req.Header.Set(adminapi.KeepLevelHeader, "1")
	}
	switch {
	case c.Key != "":
		req.Header.Set("X-API-Key", c.Key)
	case c.Token != "":
		req.Header.Set("Authorization", "Bearer "+c.Token)
	case !c.Public:
		req.Header.Set(adminapi.OperatorHeader, "1")
	}
	resp, err := c.http.Do(req)
	if err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		if wrapped, ok := errors.AsType[*url.Error](err); ok {
			err = wrapped.Err // it names the address once more
		}
		if dial, ok := errors.AsType[*net.OpError](err); ok && dial.Op == "dial" && !c.Public {
			return nil, c.dialError(err)
		}
		if problem := certificateProblem(err); problem != "" && !c.Public {
			return nil, fmt.Errorf("call %s: %s", c.Name, problem)
		}
		if sent.Load() && mayChange(to, query) {
			err = fmt.Errorf("%w; %w", err, errSent)
		}
		return nil, c.adviseLogin(fmt.Errorf("call %s: %w", c.Name, err))
	}
	if !c.Public && resp.Header.Get("X-RateLimit-Window") != "" { // the admin listener has no limits
		defer resp.Body.Close()
		return nil, shell.Usagef("call %s: this is the public listener: give --admin the node's admin.listen (%s by default), or use --config",
			c.Name, config.Default().Admin.Listen)
	}
	heed(resp.Header)
	if mayChange(to, query) {
		resp.Body = changeResponse{resp.Body}
	}
	if resp.StatusCode/100 == 2 {
		if c.Public && !fromSluice(resp.Header) {
			_ = resp.Body.Close()
			return nil, fmt.Errorf("call %s: another application has responded to %s %s, so Sluice has done nothing: "+
				"check the URL, and that its host is in the setting api_hosts", c.Name, req.Method, req.URL.Path)
		}
		if c.tag != nil && req.Method == http.MethodGet {
			*c.tag = strings.TrimPrefix(resp.Header.Get("ETag"), "W/") // a proxy that compresses makes it weak
		}
		if mayChange(to, query) {
			c.changed.Store(true)
		}
		return resp.Body, nil
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, MaxAnswer))
	if err != nil {
		return nil, fmt.Errorf("call %s: %w", c.Name, err)
	}
	problem := new(web.AdminProblem)
	media, _, _ := strings.Cut(resp.Header.Get("Content-Type"), ";")
	// The problems of /oauth2 are application/json. So are the errors of other servers, which have no status and code.
	if json.Unmarshal(text, problem) != nil || media != "application/problem+json" && (media != "application/json" || problem.Status != resp.StatusCode || problem.Code == "") {
		if bytes.Contains(text, []byte("HTTPS server")) { // as Go's server says it
			return nil, fmt.Errorf("call %s: the listener speaks TLS: write https:// before its address", c.Name)
		}
		expected := "an admin listener"
		if c.Public {
			expected = "Sluice's API"
		}
		return nil, fmt.Errorf("call %s: returned %s: not %s?", c.Name, resp.Status, expected)
	}
	if c.changed.Load() { // the node speaks only of this call
		problem.Detail = strings.Replace(problem.Detail, web.NothingChanged, "the command's last request had no effect", 1)
	}
	if len(problem.Errors) > 0 {
		wrong := new(config.ConfigError)
		for _, e := range problem.Errors {
			wrong.Mistakes = append(wrong.Mistakes, tomlfile.Problem{Source: e.Source, Line: e.Line, Column: e.Column, Key: e.Field, Message: e.Detail})
		}
		return nil, wrong
	}
	if problem.Status == http.StatusBadRequest || problem.Status == http.StatusUnprocessableEntity {
		return nil, shell.Usagef("%w", problem)
	}
	if problem.Status == http.StatusUnauthorized {
		return nil, c.adviseLogin(problem)
	}
	return nil, problem
}

// errSent marks a change that got no whole response.
var errSent = errors.New("the request was sent, so it may still take effect")

// changeResponse is the body of the response to a change. It adds errSent if the body breaks off.
type changeResponse struct{ io.ReadCloser }

func (r changeResponse) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w; %w", err, errSent)
	}
	return n, err
}

// MayHaveHappened reports whether err leaves the outcome of a change unknown. A problem has no field for that, so its words decide.
func MayHaveHappened(err error) bool {
	problem, ok := errors.AsType[*web.AdminProblem](err)
	return errors.Is(err, errSent) || (ok && strings.HasPrefix(problem.Detail, web.OutcomeUnknown))
}

// warnOf prints the warnings of a response.
func (c *Client) warnOf(header http.Header) {
	for _, warning := range header.Values(adminapi.WarningHeader) {
		c.Warn(warning)
	}
}

// mayChange reports whether a request can change something.
func mayChange(to Target, query url.Values) bool {
	if endpoint, ok := to.(adminapi.Endpoint); ok && endpoint.Role != adminapi.Operate {
		return false
	}
	return to.Method() != http.MethodGet && query.Get("dry_run") != "true"
}

// fromSluice reports whether an answer has the marks of Sluice's public API. An application behind a proxy usually lacks one.
func fromSluice(h http.Header) bool {
	return h.Get("X-Content-Type-Options") != "" && (h.Get("X-Request-Id") != "" || h.Get("X-RateLimit-Limit") != "")
}

// CheckName refuses a value for a path's wildcard that is blank or consists of dots, because such a path would lead elsewhere.
// kind is what the value should name, as in "a user".
func CheckName(name, kind string) error {
	if strings.Trim(strings.TrimSpace(name), ".") == "" {
		return shell.Usagef("%q is not %s", name, kind)
	}
	return nil
}
