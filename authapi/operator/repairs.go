package operator

import (
	"context"

	"sluice/authapi/account/organization"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// repair is one call of an operator.
type repair struct {
	*Service
	by   Operator
	note string
}

// audit returns an event that names the operator.
func (r repair) audit(name, organizationID, subjectType, subjectID string, detail ...string) []state.AuditEvent {
	return []state.AuditEvent{r.by.event(r.cfg.Clock(), name, organizationID, subjectType, subjectID, noted(r.note, detail...)...)}
}

func (r repair) now() int64 { return r.cfg.Clock().UnixMilli() }

func (r repair) propose(ctx context.Context, cmd state.Command) error {
	if err := checkNote(r.note); err != nil {
		return err
	}
	_, err := r.commit(ctx, cmd)
	return operatorError(err)
}

// lookUpOrganization finds an organization that is about to be changed, even a deleted one.
func (s *Service) lookUpOrganization(id string) (Organization, error) {
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return Organization{}, operatorError(err)
	}
	return s.FindOrganization(id)
}

// CreateOrganization creates an organization without members.
func (s *Service) CreateOrganization(ctx context.Context, by Operator, name, note string) (Organization, error) {
	r := repair{s, by, note}
	name, err := checkOrganizationName(name)
	if err != nil {
		return Organization{}, err
	}
	org := state.Organization{ID: web.NewID(web.IDOrganization, r.cfg.Clock()), Name: name, CreatedAt: r.now()}
	err = r.propose(ctx, state.CreateOrg{
		Organization: org, Actor: &asOperator, Audit: r.audit("organization.created", org.ID, replica.KindOrganization, org.ID, "name", name),
	})
	if err != nil {
		return Organization{}, err
	}
	return r.showOrganization(&org)
}

func checkOrganizationName(given string) (string, error) {
	name, wrong := web.CheckName(given)
	if name == DefaultOrgName { // the commands would take it for the other one
		wrong = "is that of the operators' own organization: choose another"
	}
	if wrong != "" {
		return "", web.Invalid("name", wrong)
	}
	return name, nil
}

// RenameOrganization gives an organization another name.
func (s *Service) RenameOrganization(ctx context.Context, by Operator, id, name, note string) (org Organization, err error) {
	r := repair{s, by, note}
	if org, err = r.lookUpOrganization(id); err != nil {
		return org, err
	}
	if id != DefaultOrgID || name != DefaultOrgName {
		if name, err = checkOrganizationName(name); err != nil {
			return org, err
		}
	}
	if ctx, err = r.withOrganization(ctx, by, id); err != nil {
		return org, operatorError(err)
	}
	org.Name = name
	return org, r.propose(ctx, state.UpdateOrg{
		OrganizationID: id, Actor: asOperator, Name: &name, At: r.now(),
		Audit: r.audit("organization.updated", id, replica.KindOrganization, id, "name", name),
	})
}

// KeyTag returns a key's entity tag, for [Service.UpdateKeyIf].
func (s *Service) KeyTag(name string) (string, error) {
	key, err := s.lookUpKey(name)
	if err != nil {
		return "", operatorError(err)
	}
	return key.ETag(), nil
}

// UpdateKeyIf changes the fields of a key that req has. As with [Service.SetKeyLimit], a limit may be above the plan.
// It returns a 409 if the key no longer has this entity tag. The tag "" matches every key.
func (s *Service) UpdateKeyIf(ctx context.Context, by Operator, name, tag string, req organization.UpdateKeyRequest, note string) (Key, error) {
	r := repair{s, by, note}
	key, err := r.lookUpKey(name)
	if err != nil {
		return Key{}, operatorError(err)
	}
	cmd, detail, err := organization.KeyUpdate(r.cfg.Settings.Live(), r.cfg.Clock(), key, req)
	if err != nil {
		return Key{}, err
	}
	if err := organization.CheckUpdate(key, &cmd); err != nil {
		return Key{}, err
	}
	if cmd.Scopes != nil {
		if err := r.checkGrant(key.OrganizationID, *cmd.Scopes, key.Scopes); err != nil {
			return Key{}, err
		}
	}
	if detail == nil {
		return r.operatorKey(key)
	}
	descendants := organization.ReadDescendants(r.cfg.State, key, r.cfg.Clock())
	cmd.Actor = asOperator
	cmd.Audit = r.audit("api_key.updated", key.OrganizationID, replica.KindKey, key.ID, detail...)
	if tag != "" {
		cmd.IfMatch = []string{tag}
	}
	if err := r.propose(ctx, cmd); err != nil {
		if now, _ := s.KeyTag(name); tag != "" && now != "" && now != tag { // on this listener, a 412 asks whether the level may rise
			return Key{}, web.Conflict("the key has changed since it was read")
		}
		return Key{}, err
	}
	changed, err := r.changedKey(key.ID, "")
	changed.AffectedKeys = descendants.Affected(nil)
	return changed, err
}

// CountKeys sums up an organization's keys.
func (s *Service) CountKeys(organizationID string) (organization.KeyStats, error) {
	s.cfg.Cluster.CatchUpToRead()
	if _, err := s.FindOrganization(organizationID); err != nil {
		return organization.KeyStats{}, err
	}
	return organization.CountKeys(s.cfg.State, s.cfg.KeyUsage, organizationID, organization.KeyFilter{}, s.cfg.Clock())
}
