package rules

import (
	"fmt"
	"strconv"

	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules/notice"
	"sluice/raftfsm/rules/storage"
	"sluice/raftfsm/rules/usage"
	"sluice/raftfsm/state"
)

// How many balances, entries and holds a tenant may have together. Anybody can register, so only sellers
// and operators get much room.
const (
	smallRoom = 200_000
	largeRoom = 200_000_000
)

// balanceRoom returns how many of them one organization may have.
func balanceRoom(b *batch.Batch, org *state.Organization, byOperator bool) int64 {
	if org.Seller || byOperator {
		return largeRoom
	}
	return smallRoom - storage.OtherLedger(b, org)
}

// changeBalance applies the command of that name.
func changeBalance(b *batch.Batch, c state.ChangeBalance) (result state.Result) {
	change, err := quota.Decode[quota.BalanceChange](c.Change)
	if err != nil || !batch.ValidID(change.Name.Organization) {
		return batch.Refuse(state.CodeInvalid)
	}
	org := liveOrg(b, change.Name.Organization)
	switch {
	case org == nil:
		return batch.Refuse(state.CodeNotFound)
	case !mayChangeBalance(b, c.Actor, org, change.Name):
		return batch.Refuse(state.CodeForbidden)
	case change.Create && change.Name.By == quota.ByKey && !hasKey(b, org.ID, change.Name.Subject):
		return batch.Refuse(state.CodeNotFound)
	}
	withQuotas(b, func(rules *quota.Rules) {
		outcome := rules.ChangeBalance(change, balanceRoom(b, org, c.Actor.Operator))
		if result = resultOf(outcome); outcome == quota.Done {
			batch.Audit(b, c.Audit)
		}
	})
	return result
}

// mayChangeBalance reports whether the actor may change a balance. An operator may change any, a seller those of its keys and owners, and
// any organization those of its check keys. No key may change its own.
func mayChangeBalance(b *batch.Batch, actor state.Actor, org *state.Organization, name quota.BalanceName) bool {
	sells := org.Seller && (name.By == quota.ByOwner || name.By == quota.ByKey && name.Subject != actor.KeyID)
	return actor.Operator || (sells || name.By == quota.ByCheck) && managesOwners(b, actor, org.ID)
}

func hasKey(b *batch.Batch, org, id string) bool {
	key := batch.Load[state.APIKey](b, record.APIKey.Key(id))
	return key != nil && key.OrganizationID == org && key.RevokedAt == 0
}

func resultOf(outcome quota.Outcome) state.Result {
	if outcome.Refused() {
		return batch.Refuse(string(outcome))
	}
	return state.Result{Outcome: string(outcome)}
}

// changeHold applies the command of that name.
func changeHold(b *batch.Batch, c state.ChangeHold) (result state.Result) {
	change, err := quota.Decode[quota.HoldChange](c.Change)
	if err != nil || !batch.ValidID(change.Organization) || !state.ValidUsage(c.Usage) {
		return batch.Refuse(state.CodeInvalid)
	}
	org := liveOrg(b, change.Organization)
	if org == nil {
		return batch.Refuse(state.CodeNotFound)
	}
	if result, taken := batch.Replayed(b, c.Claim); taken {
		return result
	}
	if c.Claim != nil && b.Level() >= state.Level16 && !storage.MayClaim(b, c.Claim.OrganizationID) {
		return batch.Refuse(state.CodeTooManyKeys) // without its claim, a retry would open a second hold
	}
	withQuotas(b, func(rules *quota.Rules) {
		outcome, expiresAt := rules.ChangeHold(change, balanceRoom(b, org, false))
		result = resultOf(outcome)
		result.ExpiresAt = expiresAt
	})
	done := result.Refused == "" && result.Outcome == string(quota.Done)
	if done && len(c.Usage) > 0 {
		usage.AddRows(b, c.Usage, c.MaxRows)
	}
	if done && c.Claim != nil {
		storeClaim(b, *c.Claim)
	}
	return result
}

// openHoldOf returns the organization of a hold, or "" if no such hold is open.
func openHoldOf(b *batch.Batch, id quota.HoldID) string {
	h, err := quota.Decode[quota.Hold](quotaStore{b}.Get(quota.HoldKey(id)))
	if err != nil {
		b.Fail(fmt.Errorf("decode state: hold: %w", err))
	}
	if err != nil || h.End != quota.Done {
		return ""
	}
	return h.Organization
}

// releaseHold ends a hold without a cost, if it is open.
func releaseHold(b *batch.Batch, id quota.HoldID) {
	if org := openHoldOf(b, id); org != "" {
		withQuotas(b, func(rules *quota.Rules) { rules.ChangeHold(&quota.HoldChange{ID: id, Organization: org}, 0) })
	}
}

// sweepBalances applies the command of that name.
func sweepBalances(b *batch.Batch, c state.SweepBalances) state.Result {
	sweep, err := quota.Decode[quota.Sweep](c.Sweep)
	if err == nil {
		withQuotas(b, func(rules *quota.Rules) { err = rules.Sweep(sweep) })
	}
	if err != nil {
		return batch.Refuse(state.CodeInvalid)
	}
	return state.Result{}
}

// balanceEvents returns an audit event for each balance that has become low, and for each loss.
func balanceEvents(b *batch.Batch, rules *quota.Rules) (events []state.AuditEvent) {
	add := func(event string, name quota.BalanceName, detail ...state.Pair) {
		id := name.ID()
		detail = append([]state.Pair{{Name: "policy", Value: name.Policy}}, detail...)
		if field := name.SubjectField(); field != "" {
			detail = append(detail, state.Pair{Name: field, Value: name.Subject})
		}
		events = append(events, state.AuditEvent{
			ID: notice.EventID(b, len(events), id[:]), OrganizationID: name.Organization, Event: event, ActorType: "system",
			SubjectType: "balance", SubjectID: quota.FormatBalanceID(id), Result: "success", At: b.At.Time, Detail: detail,
		})
	}
	for _, low := range rules.Lows() {
		add("balance.low", low.Name,
			state.Pair{Name: "low_at", Value: strconv.FormatInt(low.LowAt, 10)},
			state.Pair{Name: "remaining", Value: strconv.FormatInt(low.Remaining, 10)})
	}
	for _, loss := range rules.Losses() {
		add("balance.in_doubt", loss.Name,
			state.Pair{Name: "amount", Value: strconv.FormatInt(loss.Units, 10)},
			state.Pair{Name: "node", Value: loss.Node})
	}
	return events
}
