package limiter

import "sluice/limiter/internal/rule"

// QuotaID names a quota in any cluster. [QuotaOf] computes it.
type QuotaID = rule.QuotaID

// ReasonDraw is a reason for Undecided: the node needs units of a quota, and the log has not answered in time.
const ReasonDraw = rule.ReasonDraw

// QuotaOf returns the value for Charge.Quota, if Rule.IsQuota is true. policy and subject are the same as for [Limiter.Bucket].
//
// tenant is the organization or user that the subject belongs to, or the policy if strangers choose the subjects. It must always
// be the same for one subject. The number of quotas and of draws is bounded for each tenant.
func QuotaOf(tenant, policy string, rl Rule, subject []byte) QuotaID {
	return rule.NewQuotaID(tenant, policy, rl, subject)
}
