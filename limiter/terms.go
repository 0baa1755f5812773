package limiter

import "sluice/limiter/internal/rule"

type (
	// Terms say whose quota a Charge spends, for invoices, notices and an owner's billing day.
	Terms = rule.Terms
	// QuotaPolicy is the part of Terms that all subjects of a policy share.
	QuotaPolicy = rule.QuotaPolicy
	// QuotaSubject has the values by which a quota counts.
	QuotaSubject = rule.Subject
)
