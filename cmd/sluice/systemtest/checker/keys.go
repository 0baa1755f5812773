package checker

import (
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// Action is what a call does with an API key.
type Action string

// The actions, each with the statuses that tell its outcome. After any other status, a change may still happen at any later time.
const (
	Rotate Action = "rotate" // 200; 404 if the key is revoked
	Revoke Action = "revoke" // 204; 404 if the key was revoked before
	Use    Action = "use"    // 200, or 401 if the secret is not valid
)

// KeyCall is a call about a key whose creation was acknowledged. A change must be added to the history when it is sent.
type KeyCall struct {
	Span
	Node   string
	Key    string
	Action Action
	// Secret numbers the secret that is used, or that the rotation makes. The key is created with secret 0. A client can only use
	// a secret after the answer that contains it.
	Secret int
	Status int
}

func (c *KeyCall) String() string {
	what := string(c.Action)
	if c.Action != Revoke {
		what += fmt.Sprint(" secret ", c.Secret)
	}
	return fmt.Sprintf("%s to %s at %s: %s: %d", clock(c.Call), clock(c.Return), c.Node, what, c.Status)
}

// decided reports whether the status tells the outcome.
func (c *KeyCall) decided() bool {
	if c.Action == Use {
		return c.Status == http.StatusOK || c.Status == http.StatusUnauthorized
	}
	return c.Status == http.StatusOK || c.Status == http.StatusNoContent || c.Status == http.StatusNotFound
}

// revoked is the state of a key without a valid secret. Any other state is the number of the valid secret.
const revoked = -1

// keyModel is one key on a single machine.
var keyModel = porcupine.Model{
	Init: func() any { return 0 },
	Step: func(state, input, _ any) (bool, any) {
		valid, c := state.(int), input.(*KeyCall)
		switch {
		case c.Action == Use:
			return (c.Secret == valid) == (c.Status == http.StatusOK), valid
		case valid == revoked:
			return !c.decided() || c.Status == http.StatusNotFound, valid
		case c.Action == Revoke:
			return c.Status != http.StatusNotFound, revoked
		}
		return c.Status != http.StatusNotFound, c.Secret
	},
}

// relevant returns the calls that decide whether a key's history is linearizable, by key. Porcupine's time grows exponentially with
// the number of overlapping calls, and staleness makes many uses overlap. But each secret is valid for a single period. So if the
// use that returned first and the use that needs the newest state fit, all other uses of the secret with that status fit too.
func (h *History) relevant() map[string][]*KeyCall {
	type group struct {
		key            string
		secret, status int
	}
	byKey, ends := map[string][]*KeyCall{}, map[group][2]*KeyCall{}
	for i := range h.KeyCalls {
		switch c := &h.KeyCalls[i]; {
		case c.Action != Use && c.Status != Unsent:
			byKey[c.Key] = append(byKey[c.Key], c)
		case c.decided():
			g := group{c.Key, c.Secret, c.Status}
			e := ends[g]
			if e[0] == nil || c.Return.Before(e[0].Return) {
				e[0] = c
			}
			if e[1] == nil || h.knownSince(c).After(h.knownSince(e[1])) {
				e[1] = c
			}
			ends[g] = e
		}
	}
	for g, e := range ends {
		byKey[g.key] = append(byKey[g.key], slices.Compact(e[:])...)
	}
	return byKey
}

// checkKeys accepts a successful use of a secret that was valid at knownSince or later. Nothing else may be stale: a new
// secret works at once.
func (h *History) checkKeys() (found []Violation) {
	byKey := h.relevant()
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		calls := byKey[key]
		operations := make([]porcupine.Operation, len(calls))
		for i, c := range calls {
			operations[i] = porcupine.Operation{Input: c, Call: h.knownSince(c).UnixMicro(), Return: c.Return.UnixMicro()}
			if !c.decided() {
				operations[i].Return = math.MaxInt64
			}
		}
		if result := porcupine.CheckOperationsTimeout(keyModel, operations, time.Minute); result != porcupine.Ok {
			slices.SortFunc(calls, func(a, b *KeyCall) int { return a.Call.Compare(b.Call) })
			var lines strings.Builder
			for _, c := range calls {
				fmt.Fprintf(&lines, "\n\t%v", c)
			}
			found = append(found, violation(NotLinearizable, "Porcupine says %q of %s, with a staleness of %v:%s", result, key, h.Staleness, &lines))
		}
	}
	return found
}

// unprovenKeys requires a rotation and a revocation that each ended a secret which had worked.
func (h *History) unprovenKeys() (missing []string) {
	seen := map[Action]bool{}
	for _, calls := range h.relevant() {
		has := func(action Action, secret, status int) bool {
			return slices.ContainsFunc(calls, func(c *KeyCall) bool { return c.Action == action && c.Secret == secret && c.Status == status })
		}
		for _, c := range calls {
			switch {
			case c.Action != Use || c.Status != http.StatusUnauthorized || !has(Use, c.Secret, http.StatusOK):
			case has(Rotate, c.Secret+1, http.StatusOK):
				seen[Rotate] = true
			case has(Revoke, 0, http.StatusNoContent):
				seen[Revoke] = true
			}
		}
	}
	for _, action := range []Action{Rotate, Revoke} {
		if !seen[action] {
			missing = append(missing, fmt.Sprintf("no client has seen a secret stop working after a call to %s its key", action))
		}
	}
	return missing
}
