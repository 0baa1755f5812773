package settings

import (
	"slices"
	"strings"
	"sync"
	"time"

	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/settings/impact"
	"sluice/raftfsm/state"
)

// The timeouts bound the count of customers, so that a cluster of any size can apply settings and show its status.
const (
	changeTimeout = 2 * time.Second
	statusTimeout = time.Second
)

// warningsReuse is how many times as long as its count a result of Warnings is used. So a console that polls the status costs at
// most 1 % of a core.
const warningsReuse = 100

// lastWarnings is the last result of [Live.Warnings].
type lastWarnings struct {
	mu       sync.Mutex
	settings *runningSettings
	until    time.Time
	texts    []string
}

// Warnings says which records name a plan, policy or route that the settings in force lack. It finds
// the consequences of changed files, which no `settings diff` has shown. The caller must not change the result.
func (lv *Live) Warnings() ([]string, error) {
	last := &lv.warnings
	last.mu.Lock()
	defer last.mu.Unlock()
	running, began := lv.now.Load(), time.Now()
	if running.problem != nil { // older settings would lack what the newest have
		return nil, nil
	}
	if last.settings == running && began.Before(last.until) {
		return last.texts, nil
	}
	texts, err := lv.consequences(nil, &running.live.Config, statusTimeout)
	if err == nil {
		last.settings, last.until, last.texts = running, began.Add(warningsReuse*time.Since(began)), texts
	}
	return texts, err
}

// consequences returns the notes of an [impact.Change]. before may be nil.
func (lv *Live) consequences(before, after *config.Config, timeout time.Duration) (notes []string, err error) {
	change, err := lv.change(before, after, timeout)
	if err != nil {
		return nil, err
	}
	return change.Notes()
}

// addTakenScopes adds to a removal the scopes that working keys lose at routes, because another issuer takes their resources over.
func (lv *Live) addTakenScopes(removal *config.Removal, before, after *config.Config) error {
	if len(after.Auth.Issuers) == 0 {
		return nil
	}
	change, err := lv.change(before, after, changeTimeout)
	if err != nil {
		return err
	}
	if scopes := change.TakenScopes(); len(scopes) > 0 {
		removal.Add("scopes.resources", "from existing keys the scopes "+strings.Join(scopes, ", ")+
			", unless you write "+impact.ResourcesLine(after.Scopes.Resources, scopes))
	}
	return nil
}

// change returns the change from one configuration to another. before may be nil.
func (lv *Live) change(before, after *config.Config, timeout time.Duration) (change *impact.Change, err error) {
	change = &impact.Change{State: lv.fsm.View(), Limits: lv.limits, Now: lv.limits.Now(), Timeout: timeout}
	if before != nil {
		if change.Before, err = before.Compile(); err != nil {
			return nil, err
		}
	}
	change.After, err = after.Compile()
	return change, err
}

// PreviewSelfService names what keys and organizations would lose if scopes.self_service were this list.
func (lv *Live) PreviewSelfService(list []string) ([]string, error) {
	before := &lv.now.Load().live.Config
	after := *before
	after.Scopes.SelfService = list
	change, err := lv.change(before, &after, changeTimeout)
	if err != nil {
		return nil, err
	}
	return change.SelfServiceNotes()
}

// SellerNotes names the consequences for an organization that has just become a seller, or has ceased to be one.
func (lv *Live) SellerNotes(org *state.Organization) ([]string, error) {
	change, err := lv.change(nil, &lv.now.Load().live.Config, changeTimeout)
	if err != nil {
		return nil, err
	}
	return change.SellerNotes(org)
}

// onlyLimits reports whether nothing changes but the sizes of limits. Such a change is often urgent, and needs no count.
func onlyLimits(changes []adminapi.SettingChange) bool {
	return !slices.ContainsFunc(changes, func(c adminapi.SettingChange) bool {
		return !strings.HasSuffix(c.Key, ".limit") && !strings.HasSuffix(c.Key, ".burst") && !strings.Contains(c.Key, ".plan_limits.")
	})
}
