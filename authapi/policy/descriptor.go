package policy

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"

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

// This part finds the rule of a descriptor of Envoy's rate-limit service.
//
// Start with [Domains.Add] and [Domains.Find]. A rule only names its policy.

const (
	// MaxDescriptors bounds the descriptors of a request.
	MaxDescriptors = 100
	// MaxEntries bounds the entries of a descriptor.
	MaxEntries = 32
	// MaxEntryText bounds a domain, an entry's key, and the value of a rule's entry, in bytes. Clients write the values of a
	// request's entries, so those have no bound.
	MaxEntryText = 1024
)

// DescriptorEntry is one key of a descriptor with its value. In a rule, the value "" matches any value, and a
// star matches any text, also none. A network such as 10.0.0.0/8 matches the addresses and networks within it.
// Each matching value gets a separate bucket.
type DescriptorEntry struct{ Key, Value string }

// DescriptorRule says which policy counts the descriptors of a domain that have exactly these entries, in this order. Rules are
// matched entry by entry: an exact value wins, then the smallest network, then a pattern, then any value.
// Of several patterns, the one with the most text besides its stars wins, then the first. There is no backtracking, as in
// Envoy's reference service.
type DescriptorRule struct {
	Domain  string
	Entries []DescriptorEntry
	Policy  string // the name of a policy for descriptors
	// Unlimited lets the descriptors pass uncounted, as an exception to a wider rule. Policy must then be empty.
	Unlimited bool
}

// Domains has the trees that descriptors are looked up in, by the name of their domain.
type Domains map[string]*descriptorNode

// descriptorNode is an entry of a tree.
type descriptorNode struct {
	rule     *DescriptorRule // of descriptors that end here; nil for none
	exact    map[DescriptorEntry]*descriptorNode
	networks []entryNetwork             // the smallest first; they are in exact too
	patterns []entryPattern             // in the order in which they are tried
	anyByKey map[string]*descriptorNode // the entries without a value, which match every value
}

// entryNetwork is an entry whose value is a network.
type entryNetwork struct {
	key     string
	network netip.Prefix
	node    *descriptorNode
}

// networkOf reads a network, or an address as the network of only that address. For any other text, the result is not valid.
func networkOf(text string) netip.Prefix {
	if addr, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(addr.Unmap(), addr.Unmap().BitLen())
	}
	network, _ := netip.ParsePrefix(text)
	return network
}

// entryPattern is an entry whose value has stars.
type entryPattern struct {
	DescriptorEntry
	parts []string // the texts around the stars, at least two
	node  *descriptorNode
}

// literal returns the length of the value without its stars.
func (p *entryPattern) literal() int { return len(p.Value) - len(p.parts) + 1 }

// matches reports whether value fits the pattern. It takes the first occurrence of each inner part. That leaves the most
// for the later ones, so it never has to go back.
func (p *entryPattern) matches(value string) bool {
	last := len(p.parts) - 1
	value, ok := strings.CutPrefix(value, p.parts[0])
	for i := 1; ok && i < last; i++ {
		_, value, ok = strings.Cut(value, p.parts[i])
	}
	return ok && strings.HasSuffix(value, p.parts[last])
}

// Add checks a rule and adds it.
func (d Domains) Add(r DescriptorRule) error {
	hasPolicy := r.Policy != ""
	switch {
	case r.Domain == "" || len(r.Domain) > MaxEntryText:
		return fmt.Errorf("the domain must have 1 to %d bytes", MaxEntryText)
	case len(r.Entries) == 0 || len(r.Entries) > MaxEntries:
		return fmt.Errorf("it must have 1 to %d entries", MaxEntries)
	case r.Unlimited == hasPolicy: // both, or neither
		return errors.New("it must have a policy, or be unlimited")
	}
	n := d[r.Domain]
	if n == nil {
		n = &descriptorNode{}
		d[r.Domain] = n
	}
	for _, e := range r.Entries {
		if e.Key == "" || len(e.Key) > MaxEntryText || len(e.Value) > MaxEntryText {
			return fmt.Errorf("an entry must have a key of 1 to %d bytes, and a value of no more", MaxEntryText)
		}
		n = n.child(e)
	}
	if n.rule != nil {
		return errors.New("another one has the same domain and entries")
	}
	n.rule = &r
	return nil
}

// child returns the node for an entry of a rule, and creates it if needed.
func (n *descriptorNode) child(e DescriptorEntry) *descriptorNode {
	if e.Value == "" {
		if n.anyByKey == nil {
			n.anyByKey = map[string]*descriptorNode{}
		}
		if n.anyByKey[e.Key] == nil {
			n.anyByKey[e.Key] = &descriptorNode{}
		}
		return n.anyByKey[e.Key]
	}
	parts := strings.Split(e.Value, "*")
	if len(parts) > 1 {
		for _, p := range n.patterns {
			if p.DescriptorEntry == e {
				return p.node
			}
		}
		made := &descriptorNode{}
		n.patterns = append(n.patterns, entryPattern{e, parts, made})
		slices.SortStableFunc(n.patterns, func(a, b entryPattern) int { return b.literal() - a.literal() })
		return made
	}
	if n.exact == nil {
		n.exact = map[DescriptorEntry]*descriptorNode{}
	}
	if n.exact[e] == nil {
		n.exact[e] = &descriptorNode{}
		if network, err := netip.ParsePrefix(e.Value); err == nil {
			n.networks = append(n.networks, entryNetwork{e.Key, network, n.exact[e]})
			slices.SortStableFunc(n.networks, func(a, b entryNetwork) int { return b.network.Bits() - a.network.Bits() })
		}
	}
	return n.exact[e]
}

// next returns the node that best matches an entry of a descriptor, or nil; see [DescriptorRule].
func (n *descriptorNode) next(e DescriptorEntry) *descriptorNode {
	if found, ok := n.exact[e]; ok {
		return found
	}
	if slices.ContainsFunc(n.networks, func(r entryNetwork) bool { return r.key == e.Key }) {
		sent := networkOf(e.Value)
		for _, r := range n.networks {
			if r.key == e.Key && r.network.Bits() <= sent.Bits() && r.network.Contains(sent.Addr()) {
				return r.node
			}
		}
	}
	for i := range n.patterns {
		p := &n.patterns[i]
		if p.Key == e.Key && p.matches(e.Value) {
			return p.node
		}
	}
	return n.anyByKey[e.Key]
}

// Find returns the rule of a descriptor, or nil. The caller must not change it.
func (d Domains) Find(domain string, entries []DescriptorEntry) *DescriptorRule {
	n := d[domain]
	if n == nil {
		return nil
	}
	for _, e := range entries {
		n = n.next(e)
		if n == nil {
			return nil
		}
	}
	return n.rule
}

// Has reports whether any rule is for this domain.
func (d Domains) Has(domain string) bool { return d[domain] != nil }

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
