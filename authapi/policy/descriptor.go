package policy

import (
	"errors"
	"fmt"

	"sluice/limiter"
)

// policyDescriptor counts descriptors whose limit comes with them.
const policyDescriptor = "descriptor"

// addDescriptors adds rules, which must name policies for descriptors.
func (p *policies) addDescriptors(rules []DescriptorRule) error {
	var problems []error
	for i, r := range rules {
		err := p.domains.Add(r)
		if err == nil && !r.Unlimited && p.descriptors[r.Policy] == nil {
			err = fmt.Errorf("%q is not the name of a policy for descriptors", r.Policy)
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("descriptor %d: %w", i+1, err))
		}
	}
	return errors.Join(problems...)
}

// HasDomain reports whether any descriptor rule is for this domain.
func (set *Settings) HasDomain(domain string) bool { return set.policies.domains.Has(domain) }

// Descriptor returns the policy of a descriptor. own is the rule that the descriptor brings, nil for none. If the descriptor is
// unlimited, p is nil and matched is true.
func (set *Settings) Descriptor(domain string, entries []DescriptorEntry, own *limiter.Rule) (p *Limit, matched bool) {
	found := set.policies.domains.Find(domain, entries)
	if found != nil {
		p = set.policies.descriptors[found.Policy]
	}
	if own == nil || !set.HasDomain(domain) { // a descriptor's own rule counts only in a configured domain
		return p, found != nil
	}
	made := newLimit(policyDescriptor, set.policies.descriptor.index, *own)
	if p != nil {
		made.Charge = p.Charge
	}
	return made, true
}
