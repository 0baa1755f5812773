package edge

import (
	"cmp"
	"slices"
	"time"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/traffic/callers"
	"sluice/limiter/quota"
	"sluice/limiter/quota/balance"
)

// This file decides whether a caller's end was agreed: a key's own expiry, or a quota or balance that the customer has spent. If the
// state cannot be read, the end counts as a refusal.

// balanceWindow is how long a higher price or a withdrawal counts as the cause of an empty balance. For a quota, that is its window.
const balanceWindow = 24 * time.Hour

// presentTerms returns the terms of the call's valid credential.
func (c *Call) presentTerms() callers.Terms {
	terms := callers.Terms{At: c.Now.UnixMilli(), Expires: cmp.Or(c.Principal.ExpiresAt, credential.Never)}
	var quotas [callers.MaxQuotas]policy.QuotaLimit
	c.decision.ListQuotas(quotas[:], c.Settings, &c.Credential.Payer, terms.At)
	for i, q := range quotas {
		terms.Quotas[i] = callers.Term{ID: q.ID, Window: q.Window, Value: q.Limit}
	}
	if kind, price := c.decision.ListPrice(); kind != 0 {
		terms.Prices[0] = callers.Price{Term: callers.Term{ID: kind, Value: -price}, At: terms.At}
	}
	return terms
}

// expiredAsAgreed reports whether the call's key has reached its own expiry, and nobody has brought that forward.
func (c *Call) expiredAsAgreed(admitted callers.Terms) bool {
	if c.Now.UnixMilli() < admitted.Expires {
		return false
	}
	// A parent's expiry may have changed before the table knew the key. A key inherits terms only from a parent of the same customer.
	key, err := c.edge.cfg.State.Key(c.checkResults.failedKeyID())
	if err != nil || key == nil {
		return false
	}
	return key.Makers == nil || key.Makers.ExpiresAt != key.ExpiresAt || key.Inherits != 0
}

// spentAsAgreed reports whether the customer has spent a quota or a balance, and no change has made it run out sooner.
func (c *Call) spentAsAgreed(admitted callers.Terms, limit policy.Exhausted) bool {
	if admitted.Worsened(c.presentTerms(), limit.Quota, cmp.Or(limit.Window, balanceWindow)) {
		return false
	}
	return limit.Balance.IsZero() || c.edge.balanceRanOut(limit.Balance, admitted.At)
}

// balanceRanOut reports whether a balance has had credits, and the last ones were not taken back.
func (e *Edge) balanceRanOut(id quota.ID, lastAdmission int64) bool {
	r, err := quota.Read[quota.Record](e.cfg.State, quota.RecordKey(id))
	if err != nil || r.Balance == nil || r.Balance.Account.Granted == 0 {
		return false
	}
	// A revoked grant gets its entry only after all nodes have returned their allowances.
	if slices.ContainsFunc(r.Balance.Account.Grants, func(g balance.Grant) bool { return g.Revoked }) {
		return false
	}
	// Each grant that a withdrawal has emptied gets a later entry.
	entries, err := r.Balance.Entries(e.cfg.State, 0, balance.MaxGrants+1)
	for _, entry := range entries {
		if entry.Kind != quota.EntryUsedUp {
			return entry.Kind != quota.EntryWithdrawn || lastAdmission-entry.At > balanceWindow.Milliseconds()
		}
	}
	return err == nil
}
