package admin

import (
	"context"

	"sluice/authapi/policy"
	"sluice/limiter/quota"
)

// Views implements [prepaid.Nodes].
func (a *Inquiry) Views(ctx context.Context, id quota.ID) (views []quota.View, all bool) {
	answers := a.askExplain(ctx, &policy.Subject{Buckets: []policy.SubjectBucket{{Quota: id}}})
	for _, answer := range answers {
		if v := answer.reply.Quota(0); answer.err == nil && v != nil {
			views = append(views, *v)
		}
	}
	return views, len(views) == len(answers)
}
