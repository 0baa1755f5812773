package rules

import (
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// decideFields sets those fields of a new key that the rules decide. From level 3 on, the key's own limit is under the ceiling of its
// plan.
func decideFields(b *batch.Batch, key *state.APIKey) {
	key.RateCapped = key.RateLimit > 0 && b.Level() >= cappedLimitsLevel
	key.Inherits, key.RestoredFrom, key.DescendantRotatedAt = 0, "", 0
	key.RotatesItself = b.Level() >= state.KeyFamilyLevel && slices.Contains(key.Scopes, state.ScopeRotateSelf)
	key.ChangedAt, key.GotSecrets, key.RevocableFrom, key.RotatedBy = 0, false, 0, ""
	key.InterruptedAt, key.SuspensionID = 0, ""
	if b.Level() >= state.RecoveryLevel {
		if maker := batch.Load[state.User](b, record.User.Key(key.CreatedBy)); maker != nil {
			key.RevocableFrom = maker.KeysRevokedAt + 1
		}
	}
}

func setKeyLimit(b *batch.Batch, c state.SetKeyLimit) state.Result {
	if c.RateLimit < 0 || c.RateWindow < 0 || (c.RateLimit == 0) != (c.RateWindow == 0) {
		return batch.Refuse(state.CodeInvalid)
	}
	key := liveKey(b, c.KeyID)
	if key == nil || endedWithMaker(b, key) {
		return batch.Refuse(state.CodeNotFound)
	}
	grantLimit(key, c.RateLimit, c.RateWindow)
	saveKey(b, key)
	b.Touch(state.OnRecord(key.ID))
	batch.Audit(b, c.Audit)
	return state.Result{}
}

// grantLimit gives a key an operator's limit, which neither its plan nor its maker caps.
func grantLimit(key *state.APIKey, limit, window int64) {
	key.RateLimit, key.RateWindow, key.RateCapped = limit, window, false
	key.Inherits &^= state.InheritsLimit
	if limit > 0 {
		key.Inherits &^= state.SharesLimit
	}
}
