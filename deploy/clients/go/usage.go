package sluice

import (
	"context"
	"slices"
)

// GetUsage returns a report of requests and units, with the rows and gaps of all its pages. It needs the scope organizations:read.
func (c *Client) GetUsage(ctx context.Context, filter UsageFilter) (Usage, error) {
	return report(ctx, c, "/usage", filter, func(u *Usage) *string { return &u.NextCursor }, func(whole *Usage, page Usage) {
		whole.Data, whole.Gaps = append(whole.Data, page.Data...), addGaps(whole.Gaps, page.Gaps)
		if page.CompleteUntil.Before(whole.CompleteUntil) {
			whole.CompleteUntil = page.CompleteUntil
		}
	})
}

// GetPeriods returns what each quota has counted in each period, with the rows and gaps of all pages. It needs the scope
// organizations:read. Invoice a period once it is closed.
func (c *Client) GetPeriods(ctx context.Context, filter PeriodFilter) (Periods, error) {
	return report(ctx, c, "/usage/periods", filter, func(p *Periods) *string { return &p.NextCursor }, func(whole *Periods, page Periods) {
		whole.Data, whole.Gaps = append(whole.Data, page.Data...), addGaps(whole.Gaps, page.Gaps)
	})
}

// report returns the first page of a report, to which add has added the others. With an error it returns nothing, because a part
// would look like the whole.
func report[T any](ctx context.Context, c *Client, rest string, filter any, cursor func(*T) *string, add func(*T, T)) (none T, err error) {
	path, err := c.organizationPath(ctx, rest)
	if err != nil {
		return none, err
	}
	var whole *T
	err = eachPage(ctx, c, path, filter, func(page T) string {
		if whole == nil {
			whole = &page
		} else {
			add(whole, page)
		}
		return *cursor(&page)
	})
	if err != nil {
		return none, err
	}
	*cursor(whole) = ""
	return *whole, nil
}

func addGaps(gaps, more []UsageGap) []UsageGap {
	return append(gaps, slices.DeleteFunc(more, func(gap UsageGap) bool { return slices.Contains(gaps, gap) })...)
}
