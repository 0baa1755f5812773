package settings

import (
	"context"
	"errors"

	"sluice/node/base/logging"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/raftfsm/state"
)

const (
	maxSettingsRequest = state.MaxSettingsText + 4<<10
	maxSettingsAnswer  = 64 << 10
	// maxReportedProblems bounds what a node says about settings that do not fit its configuration.
	maxReportedProblems = 20
)

// settingsRequest asks whether settings fit a node's configuration. Keys are on the wire between versions: never reuse a number.
type settingsRequest struct {
	Source string `cbor:"1,keyasint"` // the document's name in problems
	Text   string `cbor:"2,keyasint"`
	// FromFile means that the text is the caller's settings_file. The node's own file must then have the same text.
	FromFile bool `cbor:"3,keyasint,omitempty"`
	// Stored is set for a version from a backup, and lacks the text.
	Stored *state.Settings `cbor:"4,keyasint,omitempty"`
}

// settingsReply lists the conflicts with the node's configuration, one per line.
type settingsReply struct {
	Problems []string `cbor:"1,keyasint"`
}

// serveSettings tells a peer whether settings fit this node's configuration.
func (lv *Live) serveSettings(_ context.Context, _ string, req settingsRequest) (settingsReply, error) {
	base := lv.settingsBase()
	if req.FromFile {
		if err := sameFile(base.SettingsFile, req.Text); err != nil {
			return settingsReply{Problems: []string{logging.Clip(err.Error(), 500)}}, nil
		}
	}
	err := lv.check(base, req)
	var wrong *config.ConfigError
	if !errors.As(err, &wrong) {
		return settingsReply{}, err
	}
	var reply settingsReply
	for _, m := range wrong.Mistakes[:min(len(wrong.Mistakes), maxReportedProblems)] {
		reply.Problems = append(reply.Problems, logging.Clip(m.String(), 500))
	}
	return reply, nil
}

// check returns why this node could not run the settings, or nil.
func (lv *Live) check(base config.Config, req settingsRequest) error {
	if req.Stored == nil {
		_, err := base.WithSettings(logging.Clip(req.Source, maxSettingsSource), req.Text)
		return err
	}
	stored := *req.Stored
	stored.Text = req.Text
	if running := lv.now.Load(); running.newest == stored {
		return running.problem // Adopt would not read its files again
	}
	_, err := base.WithStored(stored)
	return err
}

// settingsBase is this node's own configuration as it is now.
func (lv *Live) settingsBase() config.Config {
	lv.mu.Lock()
	defer lv.mu.Unlock()
	return lv.base
}

const pathSettings = "/v1/settings"

func (lv *Live) serveApplied(ctx context.Context, index uint64) error {
	if err := lv.fsm.WaitApplied(ctx, index); err != nil {
		return err
	}
	lv.Adopt() // whoever waits for a change wants it to be in force
	return nil
}

// Register adds the calls of this package to the server for peers.
func (lv *Live) Register(s *peer.Server) {
	s.HandleApplied(lv.serveApplied)
	peer.Handle(s, pathSettings, peer.Members, maxSettingsRequest, lv.serveSettings)
	peer.Handle(s, pathExplain, peer.Members, maxExplainRequest, func(_ context.Context, _ string, req ExplainRequest) (ExplainReply, error) {
		return lv.Explain(req)
	})
}
