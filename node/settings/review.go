package settings

import (
	"sync"

	"sluice/node/config"
)

// This file runs the checks on what is in force: at the start, at a reload, and after each new version.

// review is the last result of the checks. A large table of routes takes a moment, so they do not run while a version comes into force.
type review struct {
	mu    sync.Mutex // locked before Live.mu
	of    *runningSettings
	found []config.Finding
}

// inputs returns what the checks need, for the settings in force.
func (lv *Live) inputs() (config.Inputs, *runningSettings) {
	lv.mu.Lock()
	defer lv.mu.Unlock()
	running := lv.now.Load()
	return config.Inputs{Live: &running.live, Own: new(lv.base), Overridden: new(lv.overridden)}, running
}

// findings returns the findings of the settings in force. The caller must not change the result.
func (lv *Live) findings() []config.Finding {
	lv.review.mu.Lock()
	defer lv.review.mu.Unlock()
	if in, running := lv.inputs(); running != lv.review.of {
		found := config.Check(in)
		lv.logFindings(config.Without(found, lv.review.found), lv.review.of != nil)
		lv.review.of, lv.review.found = running, found
	}
	return lv.review.found
}

// logFindings logs what a start or a reload finds, or else the new findings of a change.
func (lv *Live) logFindings(found []config.Finding, ofChange bool) {
	for _, f := range config.Abridged(found) {
		if ofChange || !f.Once {
			lv.log.Warn(f.Check, "component", "settings", "setting", f.Setting, "problem", f.String())
		}
	}
}

// CheckFounding returns an error if a finding forbids the configuration with which this node is about to found a cluster.
func (lv *Live) CheckFounding() error {
	return new(lv.settingsBase()).Refuse(lv.findings())
}

// CheckReload logs the findings of the node's edited configuration.
func (lv *Live) CheckReload(next config.Config) {
	in, running := lv.inputs()
	live, err := next.WithStored(running.newest)
	if err != nil {
		lv.log.Warn("the newest settings do not go with the edited configuration", "component", "settings", "error", err,
			"consequence", "after a restart, this node refuses all requests")
		live = config.LiveSettings{Config: next}
	}
	in.Own, in.Live = &next, &live
	lv.logFindings(config.Check(in), false)
}

// Uncured returns a note for each finding in force for which new settings would be refused.
func (lv *Live) Uncured() (notes []string) {
	for _, f := range config.Abridged(lv.findings()) {
		if f.Refused {
			notes = append(notes, "the settings have a finding, so the nodes refuse every apply that keeps it, and any request that it would let in: "+f.String())
		}
	}
	return notes
}
