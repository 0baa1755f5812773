package effects

import (
	"context"
	"slices"
	"strings"
)

// This file gives shadow policies the lines that they would have if they were enforced.

// trial compares the versions again with all policies enforced, and returns the rows that this adds to those in enforced.
func (c *comparison) trial(ctx context.Context, enforced []placed) ([]placed, error) {
	var shadows []string
	enforcing := func(v *version) *Settings {
		if v == nil {
			return nil
		}
		s := *v.Settings
		s.Limits.Policies = slices.Clone(s.Limits.Policies)
		for i, p := range s.Limits.Policies {
			if p.Shadow {
				shadows, s.Limits.Policies[i].Shadow = append(shadows, p.Name), false
			}
		}
		return &s
	}
	before, after := enforcing(c.before), enforcing(c.after)
	if shadows == nil {
		return nil, nil
	}
	again, err := newComparison(before, after)
	if err != nil {
		return nil, err
	}
	rows, err := again.place(ctx)
	rows = slices.DeleteFunc(rows, func(p placed) bool {
		now := c.after.named(p.policy)
		isShadow := slices.Contains(shadows, p.policy) && (now == nil || now.Shadow)
		// A limit that no request can meet shows in who gets in.
		mayBeCaused := isShadow || p.topic == topicSpared || p.section == sectionWho
		return !mayBeCaused || p.hidden || slices.ContainsFunc(enforced, func(other placed) bool { return other.line == p.line })
	})
	for i := range rows {
		p := &rows[i]
		p.rank, p.Kind, p.Heading, p.Before, p.After = rankTrial, Changes, strings.TrimSpace(trialWords+": "+p.places), nil, nil
		if p.section == sectionPays {
			p.section, p.Line.Section = sectionLimit, sectionNames[sectionLimit]
		}
	}
	return rows, err
}
