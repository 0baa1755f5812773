package policy

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"sluice/limiter"
)

// policyDescriptor counts descriptors whose limit comes with them.
const policyDescriptor = "descriptor"

const (
	// MaxDescriptors bounds the descriptors of a request.
	MaxDescriptors = 100
	// MaxEntries bounds the entries of a descriptor.
	MaxEntries = 32
	// MaxEntryText bounds a domain, and an entry's key and value, in bytes.
	MaxEntryText = 1024
)

// DescriptorEntry is one key of a descriptor with its value. In a DescriptorRule, the value "" matches any value, and a
// trailing star matches a prefix. Each matching value gets a separate bucket.
type DescriptorEntry struct{ Key, Value string }

// DescriptorRule says which policy counts the descriptors of a domain that have exactly these entries, in this order. Rules are
// matched entry by entry: an exact value wins over the longest prefix, and a prefix over any value. There is no backtracking,
// so a configuration selects the same rules as in Envoy's reference service.
type DescriptorRule struct {
	Domain  string
	Entries []DescriptorEntry
	Policy  string // the name of a policy with By = ByDescriptor
	// Unlimited lets the descriptors pass uncounted, as an exception to a wider rule. Policy must then be empty.
	Unlimited bool
}

// domains are the trees that descriptors are looked up in.
type domains map[string]*descriptorNode

// descriptorNode is an entry of a tree.
type descriptorNode struct {
	rule     *descriptorLimit // of descriptors that end here; nil for none
	exact    map[DescriptorEntry]*descriptorNode
	prefixes []descriptorPrefix // the longest first
	any      map[string]*descriptorNode
}

type descriptorPrefix struct {
	key, prefix string
	node        *descriptorNode
}

// descriptorLimit is a rule: its policy, nil for unlimited.
type descriptorLimit struct{ policy *Limit }

// newDomains builds the trees of rules, whose policies are among configured.
func newDomains(rules []DescriptorRule, configured []*Limit) (domains, error) {
	d := domains{}
	var problems []error
	for i, r := range rules {
		if err := d.add(r, configured); err != nil {
			problems = append(problems, fmt.Errorf("descriptor %d: %w", i+1, err))
		}
	}
	return d, errors.Join(problems...)
}

func (d domains) add(r DescriptorRule, configured []*Limit) error {
	switch {
	case r.Domain == "" || len(r.Domain) > MaxEntryText:
		return fmt.Errorf("the domain must have 1 to %d bytes", MaxEntryText)
	case len(r.Entries) == 0 || len(r.Entries) > MaxEntries:
		return fmt.Errorf("it must have 1 to %d entries", MaxEntries)
	case r.Unlimited == (r.Policy != ""):
		return errors.New("it must have a policy, or be unlimited")
	}
	limit := &descriptorLimit{}
	if !r.Unlimited {
		at := slices.IndexFunc(configured, func(p *Limit) bool { return p.Name == r.Policy })
		if at < 0 || !slices.Contains(configured[at].by, ByDescriptor) {
			return fmt.Errorf("%q is not the name of a policy for descriptors", r.Policy)
		}
		limit.policy = configured[at]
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
	n.rule = limit
	return nil
}

// child is the node of an entry of a rule, created if needed.
func (n *descriptorNode) child(e DescriptorEntry) *descriptorNode {
	if e.Value == "" {
		if n.any == nil {
			n.any = map[string]*descriptorNode{}
		}
		if n.any[e.Key] == nil {
			n.any[e.Key] = &descriptorNode{}
		}
		return n.any[e.Key]
	}
	if prefix, ok := strings.CutSuffix(e.Value, "*"); ok {
		for _, p := range n.prefixes {
			if p.key == e.Key && p.prefix == prefix {
				return p.node
			}
		}
		made := &descriptorNode{}
		n.prefixes = append(n.prefixes, descriptorPrefix{e.Key, prefix, made})
		slices.SortStableFunc(n.prefixes, func(a, b descriptorPrefix) int { return len(b.prefix) - len(a.prefix) })
		return made
	}
	if n.exact == nil {
		n.exact = map[DescriptorEntry]*descriptorNode{}
	}
	if n.exact[e] == nil {
		n.exact[e] = &descriptorNode{}
	}
	return n.exact[e]
}

// next is the node of an entry of a descriptor, nil for none.
func (n *descriptorNode) next(e DescriptorEntry) *descriptorNode {
	if found := n.exact[e]; found != nil {
		return found
	}
	for i := range n.prefixes {
		if p := &n.prefixes[i]; p.key == e.Key && strings.HasPrefix(e.Value, p.prefix) {
			return p.node
		}
	}
	return n.any[e.Key]
}

// find is the rule of a descriptor, nil if none counts it.
func (n *descriptorNode) find(entries []DescriptorEntry) *descriptorLimit {
	for _, e := range entries {
		if n = n.next(e); n == nil {
			return nil
		}
	}
	return n.rule
}

// HasDomain reports whether any descriptor rule is for this domain.
func (lv *Set) HasDomain(domain string) bool { return lv.policies.domains[domain] != nil }

// Descriptor returns the policy of a descriptor. own is the rule that the descriptor brings, nil for none. If the descriptor is
// unlimited, p is nil and matched is true.
func (lv *Set) Descriptor(domain string, entries []DescriptorEntry, own *limiter.Rule) (p *Limit, matched bool) {
	tree := lv.policies.domains[domain]
	switch {
	case tree == nil:
		return nil, false
	case own != nil:
		return newPolicy(policyDescriptor, lv.policies.descriptor.index, *own), true
	}
	found := tree.find(entries)
	if found == nil {
		return nil, false
	}
	return found.policy, true
}
