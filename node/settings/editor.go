package settings

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"sluice/authapi"
	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/effects"
	"sluice/node/membership"
	"sluice/raftfsm/state"
)

// EditorConfig is what NewEditor needs. All fields are required.
type EditorConfig struct {
	Self       string // this node's id
	Log        *slog.Logger
	Network    *peer.Network
	Replica    *consensus.Replica
	Membership *membership.Membership
	Settings   *Live
	API        func() *authapi.Server // the API's server, which exists before Raft starts
}

// Editor changes the settings of the whole cluster. It is safe for concurrent use.
type Editor struct {
	cfg EditorConfig
}

// NewEditor returns an editor that works through this node.
func NewEditor(c EditorConfig) *Editor {
	return &Editor{cfg: c}
}

// settingsReadBound is how long a read of the settings waits to catch up with the leader.
const settingsReadBound = 500 * time.Millisecond

// CatchUp tries to make earlier changes through any node visible on this one. Without a leader, it gives up after a short wait.
func (e *Editor) CatchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, settingsReadBound)
	defer cancel()
	if err := e.cfg.Replica.Freshness().CatchUp(ctx); err != nil {
		e.cfg.Log.Debug("settings read without catching up", "component", "settings", "error", err)
	}
	e.cfg.Settings.Adopt()
}

// Propose makes a document the cluster's settings, if expected is still the newest version. It returns once they are in force on this node.
func (e *Editor) Propose(ctx context.Context, by operator.Operator, c Change, expected uint64) (adminapi.SettingsApplied, error) {
	return e.propose(ctx, by, c, expected, "")
}

// propose checks and stores a version. Without a fileDigest, the version keeps that of the one before it.
func (e *Editor) propose(ctx context.Context, by operator.Operator, c Change, expected uint64, fileDigest string) (adminapi.SettingsApplied, error) {
	source, text := c.Source, c.Text
	s := state.Settings{Version: expected + 1, Text: text, FileDigest: fileDigest}
	if c.Restores != nil {
		s.Rollback, s.Restores = true, *c.Restores
	}
	caller := ctx
	ctx, cancel := context.WithTimeout(ctx, consensus.ProposeTimeout)
	defer cancel()
	if err := e.cfg.Replica.Freshness().CatchUp(ctx); err != nil {
		return adminapi.SettingsApplied{}, err
	}
	e.cfg.Settings.Adopt()
	plan, err := e.cfg.Settings.plan(c)
	if err != nil {
		return adminapi.SettingsApplied{}, err
	}
	out := adminapi.SettingsApplied{SettingsPlan: plan.SettingsPlan}
	out.Effects = []effects.Effect{}
	if plan.Version != expected {
		return out, errSettingsMoved(plan.Version, expected)
	}
	if plan.NeedsPrune && !c.Prune {
		return out, errNeedsPrune(source, plan.removal)
	}
	// A file's text is stored even if it is in force already, so that the cluster remembers the file.
	fromFile := s.FileDigest != ""
	if !fromFile {
		if plan.Same {
			return out, nil
		}
		s.FileDigest = e.cfg.Settings.Newest().FileDigest
	}
	unheard, err := e.askSettings(ctx, settingsRequest{Source: source, Text: text, FromFile: fromFile})
	if err != nil {
		return out, err
	}
	next, err := e.cfg.Settings.settingsBase().WithSettings(source, text)
	if err != nil {
		return out, err
	}
	if err := e.raiseLevel(ctx, next.Level(), len(unheard) == 0); err != nil {
		return out, err
	}
	out.Notes = append(out.Notes, unheard...)
	s.Templates = next.Templates()
	if err := e.cfg.API().Operator.PutSettings(ctx, by, s, changesText(plan.Changes)); err != nil {
		if refusal, ok := errors.AsType[*state.Refusal](err); ok && refusal.Code == state.CodeConflict {
			e.CatchUp(ctx)
			return out, errSettingsMoved(e.cfg.Settings.Newest().Version, expected)
		}
		return out, err
	}
	e.cfg.Settings.Adopt()
	out.Version, out.Applied = s.Version, true
	e.cfg.Settings.addEffects(caller, &out.SettingsPlan, plan.before, plan.after) // only now, so that they cannot delay the change
	return out, nil
}

// raiseLevel raises the cluster's level if the settings need that. A member that is down, or goes back to its previous version,
// could otherwise not read them. accepted means that every member has checked the text.
func (e *Editor) raiseLevel(ctx context.Context, level uint64, accepted bool) error {
	switch {
	case level <= max(e.cfg.Settings.fsm.Level(), state.Floor):
		return nil
	case !accepted:
		return web.NewAdminProblem(http.StatusConflict, "conflict",
			fmt.Sprintf("these settings require level %d; apply them when every member runs this version and answers", level))
	}
	_, err := e.cfg.Replica.Propose(ctx, consensus.NewRequestID(), state.RaiseLevel{Level: level})
	return err
}

// askSettings asks every member to check settings before they are proposed. A member that does not answer only causes a
// note, because settings must be changeable while a node is down.
func (e *Editor) askSettings(ctx context.Context, req settingsRequest) (notes []string, err error) {
	for _, reply := range e.askMembers(ctx, req) {
		who := e.describe(reply.Node)
		switch {
		case reply.Err != nil:
			notes = append(notes, notAsked(who, reply.Err))
		case len(reply.Value.Problems) > 0:
			detail := who + " cannot take these settings"
			if next, err := e.cfg.Settings.settingsBase().WithSettings(req.Source, req.Text); err == nil && next.Level() > max(e.cfg.Settings.fsm.Level(), state.Floor) {
				// The cure comes first, because the status cuts a long message off.
				detail += fmt.Sprintf("; they require level %d, so upgrade every member first. Its version says", next.Level())
			}
			detail += ": " + strings.Join(reply.Value.Problems, "; ")
			return nil, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", detail)
		}
	}
	return notes, nil
}

// askMembers returns what each member finds wrong with settings. Whatever changes the newest settings calls it first.
func (e *Editor) askMembers(ctx context.Context, req settingsRequest) []peer.Reply[settingsReply] {
	return peer.AskAll(ctx, e.cfg.Network.Client(), e.cfg.Membership.Members(), pathSettings, req, maxSettingsAnswer, e.cfg.Settings.serveSettings)
}

func (e *Editor) describe(id string) string {
	return fmt.Sprintf("node %s (%s)", id, e.cfg.Membership.NodeNames()[id])
}

// notAsked returns the note about a member that has not responded.
func notAsked(who string, err error) string {
	return fmt.Sprintf("%s was not asked (%v): if these settings conflict with its configuration, it refuses all requests", who, peer.RootCause(err))
}
