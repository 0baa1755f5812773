package apiclient

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// Operator calls one node's admin listener.
type Operator struct {
	Name string // of the listener, for people
	Get  func(ctx context.Context, path string) ([]byte, error)
	// Post sends in as JSON, and decodes the answer into out unless that is nil. If Post is nil, the listener is only read.
	Post func(ctx context.Context, path string, in, out any) error
}

// OperatorTimeout bounds a read from an admin listener.
const OperatorTimeout = 5 * time.Second

// ReadJSON decodes the answer to a GET request into out.
func ReadJSON(ctx context.Context, o Operator, path string, out any) error {
	ctx, cancel := context.WithTimeout(ctx, OperatorTimeout)
	defer cancel()
	text, err := o.Get(ctx, path)
	if err == nil {
		err = json.Unmarshal(text, out)
	}
	if err != nil {
		return fmt.Errorf("read %s from %s: %w", path, o.Name, err)
	}
	return nil
}
