package quota

import (
	"slices"

	"sluice/limiter/internal/rule"
)

// Import is the command that says what quotas have spent in their present windows before they came to this cluster. Item.Spent has
// that figure, and the fields for allowances are unused. A later Import in the same window replaces the figure.
type Import struct {
	Items []Item `cbor:"1,keyasint"`
}

// NewImports returns the commands that import each charge's cost at a time. Each command fits into one entry of the log.
func NewImports(at int64, charges []rule.Charge) (list []Import) {
	size := 0 // of the last command's items
	for i := range charges {
		if i == 0 || Full(list[len(list)-1].Items, size) {
			list = append(list, Import{})
			size = 0
		}
		c := &charges[i]
		cycle := rule.CycleOf(c)
		it := Item{
			Quota: c.Quota, Limit: c.Rule.Limit, Spent: c.Cost,
			Dates: PartsOf(c.Quota, cycle).Dates(at), Cycle: cycle, Label: NewLabel(c, at),
		}
		last := &list[len(list)-1]
		last.Items = append(last.Items, it)
		size += len(Encode(it))
	}
	return list
}

// Import applies an Import. Units beyond the limit are not owed. If it returns ErrInvalid, it has changed nothing.
func (s *Rules) Import(c *Import) error {
	invalid := func(it Item) bool { return !it.valid() || Windowless(it.Quota) }
	if len(c.Items) > MaxItems || slices.ContainsFunc(c.Items, invalid) {
		return ErrInvalid
	}
	for i := range c.Items {
		it := new(c.Items[i])
		it.Label = s.undated(it.Label)
		r, t := s.openQuota(0, it)
		if !t.inWindow(r.Imported.Part) {
			r.Imported = Units{Part: t.Part}
		}
		// Only the difference counts, so a repeated import is not billed twice. It is negative if the figure was corrected down.
		more := it.Spent - r.Imported.Units
		t.Book(r.Imported.Part, more)
		s.countInPeriod(it.Quota, r, r.Imported.Part, Period{Served: more})
		r.Imported.Units = it.Spent
		s.notify(r, &t, it)
		s.saveQuota(r, &t, it)
	}
	return nil
}
