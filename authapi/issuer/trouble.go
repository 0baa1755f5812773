package issuer

import (
	"errors"
	"sync/atomic"

	"sluice/authapi/traffic/warning"
	"sluice/authapi/web"
)

// This file keeps the warning about an issuer's keys on for as long as they cannot be fetched. No token has a part in it.

var errNoKeys = errors.New("it publishes no usable signature key")

// troubleAfter returns what the operators must know after a fetch that has ended with err, or nil.
func (ks *keySet) troubleAfter(err error) error {
	switch hasKeys := len(*ks.keys.Load()) > 0; {
	case !hasKeys && ks.optional.Load():
		return nil
	case !hasKeys && err == nil:
		return errNoKeys
	}
	return err
}

// trouble is the warning about one key set. Only the goroutine that fetches may call set.
type trouble struct {
	warnings *warning.Recorder
	on       atomic.Bool
	subject  string // "" unless on
	release  func()
}

// set makes the warning name err, or ends it if err is nil. keys is how many the node holds.
func (t *trouble) set(issuer string, err error, keys int) {
	subject := ""
	if err != nil {
		subject = issuer + " (" + web.Printable(err.Error()) + ")"
	}
	if subject == t.subject {
		return
	}
	if t.subject != "" {
		defer t.release() // after the new reason is there, so that no reader finds the warning off
	}
	t.subject = subject
	t.on.Store(err != nil)
	if err != nil {
		consequence := "this node accepts the JWTs of the keys that it holds"
		if keys == 0 {
			consequence = "this node has no keys, and refuses all of the issuer's JWTs"
		}
		t.release = t.warnings.Hold(warning.IssuerFailing, subject, func() []any { return []any{"issuer", issuer, "error", err, "consequence", consequence} })
	}
}
