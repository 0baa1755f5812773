package adminclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"sluice/authapi/web"
	"sluice/cmd/sluice/internal/shell"
)

// errNotConfirmed means that the user has not answered yes.
var errNotConfirmed = errors.New("nothing was changed")

// commandTimer ends a command's context after --timeout. [Flags.Context] stores it in that context under commandTimerKey.
type commandTimer struct {
	*time.Timer
	timeout time.Duration
	usual   bool // the user has not set it
}

type commandTimerKey struct{}

// TimeoutOf returns the --timeout of the command that ctx belongs to. Such a context has no deadline.
func TimeoutOf(ctx context.Context) time.Duration {
	if timer, ok := ctx.Value(commandTimerKey{}).(commandTimer); ok {
		return timer.timeout
	}
	return DefaultTimeout
}

// Asks reports whether the command asks before a large change. It does only on a terminal, and only without --yes, so scripts never wait.
func (c *Client) Asks() bool { return c.env.Terminal && !c.yes }

// Confirm asks a question if the command [Client.Asks], and returns an error unless the answer is yes. --timeout starts again
// after the answer.
func (c *Client) Confirm(ctx context.Context, question string) error {
	if !c.Asks() {
		return nil
	}
	return untimed(ctx, func() error {
		yes, err := shell.Ask(ctx, c.env, question)
		if err == nil && !yes {
			return errNotConfirmed
		}
		return err
	})
}

// Pick asks a question that has no default, and returns an error unless the answer is one of the words. Call it only if the command
// [Client.Asks].
func (c *Client) Pick(ctx context.Context, question string, words ...string) (answer string, err error) {
	err = untimed(ctx, func() error {
		answer, err = shell.Prompt(ctx, c.env, question+" ["+strings.Join(words, "/")+"]")
		if err == nil && !slices.Contains(words, answer) {
			return fmt.Errorf("%w: answer %s", errNotConfirmed, strings.Join(words, " or "))
		}
		return err
	})
	return answer, err
}

// untimed stops --timeout while the user answers, and starts it again afterwards.
func untimed(ctx context.Context, ask func() error) error {
	if timer, ok := ctx.Value(commandTimerKey{}).(commandTimer); ok {
		if !timer.Stop() { // the time was up before the question
			<-ctx.Done()
			return context.Cause(ctx)
		}
		defer timer.Reset(timer.timeout)
	}
	return ask()
}

// Tell says on standard error what a large change has done, unless the user was asked before it.
func (c *Client) Tell(format string, args ...any) {
	if !c.Asks() {
		fmt.Fprintf(shell.Escaping(c.env.Stderr), "sluice: %s\n", fmt.Sprintf(format, args...))
	}
}

// Announce says on standard error what a change is about to do, although its command line does not show it. If the command
// [Client.Asks], the question follows.
func (c *Client) Announce(ctx context.Context, consequence, question string) error {
	c.Tell("%s", consequence)
	return c.Confirm(ctx, "sluice: "+consequence+"\n"+question)
}

// sendAndAsk is [Client.Send] for an operator who is asked before the cluster's level rises. Only the node knows whether a call
// needs that. So the first attempt tells it to keep the level, and the second follows the operator's yes.
func (c *Client) sendAndAsk(ctx context.Context, to Target, query url.Values, kind string, body io.Reader) (io.ReadCloser, error) {
	var again io.Reader
	if whole, ok := body.(*bytes.Reader); ok {
		again = new(*whole)
	}
	answer, err := c.send(ctx, to, query, kind, body, true)
	refusal, ok := errors.AsType[*web.AdminProblem](err)
	if !ok || refusal.Status != http.StatusPreconditionFailed {
		return answer, err
	}
	if again == nil { // a stream cannot be sent twice
		return nil, fmt.Errorf("%s: to continue, repeat the command with --yes", refusal.Detail)
	}
	if err := c.Confirm(ctx, "sluice: "+refusal.Detail+"\nRaise the level?"); errors.Is(err, errNotConfirmed) {
		return nil, errors.New("stopped, and the level stays as it is") // an import may have added earlier lines
	} else if err != nil {
		return nil, err
	}
	return c.send(ctx, to, query, kind, again, false)
}
