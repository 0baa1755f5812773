package adminclient

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/url"
	"time"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

const (
	// MaxListed bounds what one command prints of a list.
	MaxListed = 100_000
	// All is the limit for a whole list, however long.
	All = math.MaxInt
	// listPage is the most that a node gives at once.
	listPage = 200
)

// ListFlags are those of commands that print a list.
type ListFlags struct {
	Limit int `default:"100" help:"Maximum number of entries (1 to 100000)."`
	Flags
}

// PrintList reads a list page by page and prints each element: as line does, or as JSON, so that a long list can be read as it comes.
func PrintList[T any](ctx context.Context, f *ListFlags, env shell.Env, list adminapi.Call[url.Values, operator.Page[T]], query url.Values,
	line func(w io.Writer, v *T) error) error {
	client, ctx, cancel, err := f.Begin(ctx, env, DefaultTimeout)
	if err != nil {
		return err
	}
	defer cancel()
	return ShowList(ctx, &f.Flags, env, client, list.Endpoint, query, f.Limit, line)
}

// ShowList is [PrintList] with a given client.
func ShowList[T any](ctx context.Context, f *Flags, env shell.Env, client *Client, list Target, query url.Values, limit int,
	line func(w io.Writer, v *T) error) error {
	stdout := shell.Escaping(env.Stdout)
	more, err := EachListed(ctx, client, list, query, limit, func(v *verbatim[T]) error {
		if f.Output == "json" {
			return json.NewEncoder(stdout).Encode(v.raw)
		}
		return line(stdout, &v.value)
	})
	TellMore(env, more, "entries", limit)
	return err
}

// TellMore says that a list which has ended at its limit leaves entries out, if more is true. Every listing calls it, because an
// operator takes a silent list for whole.
func TellMore(env shell.Env, more bool, entries string, limit int) {
	cure := "raise --limit"
	if limit == MaxListed {
		cure = "--limit is at its maximum, so add a filter"
	}
	if more {
		fmt.Fprintf(env.Stderr, "sluice: there are more %s: %s\n", entries, cure)
	}
}

// NewListRequest returns the request that calls fn with every element of a list.
func NewListRequest[T any](list adminapi.Call[url.Values, operator.Page[T]], fn func(v *T)) Request[bool] {
	return Request[bool]{timeout: time.Minute, send: func(ctx context.Context, c *Client) (bool, error) {
		return EachListed(ctx, c, list.Endpoint, url.Values{}, All, func(v *T) error {
			fn(v)
			return nil
		})
	}}
}

// EachListed calls fn with up to limit elements of a list, and reports whether the list goes on.
func EachListed[T any](ctx context.Context, client *Client, list Target, query url.Values, limit int, fn func(v *T) error) (more bool, err error) {
	if limit < 1 || (limit > MaxListed && limit != All) {
		return false, shell.Usagef("--limit: want 1 to %d, not %d", MaxListed, limit)
	}
	for left := limit; left > 0; {
		query.Set("limit", fmt.Sprint(min(left, listPage)))
		var page operator.Page[T]
		if err := client.Do(ctx, list, query, nil, &page); err != nil {
			if left < limit && ctx.Err() != nil {
				err = fmt.Errorf("after %d entries: %w; --timeout gives the command more time", limit-left, err)
			}
			return false, err
		}
		for i := range page.Data {
			if err := fn(&page.Data[i]); err != nil {
				return false, err
			}
		}
		left -= len(page.Data)
		if page.NextCursor == nil {
			return false, nil
		}
		NextPage(ctx, query, *page.NextCursor)
	}
	return true, nil
}

// NextPage makes query ask for the page at a cursor. The command is making progress, so its default timeout begins again.
func NextPage(ctx context.Context, query url.Values, cursor string) {
	query.Set("cursor", cursor)
	if timer, ok := ctx.Value(commandTimerKey{}).(commandTimer); ok && timer.usual {
		timer.Reset(timer.timeout)
	}
}
