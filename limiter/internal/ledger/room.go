package ledger

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// roomRetrySeconds is the longest wait that a refusal for lack of room names. The true wait is unknown.
const roomRetrySeconds = 60

// reportNoRoom fills in the verdict of a charge whose tenant has filled its room, and returns the reason.
func reportNoRoom(c *rule.Charge, verdict *rule.Verdict, t rule.Instant) rule.Reason {
	verdict.Reason = rule.ReasonRoom
	verdict.RetryAfter = min(c.Rule.Length(), roomRetrySeconds)
	rule.SetReset(verdict, t.Millis+1000*verdict.RetryAfter)
	return rule.ReasonRoom
}

// blameRoom returns the reason to report for a charge. The parameter why is the algorithm's reason. Peers lend nothing for a new
// bucket of a tenant that has nearly filled its room, so if such a tenant gets no loan, the cause is its lack of room.
func (l *Ledger) blameRoom(c *rule.Charge, why rule.Reason) rule.Reason {
	if why == rule.ReasonWait && c.Tenant != 0 && !l.Room.Admits(c.Tenant, true) {
		return rule.ReasonRoom
	}
	return why
}

// Free drops the tenant's buckets and their records, and returns the number of buckets. The node forgets what they have spent. A
// bucket stays if a request waits for it.
func (l *Ledger) Free(tenant rule.Tenant) (freed int) {
	if tenant == 0 {
		return 0 // 0 is not a customer: it stands for all buckets without a tenant
	}
	for i := range l.Shards {
		freed += l.freeShard(i, tenant)
	}
	return freed
}

func (l *Ledger) freeShard(i int, tenant rule.Tenant) (freed int) {
	sh := &l.Shards[i]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	if sh.Closed {
		return 0
	}
	if l.freed[i] == nil {
		l.freed[i] = map[rule.Tenant]bool{}
	}
	l.freed[i][tenant] = true
	before := sh.Live
	for _, b := range sh.Slab {
		if b != nil && b.Live && b.Tenant == tenant && b.Ask.Waiters == nil {
			l.Records.EraseAll(b)
			sh.Drop(b)
		}
	}
	for at := sh.Arena.Next(0); at != 0; at = sh.Arena.Next(at + 1) {
		b := sh.Open(at)
		if b.Tenant == tenant {
			l.Records.EraseAll(b)
			sh.Arena.Free(at)
			sh.Index.Change(table.IndexHash(&b.ID), at, table.Tombstone)
			sh.Forget(b)
		}
	}
	if f := l.Tokens.Evidence.TokenFile; f != nil {
		f.Free(i, tenant)
	}
	return before - sh.Live
}
