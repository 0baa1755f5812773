package adminclient

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// CallerFlags choose between the public API, where the caller is a user or a key, and the admin listener.
type CallerFlags struct {
	URL string `group:"connection" placeholder:"URL" help:"Call this public API, with the key in SLUICE_API_KEY or the saved sign-in (default: SLUICE_URL, then the URL of 'sluice login')."`
	Flags
}

// Caller says whom a command acts as if no flag decides that.
type Caller int

const (
	// UserFirst acts as the user if there is a credential, and otherwise as an operator.
	UserFirst Caller = iota
	// OperatorFirst acts as the user only if no admin listener is named, and none listens at the default address.
	OperatorFirst
	// UserOnly is for what only a person can decide, such as the answer to an invitation.
	UserOnly
	// OperatorOnly is for calls that only the admin listener has.
	OperatorOnly
)

// As runs fn with the client that the flags choose. timeout is the default of --timeout.
func (f *CallerFlags) As(ctx context.Context, env shell.Env, caller Caller, timeout time.Duration, fn func(context.Context, *Client) error) error {
	ctx, cancel, err := f.Context(ctx, timeout)
	if err != nil {
		return err
	}
	defer cancel()
	client, err := f.connect(ctx, env, caller)
	if err != nil {
		return err
	}
	client.yes = f.Yes
	switch {
	case caller == UserOnly && !client.Public:
		return shell.Usagef("operators cannot do this: run `sluice login` or set SLUICE_API_KEY, and leave out --config and --admin")
	case caller == OperatorOnly && client.Public:
		return shell.Usagef("this is for operators: use --config or --admin instead of --url")
	}
	return fn(ctx, client)
}

func (f *CallerFlags) connect(ctx context.Context, env shell.Env, caller Caller) (*Client, error) {
	operator := cmp.Or(f.Admin, f.Config, f.AdminCA, f.AdminCert) != ""
	switch named, _ := f.namedAddress(env); {
	case operator && f.URL != "":
		return nil, shell.Usagef("--url is for the public API; --config and the --admin flags are for the admin listener")
	case f.URL != "":
		return userClient(ctx, env, f.URL)
	case operator, caller == OperatorOnly, caller == OperatorFirst && named != "", !hasCredential(env):
		return f.Client(env)
	case caller == OperatorFirst:
		client, err := f.Client(env)
		if err != nil || client.listens(ctx) {
			return client, err
		}
		fmt.Fprintf(env.Stderr, "sluice: using the public API, because there is no admin listener at %s\n", client.Name)
	}
	return userClient(ctx, env, env.Variable("SLUICE_URL"))
}

// listens reports whether the admin listener accepts connections.
func (c *Client) listens(ctx context.Context) bool {
	failed, ok := errors.AsType[*net.OpError](c.Do(ctx, adminapi.GetSession.Endpoint, nil, nil, nil))
	return !ok || failed.Op != "dial"
}

// APIKey returns the key in SLUICE_API_KEY, or "".
func APIKey(env shell.Env) string { return strings.TrimSpace(env.Variable("SLUICE_API_KEY")) }

// hasCredential reports whether the user has set up access to a public API, even if that is incomplete.
func hasCredential(env shell.Env) bool {
	saved, err := readLogin(env)
	return err != nil || cmp.Or(APIKey(env), env.Variable("SLUICE_URL"), saved.URL) != ""
}

// userClient returns a client of the public API with the user's credential. address may be "" if a sign-in is saved.
func userClient(ctx context.Context, env shell.Env, address string) (*Client, error) {
	if key := APIKey(env); key != "" {
		if address == "" {
			return nil, shell.Usagef("SLUICE_API_KEY needs --url or SLUICE_URL")
		}
		client, err := NewPublic(env, address)
		if err == nil {
			client.Key = key
		}
		return client, err
	}
	saved, err := readLogin(env)
	if err != nil {
		return nil, err
	}
	client, err := NewPublic(env, cmp.Or(address, saved.URL))
	if err != nil {
		return nil, err
	}
	if client.Base != saved.URL { // a token goes only to the cluster that issued it
		return nil, shell.Usagef("no credential for %s: run `sluice login`, or set SLUICE_API_KEY", client.Base)
	}
	return client, saved.authorize(ctx, env, client)
}

// Show sends a call and prints the answer: as the node's own JSON if --output asks for that, otherwise with text.
func Show[Out any](ctx context.Context, f *Flags, env shell.Env, client *Client, to Target, in any, text func(io.Writer, Out) error) error {
	var answer verbatim[Out]
	if err := client.Do(ctx, to, nil, in, &answer); err != nil {
		return err
	}
	return f.Print(env, answer.raw, func(w io.Writer) error { return text(w, answer.value) })
}

// verbatim is a decoded value with its JSON. The two listeners describe the same thing with different fields.
type verbatim[T any] struct {
	value T
	raw   json.RawMessage
}

// UnmarshalJSON implements json.Unmarshaler.
func (v *verbatim[T]) UnmarshalJSON(text []byte) error {
	v.raw = slices.Clone(text)
	return json.Unmarshal(text, &v.value)
}
