package allowance

import (
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// Explain returns the node's view of a quota, and changes nothing. A negative limit stands for the last one that the node knows.
// ok is false if the node knows no limit, or cannot read the state.
func (n *Node) Explain(t rule.Instant, id quota.ID, bucket rule.BucketID, limit int64) (v quota.View, ok bool) {
	v = quota.View{Quota: id, Limit: limit, At: t.Millis, Node: n.Node, File: n.File.ID}
	sh := n.shardOf(id)
	sh.mu.Lock()
	closed := sh.closed
	if e := sh.byID[id]; e != nil && !closed { // the file record has the totals even before a new process has applied its first Sync
		v.Allowance, v.Spent, v.Refunded = e.fileRecord.words[wordAllowance], e.fileRecord.get(wordSpent), e.fileRecord.get(wordRefunded)
		v.RefundPart, v.Carry, v.Held = e.fileRecord.get(wordRefundPart), e.carry, e.held
		v.Carry += n.unbooked(e, e.parts().At(t.Millis), n.leaderless())
		for _, r := range e.refunds {
			v.Refunds = append(v.Refunds, r.units())
		}
		if limit < 0 {
			v.Limit = e.limit
		}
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
	if v.Limit >= 0 && !quota.Windowless(id) && (book.Upgrading() || r.Outdated(book)) {
		r.Preview(n.Read, *book, &quota.Item{Quota: id, Bucket: bucket, Limit: v.Limit})
	}
	v.Book, v.Record = *book, *r
	return v, v.Limit >= 0
}

// Find returns the quota that a request has named with this bucket, or zero. It looks at every quota in the node's memory.
func (n *Node) Find(bucket rule.BucketID) (id quota.ID) {
	for i := 0; i < len(n.shards) && id.IsZero() && bucket != (rule.BucketID{}); i++ {
		sh := &n.shards[i]
		sh.mu.Lock()
		if at := slices.IndexFunc(sh.all, func(e *entry) bool { return e.bucket == bucket }); at >= 0 {
			id = sh.all[at].id
		}
		sh.mu.Unlock()
	}
	return id
}
