package policy

import "slices"

// Buckets returns the gathered buckets that can refuse the request, each with the request's cost. Windows come first, then
// slots, then balances. That is also the order in which their refusals hide each other.
func (d *Decision) Buckets() (list []SubjectBucket) {
	for i, p := range d.policies[:d.n] {
		if d.neverRefuses(i) {
			continue
		}
		c := &d.charges[i]
		b := SubjectBucket{
			Policy: p.Name, Rule: c.Rule, Bucket: c.Bucket, Quota: c.Quota, Tenant: c.Tenant, Terms: c.Terms, Hold: p.advance, Cost: c.Cost,
		}
		if slices.Contains(p.by, ByRoute) {
			b.Route = d.Route.Name
		}
		list = append(list, b)
	}
	return list
}
