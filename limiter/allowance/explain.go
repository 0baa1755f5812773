package allowance

import (
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// Explain returns the node's view of a quota, and changes nothing. A negative limit stands for the last one that the node knows.
// ok is false if the node is closed, knows no limit, or cannot read the state.
func (n *Node) Explain(t rule.Instant, id quota.ID, bucket rule.BucketID, limit int64) (v quota.View, ok bool) {
	v = quota.View{Quota: id, Limit: limit, At: t.Millis, Node: n.Node, File: n.File.ID}
	sh := n.shardOf(id)
	sh.mu.Lock()
	closed, e := sh.closed, sh.byID[id]
	if e != nil && !closed {
		n.explainEntry(t, e, &v)
	}
	sh.mu.Unlock()
	book, err := lookUp[quota.Book](n, quota.BookKey())
	if err != nil || closed {
		return v, false
	}
	r, err := lookUp[quota.Record](n, quota.RecordKey(id))
	if err != nil {
		return v, false
	}
	if v.Limit < 0 && r.Since != 0 {
		v.Limit = r.Limit
	}
	knowsLimit := v.Limit >= 0
	mayLackReports := book.Upgrading() || r.Outdated(book)     // of what the ledgers have counted
	if knowsLimit && mayLackReports && !quota.Windowless(id) { // the ledgers count neither balances nor slots
		r.Preview(n.Read, *book, &quota.Item{Quota: id, Bucket: bucket, Limit: v.Limit})
	}
	v.Book = *book
	v.Record = *r
	return v, knowsLimit
}

// explainEntry adds to v what only this node knows of the quota.
func (n *Node) explainEntry(t rule.Instant, e *entry, v *quota.View) {
	// The file record has the totals even before a new process has applied its first Sync.
	v.Allowance = e.fileRecord.words[wordAllowance]
	v.Spent = e.fileRecord.get(wordSpent)
	if n.window(e).Tail > 0 {
		v.SpentAt = e.spentMillis
	}
	v.Refunded = e.fileRecord.get(wordRefunded)
	v.RefundPart = e.fileRecord.get(wordRefundPart)
	v.Carry = e.carry + n.unbooked(e, e.parts().At(t.Millis), n.leaderless())
	v.Renewal = e.storedRenewal()
	v.Held = e.held
	if !quota.Windowless(e.id) {
		v.Held, _ = e.advancesIn(n.presentPart(e, t.Millis))
	}
	certain := min(e.certain, v.Held)
	v.Held -= certain
	v.Carry += certain
	for _, r := range e.refunds {
		v.Refunds = append(v.Refunds, r.units())
	}
	if v.Limit < 0 {
		v.Limit = e.limit
	}
}

// Find returns the quota that a request has named with this bucket, or zero. It looks at every quota in the node's memory.
func (n *Node) Find(bucket rule.BucketID) (id quota.ID) {
	if bucket == (rule.BucketID{}) {
		return id // it would match every entry that no request has used
	}
	for i := 0; i < len(n.shards) && id.IsZero(); i++ {
		sh := &n.shards[i]
		sh.mu.Lock()
		at := slices.IndexFunc(sh.all, func(e *entry) bool { return e.bucket == bucket })
		if at >= 0 {
			id = sh.all[at].id
		}
		sh.mu.Unlock()
	}
	return id
}
