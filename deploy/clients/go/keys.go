package sluice

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"iter"
	"net/http"
	"regexp"
)

// Change is a field of an update that can also be removed. The zero value leaves the field as it is.
type Change[T any] struct {
	value *T
	given bool
}

// Set returns the change that gives a field this value.
func Set[T any](value T) Change[T] { return Change[T]{value: &value, given: true} }

// Remove returns the change that removes a field's value.
func Remove[T any]() Change[T] { return Change[T]{given: true} }

// IsZero reports whether the field stays as it is.
func (c Change[T]) IsZero() bool { return !c.given }

// MarshalJSON returns the value, or null for a removal.
func (c Change[T]) MarshalJSON() ([]byte, error) { return json.Marshal(c.value) }

// Only an id goes into a URL: another string could select another path, or be the key's secret.
var (
	keyID    = regexp.MustCompile(`^key_[0-9a-z]+$`)
	errKeyID = errors.New("sluice: id must be the id of a key, which begins with key_")
)

// CreateKey creates an API key. Only this response contains its secret. Managing keys needs the scope api-keys:manage.
func (c *Client) CreateKey(ctx context.Context, key KeyCreation) (NewAPIKey, error) {
	return call[NewAPIKey](ctx, c, request{method: http.MethodPost, path: "/api-keys", body: key, idempotencyKey: cmp.Or(key.IdempotencyKey, rand.Text())})
}

// GetKey returns a key without its secret.
func (c *Client) GetKey(ctx context.Context, id string) (APIKey, error) {
	if !keyID.MatchString(id) {
		return APIKey{}, errKeyID
	}
	return c.taggedKey(ctx, request{method: http.MethodGet, path: "/api-keys/" + id})
}

// UpdateKey changes the fields that are set in update.
func (c *Client) UpdateKey(ctx context.Context, id string, update KeyUpdate) (APIKey, error) {
	if !keyID.MatchString(id) {
		return APIKey{}, errKeyID
	}
	return c.taggedKey(ctx, request{method: http.MethodPatch, path: "/api-keys/" + id, body: update, ifMatch: update.IfMatch})
}

// RotateKey gives a key a new secret. Without a grace period the previous secret expires immediately.
func (c *Client) RotateKey(ctx context.Context, id string, rotation KeyRotation) (RotatedKey, error) {
	if !keyID.MatchString(id) {
		return RotatedKey{}, errKeyID
	}
	once := cmp.Or(rotation.IdempotencyKey, rand.Text())
	return call[RotatedKey](ctx, c, request{method: http.MethodPost, path: "/api-keys/" + id + "/rotate", body: rotation, idempotencyKey: once})
}

// RevokeKey revokes a key and disables the keys that it created. If the key no longer exists, the problem is not_found.
// That can also be the result of an attempt whose response was lost.
func (c *Client) RevokeKey(ctx context.Context, id string) error {
	if !keyID.MatchString(id) {
		return errKeyID
	}
	_, err := c.send(ctx, request{method: http.MethodDelete, path: "/api-keys/" + id})
	return err
}

// ListKeys yields all keys that match, and fetches them in pages of filter.Limit. An error ends the sequence.
func (c *Client) ListKeys(ctx context.Context, filter KeyFilter) iter.Seq2[APIKey, error] {
	return entries[APIKey](ctx, c, "/api-keys", filter)
}

// taggedKey is call for a key with its ETag.
func (c *Client) taggedKey(ctx context.Context, r request) (APIKey, error) {
	r.etag = new(string)
	key, err := call[APIKey](ctx, c, r)
	key.ETag = *r.etag
	return key, err
}
