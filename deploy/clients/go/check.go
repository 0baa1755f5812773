package sluice

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"unicode/utf8"
)

const maxCheckKeyBytes = 256

var errKeyInBatch = errors.New("sluice: set IdempotencyKey for the whole batch, not for one of its checks")

// Verify identifies the holder of an API key or access token, and spends from its limit. It needs the scope tokens:introspect.
// With Hold, pass the verdict's HoldID to [Client.SettleHold]. The client's own retries take no second hold. If you repeat the call
// yourself, set IdempotencyKey.
func (c *Client) Verify(ctx context.Context, check KeyCheck) (KeyVerdict, error) {
	return call[KeyVerdict](ctx, c, request{
		method: http.MethodPost, path: "/keys/verify", body: check, idempotencyKey: check.IdempotencyKey,
		holds: check.holds(), atMostOnce: c.atMostOnce && check.spendsAgain(),
	})
}

// VerifyMany is [Client.Verify] for up to 100 credentials. The verdicts have the same order.
func (c *Client) VerifyMany(ctx context.Context, checks KeyChecks) (KeyVerdicts, error) {
	if slices.ContainsFunc(checks.Checks, func(k KeyCheck) bool { return k.IdempotencyKey != "" }) {
		return KeyVerdicts{}, errKeyInBatch
	}
	return call[KeyVerdicts](ctx, c, request{
		method: http.MethodPost, path: "/keys/verify-many", body: checks, idempotencyKey: checks.IdempotencyKey,
		holds:      slices.ContainsFunc(checks.Checks, KeyCheck.holds),
		atMostOnce: c.atMostOnce && slices.ContainsFunc(checks.Checks, KeyCheck.spendsAgain),
	})
}

func (k KeyCheck) holds() bool { return k.Hold != 0 && !k.DryRun }

// spendsAgain reports whether a retry can charge the check twice. A hold in the same batch does not prevent that, because a node
// ignores the idempotency key if the hold's credential is invalid.
func (k KeyCheck) spendsAgain() bool { return k.Hold == 0 && !k.DryRun }

// Check spends from a limit on a key of your choice. It needs the scope limits:check.
func (c *Client) Check(ctx context.Context, check LimitCheck) (LimitAnswer, error) {
	return call[LimitAnswer](ctx, c, request{
		method: http.MethodPost, path: "/limits/check", body: check, idempotencyKey: check.IdempotencyKey, atMostOnce: c.checksOnce(check),
	})
}

// CheckMany is [Client.Check] for up to 100 limits. The results have the same order.
func (c *Client) CheckMany(ctx context.Context, checks LimitChecks) (LimitAnswers, error) {
	if slices.ContainsFunc(checks.Checks, func(l LimitCheck) bool { return l.IdempotencyKey != "" }) {
		return LimitAnswers{}, errKeyInBatch
	}
	once := slices.ContainsFunc(checks.Checks, c.checksOnce)
	return call[LimitAnswers](ctx, c, request{
		method: http.MethodPost, path: "/limits/check-many", body: checks, idempotencyKey: checks.IdempotencyKey, atMostOnce: once,
	})
}

// checksOnce reports whether a check must not be repeated once it may have spent.
func (c *Client) checksOnce(check LimitCheck) bool {
	spends := check.Cost == nil || *check.Cost != 0
	return check.Charge == "after" || (c.atMostOnce && spends)
}

// MarshalJSON keeps a Limit of 0, which refuses everything, unless the check names a policy. A Key that is too long or not
// UTF-8 is replaced by its hash, because keys often come from requests.
func (l LimitCheck) MarshalJSON() ([]byte, error) {
	type fields LimitCheck
	if len(l.Key) > maxCheckKeyBytes || !utf8.ValidString(l.Key) {
		l.Key = fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(l.Key)))
	}
	if l.Policy != "" {
		return json.Marshal(fields(l))
	}
	return json.Marshal(struct {
		fields
		Limit int64 `json:"limit"`
	}{fields(l), l.Limit})
}
