package policy

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"sluice/limiter"
)

// AppendCheck appends the subject of a check's bucket. No id contains a NUL, so no two pairs give the same subject.
func AppendCheck(b []byte, organization string, key []byte) []byte {
	return append(append(append(b, organization...), 0), key...)
}

// AppendDescriptor appends the subject of a descriptor's bucket: the domain and all entries, each text after its length. So one
// policy can serve many rules.
func AppendDescriptor(b []byte, domain string, entries []DescriptorEntry) []byte {
	b = AppendText(b, domain)
	for _, e := range entries {
		b = AppendText(AppendText(b, e.Key), e.Value)
	}
	return b
}

// AppendText appends a text after its length, so that no two lists of texts give the same subject. The length takes two bytes.
// From 65,535 on, these are 0xffff and four more follow. A bucket's name is a hash of its subject, so a long text takes no more memory.
func AppendText(b []byte, text string) []byte {
	b = binary.BigEndian.AppendUint16(b, uint16(min(len(text), math.MaxUint16)))
	if len(text) >= math.MaxUint16 {
		b = binary.BigEndian.AppendUint32(b, uint32(len(text)))
	}
	return append(b, text...)
}

// CheckBuckets returns the buckets of a check's key: those of named policies, and those that callerRuleBuckets finds.
// It leaves the balances to [Settings.CheckBalances].
func (set *Settings) CheckBuckets(limits Limits, of Tenant, key string) []SubjectBucket {
	subject := AppendCheck(nil, of.ID, []byte(key))
	list := callerRuleBuckets(limits, set.policies.check, subject, of)
	for _, p := range set.policies.configured {
		if slices.Contains(p.by, ByCheck) && !p.IsBalance() {
			list = append(list, bucketOf(limits, p, "", subject, of))
		}
	}
	return list
}

// CheckBalances returns the balances that a check's key may have.
func (set *Settings) CheckBalances(of Tenant, key string) (list []SubjectBucket) {
	for _, p := range set.BalancePolicies() {
		if p.by[0] == ByCheck {
			c := p.CheckBalance(of, []byte(key), 1)
			list = append(list, SubjectBucket{Policy: p.Name, Rule: c.Rule, Bucket: c.Bucket, Quota: c.Quota})
		}
	}
	return list
}

// DescriptorBuckets returns the buckets of a descriptor: that of its rule, and those that callerRuleBuckets finds.
func (set *Settings) DescriptorBuckets(limits Limits, domain string, entries []DescriptorEntry) []SubjectBucket {
	subject := AppendDescriptor(nil, domain, entries)
	list := callerRuleBuckets(limits, set.policies.descriptor, subject, Tenant{})
	p, _ := set.Descriptor(domain, entries, nil)
	if p != nil {
		b := bucketOf(limits, p, "", subject, Tenant{})
		b.Shadow = p.Shadow
		list = append(list, b)
	}
	return list
}

// callerRuleBuckets finds a subject's buckets under p, whose callers bring their own rules. Only quotas and debts
// remember those rules.
func callerRuleBuckets(limits Limits, p *Limit, subject []byte, of Tenant) (list []SubjectBucket) {
	add := func(rule limiter.Rule) {
		c := NewCharge(limits, p.Space, rule, subject, of, 1)
		if !slices.ContainsFunc(list, func(b SubjectBucket) bool { return b.Bucket == c.Bucket }) {
			list = append(list, SubjectBucket{
				Policy: p.Name, Rule: rule, Bucket: c.Bucket, Quota: c.Quota, Tenant: c.Tenant,
				Source: "the caller's own limit",
			})
		}
	}
	for _, rule := range limits.QuotaRules(limiter.QuotaOf(cmp.Or(of.ID, p.Space), p.Space, limiter.Rule{}, subject)) {
		add(rule)
	}
	for _, d := range limits.Debts() {
		if limits.Bucket(p.Space, d.Rule, subject) == d.Bucket {
			add(d.Rule)
		}
	}
	return list
}
