package apitest

import (
	"context"

	"sluice/authapi/edge"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/operator/explain"
	"sluice/authapi/policy"
	"sluice/authapi/traffic/requestlog"
	"sluice/limiter"
	"sluice/limiter/quota"
)

// alone is the explain.Nodes of a server that is not part of a node. It has refusals and records, but no counters of rates and quotas.
type alone struct {
	edge   *edge.Edge
	limits policy.Limits
}

func (*alone) Limits(context.Context, []policy.SubjectBucket) []explain.Limit {
	return []explain.Limit{}
}

func (*alone) Refusing(context.Context) []string { return nil }

func (a *alone) Views(_ context.Context, id quota.ID) (views []quota.View, all bool) {
	if l := policy.LimiterOf(a.limits); l != nil {
		if v := l.QuotaLog().Explain(id, limiter.BucketID{}, limiter.Rule{}); v != nil {
			return []quota.View{*v}, true
		}
	}
	return nil, false
}

func (a *alone) Refusals(_ context.Context, f refusal.Filter) ([]refusal.Refusal, []string) {
	return a.edge.Refusals().Find(f), []string{}
}

func (a *alone) Records(_ context.Context, f requestlog.Filter) ([]requestlog.Record, []string) {
	return a.edge.RequestLog().Find(f, "", explain.MaxRecords).Records, nil
}
