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
	// With AtMostOnce, a batch is never retried, but a dry run is.
	if check.IdempotencyKey != "" || check.Hold != 0 || (c.atMostOnce && check.DryRun) {
		return c.verifyAlone(ctx, check)
	}
	return c.verifications.do(ctx, &check, encodedSize(check.Credential, check.IP, check.Method, check.Route, check.Scope, check.Tag))
}

func (c *Client) verifyAlone(ctx context.Context, check KeyCheck) (KeyVerdict, error) {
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
	check.Key = fitKey(check.Key)
	refusesAll := check.Limit == 0 && check.Policy == "" // only MarshalJSON sends that limit
	if check.IdempotencyKey != "" || check.Charge == "after" || refusesAll || c.checksOnce(check) != c.atMostOnce {
		return c.checkAlone(ctx, gatheredCheck(check))
	}
	size := encodedSize(check.Key, check.Policy, check.Owner, check.Algorithm, check.Charge, check.Window, check.TimeZone)
	return c.checks.do(ctx, (*gatheredCheck)(&check), size)
}

// Refund gives a check's cost back to its rate, but never more than the rate has spent. It needs the scope limits:reset.
// If its outcome is unknown, it fails with [ErrNotRepeated].
func (c *Client) Refund(ctx context.Context, check LimitCheck) (LimitReturn, error) {
	return call[LimitReturn](ctx, c, request{method: http.MethodPost, path: "/limits/refund", body: check, atMostOnce: true})
}

// Reset is [Client.Refund] for all that the check's rate has spent.
func (c *Client) Reset(ctx context.Context, check LimitCheck) (LimitReturn, error) {
	return call[LimitReturn](ctx, c, request{method: http.MethodPost, path: "/limits/reset", body: check, atMostOnce: true})
}

func (c *Client) checkAlone(ctx context.Context, gathered gatheredCheck) (LimitAnswer, error) {
	check := LimitCheck(gathered)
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

func fitKey(key string) string {
	if len(key) > maxCheckKeyBytes || !utf8.ValidString(key) {
		return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(key)))
	}
	return key
}

// MarshalJSON keeps a Limit of 0, which refuses everything, unless the check names a policy. A Key that is too long or not
// UTF-8 is replaced by its hash, because keys often come from requests.
func (l LimitCheck) MarshalJSON() ([]byte, error) {
	type fields LimitCheck
	l.Key = fitKey(l.Key)
	if l.Policy != "" {
		return json.Marshal(fields(l))
	}
	return json.Marshal(struct {
		fields
		Limit int64 `json:"limit"`
	}{fields(l), l.Limit})
}
