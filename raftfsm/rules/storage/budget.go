package storage

import (
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// A budget is a token bucket of bytes. It bounds what is stored outside or beyond the tenant's room.
const (
	budgetPart = 16 // a budget holds 1/budgetPart of a tenant's room

	// How long an empty budget takes to fill.
	dayMillis      = 24 * 60 * 60 * 1000
	ownerMillis    = 30 * dayMillis
	reserveMillis  = 30 * dayMillis
	refusalsMillis = 7 * dayMillis

	refusalBytes = 512 // about what the event of a refusal takes
	claimsPart   = 2   // the budget for claims holds 1/claimsPart of a tenant's room, and fills in a day
)

// whenFull returns the time at which a budget is full again.
func whenFull(b *batch.Batch, budget []byte, fillMillis int64) int64 {
	fullAt := *batch.LoadOrZero[int64](b, budget)
	if fullAt < b.At.Time || fullAt > b.At.Time+fillMillis+dayMillis { // such a late time is from a clock that was ahead
		return b.At.Time
	}
	return fullAt
}

// spend takes bytes from a budget, and reports whether the budget had them.
func spend(b *batch.Batch, budget []byte, bytes, fillMillis int64) bool {
	fullAt := whenFull(b, budget, fillMillis) + bytes*fillMillis*budgetPart/maxBytes(b)
	if fullAt > b.At.Time+fillMillis {
		return false
	}
	b.Store(budget, fullAt)
	return true
}

// spendOwnerBudget is spend for the owner of a key, if the key has one. Anybody can become a seller's customer, so a customer must
// not have the seller's room.
func spendOwnerBudget(b *batch.Batch, keyID string, bytes int64) bool {
	key := batch.LoadOrZero[state.APIKey](b, record.APIKey.Key(keyID))
	return key.Owner == "" || spend(b, record.OwnerBudgetKey(key.OrganizationID, key.Owner), bytes, ownerMillis)
}

// boundedTenant returns the tenant of an organization, or "" for a seller or an unknown id.
func boundedTenant(b *batch.Batch, organization string) string {
	if !batch.ValidID(organization) {
		return ""
	}
	if org := batch.Load[state.Organization](b, record.Org.Key(organization)); org != nil && !org.Seller {
		return org.Tenant()
	}
	return ""
}

// MayClaim reports whether anything is left of the budget for an organization's claims.
func MayClaim(b *batch.Batch, organization string) bool {
	tenant := boundedTenant(b, organization)
	return tenant == "" || whenFull(b, record.ClaimBudgetKey(tenant), dayMillis) < b.At.Time+dayMillis
}

// SpendOnClaim takes bytes from that budget, or gives them back if they are negative. The size of an answer is known only after
// the request's effect, so the budget may go into debt.
func SpendOnClaim(b *batch.Batch, organization string, bytes int64) {
	if tenant := boundedTenant(b, organization); tenant != "" {
		budget := record.ClaimBudgetKey(tenant)
		fullAt := whenFull(b, budget, dayMillis) + bytes*dayMillis*claimsPart/maxBytes(b)
		b.Store(budget, min(fullAt, b.At.Time+dayMillis*3/2)) // whenFull would take a much later time for a wrong clock
	}
}

// WithinBudget returns the events without the refusals that exceed their tenant's budget. Each kind of event has its own budget,
// so that a flood of one kind hides no other.
func WithinBudget(b *batch.Batch, events []state.AuditEvent) []state.AuditEvent {
	if b.Level() < state.TenantLevel {
		return events
	}
	return slices.DeleteFunc(slices.Clone(events), func(e state.AuditEvent) bool {
		if e.Result == "success" || !batch.ValidID(e.OrganizationID) || !batch.ValidID(e.Event) {
			return false
		}
		org := batch.Load[state.Organization](b, record.Org.Key(e.OrganizationID))
		return org != nil && !org.Seller && !spend(b, record.EventBudgetKey(org.Tenant(), e.Event), refusalBytes, refusalsMillis)
	})
}
