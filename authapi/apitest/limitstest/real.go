package limitstest

import (
	"sluice/authapi/policy"
	"sluice/limiter"
)

// Real is the real limiter of one node as a policy.Limits. It lists no periods, because only a node asks all members for their counts.
type Real struct {
	*opened
	noPeriods
}

type opened = limiter.Limiter

// noPeriods is one level deeper than the limiter, whose methods therefore come first.
type noPeriods struct{ policy.Unspent }

// NewReal wraps l.
func NewReal(l *limiter.Limiter) *Real { return &Real{opened: l} }

// Limiter implements policy.Limits.
func (r *Real) Limiter() *limiter.Limiter { return r.opened }
