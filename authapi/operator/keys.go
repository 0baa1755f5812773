package operator

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/account/organization"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Key is an API key as operators see it.
type Key struct {
	organization.KeyBody
	RevokedAt *string `json:"revoked_at"`
	// AbovePlan is true if the key's own limit lets it send more than its plan allows.
	AbovePlan bool `json:"above_plan"`
	// Undoable is true in the result of RevokeKey if the key can be reinstated.
	Undoable bool `json:"undoable,omitempty"`
}

// RevokedKeys is the result of RevokeKeys.
type RevokedKeys struct {
	OrganizationID string `json:"organization_id"`
	Revoked        int    `json:"revoked"`
	// UndoSince is the start of the run, with which [Service.ReinstateKeys] finds these keys; "" if none can be reinstated.
	UndoSince string `json:"undo_since,omitempty"`
}

func errNoSuchKey() *web.Problem {
	return web.NewProblem(http.StatusNotFound, "not_found", "there is no such API key")
}

func (s *Service) operatorKey(k *state.APIKey) (Key, error) {
	if err := organization.NewKeyStates(s.cfg.State, s.cfg.Clock()).Apply(k); err != nil {
		return Key{}, err
	}
	shown, err := s.operatorKeys([]*state.APIKey{k})
	if err != nil {
		return Key{}, err
	}
	return shown[0], nil
}

// operatorKeys returns keys as operators see them. It asks the other nodes only once for their uses.
func (s *Service) operatorKeys(keys []*state.APIKey) ([]Key, error) {
	ids := make([]string, len(keys))
	for i, k := range keys {
		ids[i] = k.ID
	}
	usage, err := s.cfg.KeyUsage(ids...)
	if err != nil {
		return nil, err
	}
	shown := make([]Key, len(keys))
	for i, k := range keys {
		org, err := s.cfg.State.Organization(k.OrganizationID)
		if err != nil {
			return nil, err
		}
		above, err := s.abovePlan(k)
		if err != nil {
			return nil, err
		}
		a, err := organization.AccountOf(s.cfg.State, cmp.Or(org, &state.Organization{}), k.Owner, s.cfg.Clock())
		if err != nil {
			return nil, err
		}
		body := organization.NewKeyBody(s.cfg.Settings.Live(), k, a, &usage[i])
		shown[i] = Key{KeyBody: *body, RevokedAt: web.TimeOrNull(k.RevokedAt), AbovePlan: above}
	}
	return shown, nil
}

// ListKeys lists the keys that are not revoked, by organization and age. query has search, limit and cursor, the
// filters of organization.ReadKeyFilter, and organization_id for those of one organization.
func (s *Service) ListKeys(query func(name string) string) (Page[Key], error) {
	of := query("organization_id")
	if of != "" {
		_, err := foundHere(s, func() (*state.Organization, error) { return organization.Read(s.cfg.State, of) })
		if errors.Is(err, ErrNoSubject) {
			err = errNoSuchOrganization()
		}
		if err != nil {
			return Page[Key]{}, err
		}
	}
	above := query("above_plan")
	if above != "" && above != "true" {
		return Page[Key]{}, web.Invalid("above_plan", "must be true, or left out")
	}
	filter, err := organization.ReadKeyFilter(s.cfg.Settings.Live(), query)
	if err != nil {
		return Page[Key]{}, err
	}
	now := s.cfg.Clock()
	texts := func(k *state.APIKey) []string {
		if k.RevokedAt != 0 || !filter.Selects(k, now) {
			return nil
		}
		return organization.SearchedTexts(k)
	}
	key := func(k *state.APIKey) string { return k.OrganizationID + "\x00" + k.ID }
	candidates := func(after string, limit int) ([]state.APIKey, error) {
		organization, id, _ := strings.Cut(after, "\x00")
		if above != "" {
			return s.keysAbovePlan(of, organization, id, limit)
		}
		if of != "" {
			return filter.Candidates(s.cfg.State, of, id, limit)
		}
		return s.cfg.State.AllKeys(organization, id, limit)
	}
	states := organization.NewKeyStates(s.cfg.State, now)
	found, err := listForOperator(s, "keys", of, query, func(after string, limit int) ([]state.APIKey, error) {
		keys, err := candidates(after, limit)
		for i := 0; i < len(keys) && err == nil; i++ {
			err = states.Apply(&keys[i])
		}
		return keys, err
	}, key, texts, func(k *state.APIKey) (*state.APIKey, error) { return k, nil })
	if err != nil {
		return Page[Key]{}, err
	}
	shown, err := s.operatorKeys(found.Data)
	return Page[Key]{Data: shown, NextCursor: found.NextCursor}, err
}

// lookUpKey finds a key by its id, or by its SHA-256 in hexadecimal digits.
func (s *Service) lookUpKey(name string) (*state.APIKey, error) {
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return nil, err
	}
	var key *state.APIKey
	hash, err := hex.DecodeString(name)
	switch {
	case err == nil && len(hash) == 32:
		if key, err = s.cfg.State.KeyByHash([32]byte(hash)); err == nil && key != nil {
			key, err = s.cfg.State.Key(key.ID) // with its metadata
		}
	case web.PlainID(name):
		key, err = s.cfg.State.Key(name)
	default:
		return nil, errNoSuchKey()
	}
	if err == nil && key == nil {
		err = errNoSuchKey()
	}
	return key, err
}

// FindKey returns a key by its id or its SHA-256 in hexadecimal, even if it is revoked.
func (s *Service) FindKey(name string) (Key, error) {
	key, err := s.lookUpKey(name)
	if err != nil {
		return Key{}, operatorError(err)
	}
	return s.operatorKey(key)
}

// RevokeKey revokes a key and stops all keys that descend from it, as state.RevokeKeyAndSuspend says.
// A revoked key that would come back together with others, or from a backup, then stays revoked.
// note goes into the audit log and may be "".
func (s *Service) RevokeKey(ctx context.Context, by Operator, name, note string) (Key, error) {
	if err := checkNote(note); err != nil {
		return Key{}, err
	}
	key, err := s.lookUpKey(name)
	if err != nil {
		return Key{}, operatorError(err)
	}
	revocable, deleted, err := replica.Revocable(s.cfg.State, key)
	if err != nil {
		return Key{}, err
	}
	if !revocable {
		return Key{}, web.NewProblem(http.StatusConflict, "conflict", "the API key has been revoked already")
	}
	descendants := organization.ReadDescendants(s.cfg.State, key, s.cfg.Clock())
	if err := s.revokeForOperator(ctx, by, key, note, revocationKind{deleted: deleted}); err != nil {
		return Key{}, operatorError(err)
	}
	since, err := s.undoableSince(key)
	if err != nil {
		return Key{}, err
	}
	revoked, err := s.FindKey(key.ID)
	revoked.Undoable = since != 0 && key.State(since) != state.KeyExpired
	revoked.Descendants = key.Made // the revocation has reset the count
	revoked.AffectedKeys = descendants.Affected(nil)
	return revoked, err
}

// revocationKind selects the command of revokeForOperator. The zero value revokes a key singly.
type revocationKind struct {
	deleted  bool  // a deletion has revoked the key
	amongAll bool  // all keys of the organization are revoked
	run      int64 // with amongAll, the result of startRun
}

// revokeForOperator revokes a key by its id, so that a thief cannot escape by rotating the key.
// It is refused with state.CodeNotFound only if the key is revoked already.
func (s *Service) revokeForOperator(ctx context.Context, by Operator, key *state.APIKey, note string, kind revocationKind) error {
	ctx, cancel := s.operatorContext(ctx)
	defer cancel()
	now := s.cfg.Clock()
	revoke := state.RevokeKey{KeyID: key.ID, Actor: state.Actor{Operator: true}, At: now.UnixMilli(), Audit: []state.AuditEvent{
		by.event(now, "api_key.revoked", key.OrganizationID, replica.KindKey, key.ID, noted(note, "name", key.Name)...),
	}}
	var cmd state.Command
	switch {
	case kind.deleted:
		cmd = state.RevokeDeletedKey{KeyID: key.ID, Audit: revoke.Audit}
	case kind.amongAll:
		cmd = state.RevokeKeyAmongAll{KeyID: key.ID, At: revoke.At, Audit: revoke.Audit, Run: kind.run}
	default:
		cmd = state.RevokeKeyAndSuspend(revoke)
	}
	_, err := s.cfg.Cluster.Propose(ctx, cmd)
	if replica.RefusedWith(err, state.CodeForbidden) {
		return s.revokeByHash(ctx, key, revoke)
	}
	return err
}

// revokeByHash revokes a key without an actor. An operator cannot be the actor in a deleted organization.
// If a rotation comes first, revokeByHash retries once.
func (s *Service) revokeByHash(ctx context.Context, key *state.APIKey, revoke state.RevokeKey) error {
	for range 2 {
		_, refusal := s.cfg.Cluster.Propose(ctx, withoutActor(key, revoke))
		if !replica.RefusedWith(refusal, state.CodeNotFound) && !replica.RefusedWith(refusal, state.CodeConflict) {
			return refusal
		}
		var err error
		if key, err = s.lookUpKey(key.ID); err != nil {
			return err
		}
		if key.RevokedAt != 0 {
			return refusal
		}
	}
	return web.NewProblem(http.StatusConflict, "conflict", "the API key "+key.ID+" was rotated meanwhile and is not revoked; try again")
}

// withoutActor returns the command that revokes a key by its present hash.
func withoutActor(key *state.APIKey, revoke state.RevokeKey) state.RevokeKeyBySecret {
	at := revoke.At
	if key.ExpiresAt != 0 {
		at = min(at, key.ExpiresAt-1) // the secret of a key that has expired ends nothing
	}
	return state.RevokeKeyBySecret{Hash: key.Hash, At: at, Audit: revoke.Audit}
}

// revokesAtOnce is how many keys are revoked at the same time.
const revokesAtOnce = 16

// RevokeKeys revokes all keys of an organization, with an event for each. After an error, some keys may remain; call it again.
func (s *Service) RevokeKeys(ctx context.Context, by Operator, organizationID, note string) (RevokedKeys, error) {
	done := RevokedKeys{OrganizationID: organizationID}
	if err := checkNote(note); err != nil {
		return done, err
	}
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return done, operatorError(err)
	}
	org, err := organization.Read(s.cfg.State, organizationID)
	if err != nil {
		return done, err
	}
	if org == nil {
		return done, errNoSuchOrganization()
	}
	run, err := s.startRun(ctx, organizationID)
	if err != nil {
		return done, operatorError(err)
	}
	var first int64 // by the log's time, which this node's clock may not match
	for after := ""; ; {
		keys, err := s.cfg.State.Keys(organizationID, after, organization.KeyPage)
		if err != nil || len(keys) == 0 {
			return done, err
		}
		after = keys[len(keys)-1].ID
		keys = slices.DeleteFunc(keys, func(k state.APIKey) bool { return k.RevokedAt != 0 }) // they ended with the key that made them
		for keys := range slices.Chunk(keys, revokesAtOnce) {
			times := make([]int64, len(keys))
			failures := replica.Failures(keys, func(i int) error {
				err := s.revokeForOperator(ctx, by, &keys[i], note, revocationKind{amongAll: true, run: run})
				if err == nil {
					times[i], err = s.undoableSince(&keys[i])
				}
				return err
			})
			for i, err := range failures {
				if err == nil {
					done.Revoked++
					first = state.Sooner(first, times[i])
					done.UndoSince = exactTimeOrEmpty(first)
				} else if !replica.RefusedWith(err, state.CodeNotFound) { // it ended meanwhile
					return done, operatorError(err)
				}
			}
		}
	}
}

func errNoSuchOrganization() *web.Problem {
	return web.NewProblem(http.StatusNotFound, "not_found", "there is no such organization")
}
