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

// checkStart runs the checks for the first time. A start that is refused leaves no record, so the next one is refused too.
func (lv *Live) checkStart() error {
	in, running := lv.inputs()
	found := config.Check(in)
	if err := config.RefuseEdit(in, running.version, found, new(lv.data.LastRun())); err != nil {
		return err
	}
	lv.accept(in, running, found)
	return nil
}

// findings returns the findings of the settings in force. The caller must not change the result.
func (lv *Live) findings() []config.Finding {
	lv.review.mu.Lock()
	defer lv.review.mu.Unlock()
	if in, running := lv.inputs(); running != lv.review.of {
		lv.accept(in, running, config.Check(in))
	}
	return lv.review.found
}

// accept logs the new findings, and records all of them for the next start. The caller holds review.mu unless it is New.
func (lv *Live) accept(in config.Inputs, running *runningSettings, found []config.Finding) {
	lv.logFindings(config.Without(found, lv.review.found))
	lv.review.of, lv.review.found = running, found
	if running.problem != nil { // nothing runs
		return
	}
	if err := lv.data.SetLastRun(config.RecordRun(in, running.version, found)); err != nil {
		lv.log.Warn("cannot store the result of the checks", "component", "settings", "error", err)
	}
}

func (lv *Live) logFindings(found []config.Finding) {
	for _, f := range config.Abridged(config.ToLog(found, new(lv.data.LastRun()))) {
		lv.log.Warn(f.Check, "component", "settings", "setting", f.Setting, "problem", f.String())
	}
}

// CheckFounding returns an error if a finding forbids the configuration with which this node is about to found a cluster.
func (lv *Live) CheckFounding() error {
	return config.RefuseFounding(new(lv.settingsBase()), lv.findings())
}

// CheckReload runs the checks on the node's edited configuration. It returns an error if a start with it would be refused.
func (lv *Live) CheckReload(next config.Config) error {
	lv.findings() // the record must be up to date
	in, running := lv.inputs()
	in.Own = &next
	version := running.newest.Version
	live, err := next.WithStored(running.newest)
	if err != nil {
		lv.log.Warn("the newest settings do not go with the edited configuration", "component", "settings", "error", err,
			"consequence", "after a restart, this node refuses all requests")
		live, version = config.LiveSettings{Config: next}, 0
	}
	in.Live = &live
	found := config.Check(in)
	if err := config.RefuseEdit(in, version, found, new(lv.data.LastRun())); err != nil {
		return err
	}
	lv.logFindings(found)
	return nil
}

// Tolerated returns a note for each finding that is accepted only because it is not new.
func (lv *Live) Tolerated() (notes []string) {
	for _, f := range config.Abridged(lv.findings()) {
		if f.Refused {
			notes = append(notes, config.Tolerated(f))
		}
	}
	return notes
}
