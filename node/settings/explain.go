package settings

import (
	"context"
	"encoding/json"
	"fmt"

	"sluice/authapi/operator/explain"
	"sluice/limiter"
	"sluice/limiter/allowance"
	"sluice/limiter/quota"
	"sluice/node/cluster/peer"
	"sluice/raftfsm/state"
)

const (
	// MaxExplained bounds the buckets of one call.
	MaxExplained = explain.MaxBuckets
	// maxExplainedPeers bounds what is told of each list of a bucket: cells, peers.
	maxExplainedPeers  = 256
	maxExplainRequest  = 16 << 10
	maxExplainedAnswer = 4 << 20
)

// ExplainRequest asks for the state of buckets on a node. Keys are on the wire between versions: never reuse a number.
type ExplainRequest struct {
	Buckets []ExplainedBucket `cbor:"1,keyasint"`
	// RequestID asks for refused requests with this id; "" for none.
	RequestID string `cbor:"71,keyasint,omitempty"`
}

// ExplainedBucket is one bucket of an ExplainRequest, with its rule.
type ExplainedBucket struct {
	Bucket []byte `cbor:"1,keyasint"` // 16 bytes
	// Limit, Window, Algorithm and Burst are the rule; a window of 0 stands for the one that the node counts by.
	Limit     int64 `cbor:"2,keyasint"`
	Window    int64 `cbor:"3,keyasint"`
	Algorithm uint8 `cbor:"4,keyasint"`
	Burst     int64 `cbor:"5,keyasint,omitempty"`
	// Quota is set if the limit is a quota. If that is not known, FindQuota makes the node look for the bucket among its quotas.
	Quota     limiter.QuotaID `cbor:"6,keyasint,omitzero"`
	FindQuota bool            `cbor:"7,keyasint,omitempty"`
}

// ExplainReply has one element for each bucket, nil if the node cannot tell.
type ExplainReply struct {
	Buckets []*limiter.Explanation `cbor:"1,keyasint"`
	// LastRefused holds the id of each bucket's last refused request, or "" if unknown.
	LastRefused []string `cbor:"71,keyasint,omitempty"`
	// Refused are the refused requests that were asked for, each as JSON.
	Refused [][]byte `cbor:"72,keyasint,omitempty"`
	// Quotas holds the node's view of each bucket that the log keeps as a quota, and otherwise nil. Of such a bucket's element of
	// Buckets, only the rule, the window and the last refusal mean anything.
	Quotas []*quota.View `cbor:"73,keyasint,omitempty"`
	// Advances holds what the node's running requests have taken from each rate.
	Advances []int64 `cbor:"120,keyasint,omitempty"`
}

// Advance returns what the node's running requests have taken from the i-th bucket, if that is a rate.
func (r *ExplainReply) Advance(i int) int64 {
	if i < len(r.Advances) {
		return r.Advances[i]
	}
	return 0
}

// Quota returns the node's view of the i-th bucket if that is a quota, and otherwise nil.
func (r *ExplainReply) Quota(i int) *quota.View {
	if i < len(r.Quotas) {
		return r.Quotas[i]
	}
	return nil
}

// Explain returns the state of buckets on this node. If req has a RequestID, it returns the refused requests with that id
// instead.
func (lv *Live) Explain(req ExplainRequest) (ExplainReply, error) {
	if len(req.Buckets) > MaxExplained {
		return ExplainReply{}, &peer.RefusedError{Reason: fmt.Sprintf("at most %d buckets", MaxExplained)}
	}
	if req.RequestID != "" {
		return lv.refusedHere(req.RequestID)
	}
	l := lv.limits.Limiter()
	if l == nil {
		return ExplainReply{}, state.ErrUnavailable
	}
	n := len(req.Buckets)
	reply := ExplainReply{Buckets: make([]*limiter.Explanation, n), LastRefused: make([]string, n), Quotas: make([]*quota.View, n)}
	reply.Advances = make([]int64, n)
	for i, b := range req.Buckets {
		if len(b.Bucket) != len(limiter.BucketID{}) {
			return ExplainReply{}, &peer.RefusedError{Reason: "malformed bucket"}
		}
		rule := limiter.Rule{Limit: b.Limit, Window: b.Window, Algorithm: limiter.Algorithm(b.Algorithm), Burst: b.Burst}
		if b.FindQuota {
			b.Quota = l.Quotas().Find(limiter.BucketID(b.Bucket))
		}
		if !b.Quota.IsZero() {
			if reply.Quotas[i] = l.QuotaLog().Explain(b.Quota, limiter.BucketID(b.Bucket), rule); reply.Quotas[i] == nil || quota.Windowless(b.Quota) {
				continue
			}
			rule = b.Quota.Rule(reply.Quotas[i].Limit)
		}
		e, ok := l.Explain(limiter.BucketID(b.Bucket), rule)
		if !ok {
			continue
		}
		e.Cells = e.Cells[:min(len(e.Cells), maxExplainedPeers)]
		e.Peers = e.Peers[:min(len(e.Peers), maxExplainedPeers)]
		reply.Buckets[i], reply.LastRefused[i] = &e, lv.api().Edge.Refusals().Last(e.Bucket)
		reply.Advances[i] = lv.api().RunningAdvances(e.Bucket, e.AtMillis/1000)
	}
	return reply, nil
}

// CallExplain asks a peer for the state of buckets there.
func CallExplain(ctx context.Context, c *peer.Client, target string, req ExplainRequest) (ExplainReply, error) {
	reply, err := peer.Call[ExplainReply](ctx, c, target, pathExplain, req, maxExplainedAnswer)
	if err != nil {
		return reply, err
	}
	if len(reply.Buckets) != len(req.Buckets) {
		return reply, fmt.Errorf("call peer: %d answers to %d questions", len(reply.Buckets), len(req.Buckets))
	}
	return reply, nil
}

const pathExplain = "/v1/limits"

// refusedHere tells what this node remembers of refused requests with an id.
func (lv *Live) refusedHere(id string) (reply ExplainReply, err error) {
	for _, entry := range lv.api().RefusedRequests(id) {
		text, err := json.Marshal(entry)
		if err != nil {
			return reply, err
		}
		reply.Refused = append(reply.Refused, text)
	}
	return reply, nil
}

// Quotas returns the part of the limiter that decides quotas. It returns nil until the limiter is open and the log keeps the quotas.
func (lv *Live) Quotas() *allowance.Node {
	if l := lv.limits.Limiter(); l != nil {
		return l.Quotas()
	}
	return nil
}
