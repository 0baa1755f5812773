package rules

import "sluice/raftfsm/state"

// capLimit puts a key's own limit under the ceiling of its plan, from level 3 on.
func capLimit(b *Batch, key *state.APIKey) {
	key.RateCapped = key.RateLimit > 0 && b.level() >= 3
}

// changeLimit is a customer's change of a key's own limit. An uncapped limit stays uncapped if it is repeated or lowered:
// forms send all fields again when one changes.
func changeLimit(b *Batch, key *state.APIKey, limit, window int64) {
	within := limit <= key.RateLimit && window == key.RateWindow
	key.RateLimit, key.RateWindow = limit, window
	if !within {
		capLimit(b, key)
	}
}

func setKeyLimit(b *Batch, c state.SetKeyLimit) state.Result {
	if c.RateLimit < 0 || c.RateWindow < 0 || (c.RateLimit == 0) != (c.RateWindow == 0) {
		return refuse(state.CodeInvalid)
	}
	key := liveKey(b, c.KeyID)
	if key == nil || endedWithMaker(b, key) {
		return refuse(state.CodeNotFound)
	}
	key.RateLimit, key.RateWindow, key.RateCapped = c.RateLimit, c.RateWindow, false
	saveKey(b, key)
	b.effects |= ChangedAccess
	audit(b, c.Audit)
	return state.Result{}
}
