package settings

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"sluice/node/config"
	"sluice/raftfsm/state"
)

const (
	// countTimeout bounds the count of organizations and owners, so that settings can be applied in a cluster of any size.
	countTimeout = time.Second
	countPage    = 1000
)

// planHolders counts who has each plan.
type planHolders struct {
	organizations, owners map[string]int
	partial               bool // the count ran out of time
}

// lostPlanNotes says how many organizations and owners have a plan that is in before and not in after.
func (lv *Live) lostPlanNotes(before, after map[string]config.RuleConfig) (notes []string, err error) {
	removed := slices.DeleteFunc(slices.Sorted(maps.Keys(before)), func(name string) bool {
		_, stays := after[name]
		return stays
	})
	if len(removed) == 0 {
		return nil, nil
	}
	holders, err := lv.countPlanHolders()
	if err != nil {
		return nil, err
	}
	for _, name := range removed {
		start := "plans." + name + " is removed: "
		if holders.partial {
			start += "at least "
		}
		add := func(n int, who, limits string) {
			switch {
			case n == 1:
				notes = append(notes, fmt.Sprintf("%s1 %s loses its plan and gets %s", start, who, limits))
			case n > 1 || holders.partial:
				notes = append(notes, fmt.Sprintf("%s%d %ss lose their plan and get %s", start, n, who, limits))
			}
		}
		add(holders.organizations[name], "organization", "the default limits")
		add(holders.owners[name], "owner", "the organization's limits")
	}
	return notes, nil
}

func (lv *Live) countPlanHolders() (planHolders, error) {
	h := planHolders{organizations: map[string]int{}, owners: map[string]int{}}
	deadline := time.Now().Add(countTimeout)
	late := func() bool {
		h.partial = time.Now().After(deadline)
		return h.partial
	}
	var sellers []string // only their owners' plans apply
	for last, more := "", true; more && !late(); {
		page, err := lv.fsm.View().Organizations(last, countPage)
		if err != nil {
			return h, fmt.Errorf("count organizations: %w", err)
		}
		for _, org := range page {
			if last = org.ID; org.DeletedAt != 0 {
				continue
			}
			h.organizations[org.Plan]++
			if org.Seller {
				sellers = append(sellers, org.ID)
			}
		}
		more = len(page) == countPage
	}
	count := func(o *state.Owner) (listed bool) {
		h.owners[o.Plan]++
		return false
	}
	for _, seller := range sellers {
		for last, more := "", true; more && !late(); more = last != "" {
			var err error
			if _, last, err = lv.fsm.View().Owners(seller, last, 1, countPage, count); err != nil {
				return h, fmt.Errorf("count owners: %w", err)
			}
		}
	}
	return h, nil
}
