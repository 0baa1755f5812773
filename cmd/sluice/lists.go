package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"strings"

	"sluice/authapi"
)

const (
	// listMost bounds what one command prints of a list.
	listMost = 100_000
	// listPage is the most that a node gives at once.
	listPage = 200
)

// listFlags are those of commands that print a list.
type listFlags struct {
	Limit int `default:"100" help:"Maximum number of entries (1 to 100000)."`
	adminFlags
}

// printList reads a list page by page and prints each element: as line does, or as JSON, so that a long list can be read as it comes.
func printList[T any](ctx context.Context, f *listFlags, env environment, path string, query url.Values, line func(w io.Writer, v *T) error) error {
	client, ctx, cancel, err := f.begin(ctx, env, operatorPatience)
	if err != nil {
		return err
	}
	defer cancel()
	stdout := escaping(env.stdout)
	if f.Output == "json" {
		encoder := json.NewEncoder(stdout)
		line = func(_ io.Writer, v *T) error { return encoder.Encode(v) }
	}
	_, err = eachListed(ctx, client, path, query, f.Limit, func(v *T) error { return line(stdout, v) })
	return err
}

// eachListed calls fn with up to limit elements of a list, and reports whether the list goes on.
func eachListed[T any](ctx context.Context, client *adminClient, path string, query url.Values, limit int, fn func(v *T) error) (more bool, err error) {
	if limit < 1 || limit > listMost {
		return false, usagef("--limit: want 1 to %d, not %d", listMost, limit)
	}
	for left := limit; left > 0; {
		query.Set("limit", fmt.Sprint(min(left, listPage)))
		var page authapi.OperatorPage[T]
		if err := client.get(ctx, path, query, &page); err != nil {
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
		query.Set("cursor", *page.NextCursor)
	}
	return true, nil
}

// searchQuery returns the query for the flag --search.
func searchQuery(text *string) (url.Values, error) {
	switch {
	case text == nil:
		return url.Values{}, nil
	case strings.TrimSpace(*text) == "":
		return nil, usagef("--search is empty: leave the flag out to list everything")
	}
	return url.Values{"search": {*text}}, nil
}
