package settings

import (
	"maps"
	"slices"
	"time"

	"sluice/limiter/calendar"
)

// IdleShare is a part of a configured limit that no client can use, because nodes that are gone hold it.
type IdleShare struct {
	Limits  []string  `json:"limits"` // keys of the configuration
	Percent int       `json:"percent"`
	Until   time.Time `json:"until"`
	// Returns is true if removing a dead node gives the unused part of its share back before Until.
	Returns bool `json:"returns_on_removal"`
}

// IdleShares lists the idle shares, the one that ends first at the top.
func (lv *Live) IdleShares(now time.Time) []IdleShare {
	cfg := lv.InForce()
	s, rules := limiterState(lv.fsm.Limiter(), nil), cfg.Rules()
	list := []IdleShare{}
	for _, key := range slices.Sorted(maps.Keys(rules)) {
		percent, until := s.Idle(rules[key], now.UnixMilli())
		w := calendar.Window(rules[key].Window)
		returns := w.Valid() && w.Period() != "day" // the windows with pledges
		same := func(o IdleShare) bool {
			return o.Percent == percent && o.Until.UnixMilli() == until && o.Returns == returns
		}
		if i := slices.IndexFunc(list, same); i >= 0 {
			list[i].Limits = append(list[i].Limits, key)
		} else if percent > 0 {
			list = append(list, IdleShare{[]string{key}, percent, time.UnixMilli(until).UTC(), returns})
		}
	}
	slices.SortStableFunc(list, func(a, b IdleShare) int { return a.Until.Compare(b.Until) })
	return list
}
