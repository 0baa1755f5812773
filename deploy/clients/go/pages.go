package sluice

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"net/url"
)

// queryOf builds a query from a filter's JSON, so that a newly generated field needs no code here.
func queryOf(filter any) (url.Values, error) {
	var fields map[string]any
	data, err := json.Marshal(filter)
	if err == nil {
		err = json.Unmarshal(data, &fields)
	}
	if err != nil {
		return nil, fmt.Errorf("sluice: encode the filter: %w", err)
	}
	query := url.Values{}
	for name, value := range fields {
		query.Set(name, fmt.Sprint(value))
	}
	return query, nil
}

// eachPage calls visit with the pages of a list. visit returns the cursor of the next page, or "" to stop.
func eachPage[Page any](ctx context.Context, c *Client, path string, filter any, visit func(Page) string) error {
	query, err := queryOf(filter)
	if err != nil {
		return err
	}
	for {
		page, err := call[Page](ctx, c, request{method: http.MethodGet, path: path + "?" + query.Encode()})
		if err != nil {
			return err
		}
		cursor := visit(page)
		if cursor == "" {
			return nil
		}
		query.Set("cursor", cursor)
	}
}

// entries yields the entries of all pages of a list. An error ends the sequence.
func entries[T any](ctx context.Context, c *Client, path string, filter any) iter.Seq2[T, error] {
	type page struct {
		Data []T    `json:"data"`
		Next string `json:"next_cursor"`
	}
	return func(yield func(T, error) bool) {
		err := eachPage(ctx, c, path, filter, func(p page) string {
			for _, entry := range p.Data {
				if !yield(entry, nil) {
					return ""
				}
			}
			return p.Next
		})
		if err != nil {
			yield(*new(T), err)
		}
	}
}
