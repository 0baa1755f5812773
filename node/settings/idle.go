package settings

import (
	"maps"
	"slices"
	"time"

	"sluice/limiter/calendar"
	"sluice/node/adminapi"
	"sluice/raftfsm/state"
)

// IdleShares lists the idle shares, the one that ends first at the top. Once the log keeps the quotas, those have no shares.
func (lv *Live) IdleShares(now time.Time) []adminapi.IdleShare {
	cfg := lv.InForce()
	s, rules := limiterState(lv.fsm.Limiter(), nil), cfg.Rules()
	if lv.fsm.Level() >= state.LevelOf(state.TypeSyncQuotas) {
		rules = cfg.Rates()
	}
	list := []adminapi.IdleShare{}
	for _, key := range slices.Sorted(maps.Keys(rules)) {
		percent, until := s.Idle(rules[key], now.UnixMilli())
		w := calendar.Window(rules[key].Window)
		returns := w.Valid() && w.Period() != "day" // the windows with pledges
		same := func(o adminapi.IdleShare) bool {
			return o.Percent == percent && o.Until.UnixMilli() == until && o.Returns == returns
		}
		if i := slices.IndexFunc(list, same); i >= 0 {
			list[i].Limits = append(list[i].Limits, key)
		} else if percent > 0 {
			list = append(list, adminapi.IdleShare{Limits: []string{key}, Percent: percent, Until: time.UnixMilli(until).UTC(), Returns: returns})
		}
	}
	slices.SortStableFunc(list, func(a, b adminapi.IdleShare) int { return a.Until.Compare(b.Until) })
	return list
}
