package operator

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"sluice/authapi/account/organization"
	"sluice/authapi/credential"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// KeyRequest describes a key that an operator creates.
type KeyRequest struct {
	organization.CreateKeyRequest
	Note string `json:"note,omitempty"` // for the audit log, at most 500 bytes
}

// The organization of a key whose request names none.
const (
	DefaultOrgID   = state.DefaultOrgID
	DefaultOrgName = state.DefaultOrgName
)

var asOperator = state.Actor{Operator: true}

// CreateKey creates a key in any organization, or in the default one if req names none. The result has the secret.
// The key's limit may be above the plan, as with [Service.SetKeyLimit].
func (s *Service) CreateKey(ctx context.Context, by Operator, req KeyRequest) (Key, error) {
	req.OrganizationID = cmp.Or(req.OrganizationID, state.DefaultOrgID)
	now := s.cfg.Clock()
	key := state.APIKey{
		ID: web.NewID(web.IDKey, now), OrganizationID: req.OrganizationID, CreatedBy: state.ByOperator, Environment: credential.EnvLive,
		CreatedAt: now.UnixMilli(),
	}
	if err := organization.FillKey(s.cfg.Settings.Live(), now, &key, req.CreateKeyRequest); err != nil {
		return Key{}, err
	}
	if !web.PlainID(key.OrganizationID) {
		return Key{}, errNoSuchOrganization()
	}
	if err := checkNote(req.Note); err != nil {
		return Key{}, err
	}
	if err := s.checkGrant(key.OrganizationID, key.Scopes, nil); err != nil {
		return Key{}, err
	}
	ctx, err := s.withOrganization(ctx, by, key.OrganizationID)
	if err != nil {
		return Key{}, operatorError(err)
	}
	secret, hash, prefix := s.cfg.Credentials.NewKey(key.Environment)
	key.Hash, key.Prefix = hash[:], prefix
	err = s.proposeForKey(ctx, req.Note, errNoSuchOrganization(), state.CreateKey{Key: key, Actor: asOperator, Audit: []state.AuditEvent{
		by.event(now, "api_key.created", key.OrganizationID, replica.KindKey, key.ID, noted(req.Note, organization.CreatedDetail(&key)...)...),
	}})
	if err != nil {
		return Key{}, err
	}
	return s.changedKey(key.ID, secret)
}

// checkGrant refuses scopes that a key of a self-service organization would not have at any route. It binds operators too, because
// the customer can edit that key. had are the key's present scopes.
func (s *Service) checkGrant(organizationID string, scopes, had []string) error {
	unlisted, err := organization.UnlistedScopes(s.cfg.State, s.cfg.Cluster, s.cfg.Settings.Live(), organizationID, scopes, had)
	if err != nil || unlisted == nil {
		return operatorError(err)
	}
	return web.Invalid("scopes", "must not have "+unlistedAdvice(unlisted))
}

// unlistedAdvice names scopes that a self-service organization lacks, and the cures. The safe cure comes first.
func unlistedAdvice(unlisted []string) string {
	return strings.Join(unlisted, " ") + ", which only a seller can grant. Create the key in the organization default, " +
		"or make the user a member of default with `sluice member add`. Or add the scope to scopes.self_service: every account then gets it"
}

// withOrganization returns the context for a change that an empty organization can take. The first such change stores the default
// organization, which until then only [organization.Read] finds. From then on, a restore needs --force.
func (s *Service) withOrganization(ctx context.Context, by Operator, id string) (context.Context, error) {
	if id != state.DefaultOrgID {
		return ctx, nil
	}
	if org, err := s.cfg.State.Organization(id); err != nil || org != nil {
		return ctx, err
	}
	now := s.cfg.Clock()
	return replica.After(ctx, state.CreateDefaultOrg{At: now.UnixMilli(), Audit: []state.AuditEvent{
		by.event(now, "organization.created", id, replica.KindOrganization, id, "name", state.DefaultOrgName),
	}}), nil
}

// SetKeyEnabled switches a key and its descendants off or on. The organization cannot enable a key that an operator has disabled.
func (s *Service) SetKeyEnabled(ctx context.Context, by Operator, name string, enabled bool, note string) (Key, error) {
	key, err := s.lookUpKey(name)
	if err != nil {
		return Key{}, operatorError(err)
	}
	if err := organization.CheckEnable(key); enabled && key.RevokedAt == 0 && err != nil {
		return Key{}, err
	}
	descendants := organization.ReadDescendants(s.cfg.State, key, s.cfg.Clock())
	detail := noted(note, "changed", "enabled", "enabled", strconv.FormatBool(enabled))
	err = s.proposeForKey(ctx, note, errNoSuchKey(), state.UpdateKey{KeyID: key.ID, Actor: asOperator, Enabled: &enabled, Audit: []state.AuditEvent{
		by.event(s.cfg.Clock(), "api_key.updated", key.OrganizationID, replica.KindKey, key.ID, detail...),
	}})
	if err != nil {
		return Key{}, err
	}
	changed, err := s.changedKey(key.ID, "")
	changed.AffectedKeys = descendants.Affected(nil)
	return changed, err
}

// RotateKey gives a key a new secret, which the result has. The previous secret works for graceSeconds more.
func (s *Service) RotateKey(ctx context.Context, by Operator, name string, graceSeconds int64, note string) (Key, error) {
	key, err := s.lookUpKey(name)
	if err != nil {
		return Key{}, operatorError(err)
	}
	now := s.cfg.Clock()
	if err := organization.CheckRotate(key, now); err != nil {
		return Key{}, err
	}
	until, err := organization.GraceEnd(now, graceSeconds)
	if err != nil {
		return Key{}, err
	}
	secret, hash, prefix := s.cfg.Credentials.NewKey(key.Environment)
	detail := noted(note, "grace_period_seconds", strconv.FormatInt(graceSeconds, 10))
	err = s.proposeForKey(ctx, note, errNoSuchKey(), state.RotateKey{
		KeyID: key.ID, Actor: asOperator, OldHash: key.Hash, NewHash: hash[:], NewPrefix: prefix, At: now.UnixMilli(), PreviousUntil: until,
		Audit: []state.AuditEvent{by.event(now, "api_key.rotated", key.OrganizationID, replica.KindKey, key.ID, detail...)},
	})
	if err != nil {
		return Key{}, err
	}
	return s.changedKey(key.ID, secret)
}

// proposeForKey proposes a command whose actor is an operator. It returns gone if the key or its organization has ended.
func (s *Service) proposeForKey(ctx context.Context, note string, gone error, cmd state.Command) error {
	if err := checkNote(note); err != nil {
		return err
	}
	_, err := s.commit(ctx, cmd)
	if replica.RefusedWith(err, state.CodeNotFound) || replica.RefusedWith(err, state.CodeForbidden) {
		return gone
	}
	return operatorError(err)
}

// changedKey reads a key that this node has just changed. It needs no leader, so an election cannot lose the secret.
func (s *Service) changedKey(id, secret string) (Key, error) {
	key, err := s.cfg.State.Key(id)
	if err != nil {
		return Key{}, err
	}
	if key == nil {
		return Key{}, errNoSuchKey()
	}
	shown, err := s.operatorKey(key)
	shown.Key = secret
	return shown, err
}
