package ratelimit

import (
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"time"

	"sluice/authapi/policy"
	"sluice/limiter"
)

// Sluice's own clients gather concurrent checks into batches, and say so in a header; see [edge.Call.Gathered]. The checks belong to
// different callers, so none may fail or delay another. The response is compact, because JSON would be a fifth of a client's work.
// Its first line lists the kinds of results:
//
//	[{"allowed":true,"limit":5,"balance":false,"code":null,"detail":""}]
//
// Five figures follow for each check: the position of its kind, remaining, remaining_requests, reset_at in Unix seconds, and retry_after_ms.
// Each is a little-endian float64, which JavaScript reads without a BigInt. A negative position means that the check has spent nothing, and
// must be sent again.
const (
	sendToWait = -1 // in a batch that may wait
	sendAlone  = -2 // to learn what is wrong with it
)

const figuresPerCheck = 5

// kind is what many results have in common.
type kind struct {
	allowed, balance bool
	limit            int64
	code, detail     string
}

func (s *checkSlot) kind() kind {
	k := kind{allowed: s.verdict.Outcome == limiter.Admitted, balance: s.rule.Algorithm == limiter.Balance, limit: s.rule.Limit, detail: s.detail()}
	if !k.allowed {
		k.code = policy.RefusalCode(&s.verdict)
	}
	return k
}

// appendGathered appends the response to a gathered batch.
func (r *checkBuffers) appendGathered(b []byte, slots []checkSlot, now time.Time) []byte {
	kinds, all := r.kinds[:0], r.figures[:0]
	for i := range slots {
		s := &slots[i]
		figures := [figuresPerCheck]int64{s.again}
		if s.again == 0 {
			k := s.kind()
			at := slices.Index(kinds, k)
			if at < 0 {
				at, kinds = len(kinds), append(kinds, k)
			}
			remaining, reset, retry := s.shown(now.Unix())
			figures = [...]int64{int64(at), remaining, s.remainingRequests(), reset, policy.RetryMillis(&s.verdict, retry, now.UnixMilli())}
		}
		for _, n := range figures {
			all = binary.LittleEndian.AppendUint64(all, math.Float64bits(float64(n)))
		}
	}
	b = append(b, '[')
	for i, k := range kinds {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(k.append(append(b, '{')), '}')
	}
	return append(append(b, "]\n"...), all...)
}

// append appends the fields of k to an object. Its texts need no escaping.
func (k *kind) append(b []byte) []byte {
	b = strconv.AppendBool(append(b, `"allowed":`...), k.allowed)
	b = strconv.AppendInt(append(b, `,"limit":`...), k.limit, 10)
	b = strconv.AppendBool(append(b, `,"balance":`...), k.balance)
	if k.allowed {
		b = append(b, `,"code":null`...)
	} else {
		b = append(append(append(b, `,"code":"`...), k.code...), '"')
	}
	return append(append(append(b, `,"detail":"`...), k.detail...), '"')
}
