package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"sluice/authapi/operator"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

const (
	nearlyFullPercent = 80 // of the room for API keys, which are refused before users are
	maxFullAccounts   = 5  // that the status names

	// The search reads the count of every account. If it takes longer than slowSearch, its result serves for keepSearch.
	slowSearch = 100 * time.Millisecond
	keepSearch = time.Minute
)

// fullAccounts finds the accounts that have little room left. They are warnings and not problems, because a stranger can cause them.
type fullAccounts struct {
	mu    sync.Mutex
	found []string
	until time.Time
}

func (f *fullAccounts) warnings(view *raftfsm.View) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	began := time.Now()
	if began.Before(f.until) {
		return f.found
	}
	found, err := findFullAccounts(view)
	if err != nil {
		return []string{"cannot tell which accounts are nearly full: " + err.Error()}
	}
	if time.Since(began) > slowSearch {
		f.found, f.until = found, time.Now().Add(keepSearch)
	}
	return found
}

// findFullAccounts names only ids, so that no text that a user chose stands beside the advice.
func findFullAccounts(view *raftfsm.View) (warnings []string, err error) {
	room, err := view.MaxTenantBytes()
	if err != nil {
		return nil, err
	}
	keysRoom := state.KeysRoom(room)
	stored := map[string]int64{}
	err = view.EachTenantStored(func(tenant string, sum state.Stored) {
		if sum.Bytes > keysRoom/100*nearlyFullPercent {
			stored[tenant] = sum.Bytes
		}
	})
	ids := slices.SortedFunc(maps.Keys(stored), func(a, b string) int { return cmp.Or(cmp.Compare(stored[b], stored[a]), cmp.Compare(a, b)) })
	for _, id := range ids[:min(len(ids), maxFullAccounts)] {
		warnings = append(warnings, fmt.Sprintf("the account %s is nearly full: it stores %s. Changes by its API keys are refused from %s on, "+
			"and those by its users from %s. See `sluice org list --largest`, then make the organization a seller, raise auth.max_account_bytes, "+
			"or delete the account", id, operator.FormatBytes(stored[id]), operator.FormatBytes(keysRoom), operator.FormatBytes(room)))
	}
	if len(ids) > maxFullAccounts {
		warnings = append(warnings, fmt.Sprintf("%d accounts are nearly full in all", len(ids)))
	}
	return warnings, err
}
