package operator

import (
	"cmp"
	"context"
	"strconv"

	"sluice/authapi/account/organization"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/limiter/calendar"
	"sluice/raftfsm/state"
)

// SetKeyLimit gives a key its own limit, which may be above its plan. With a zero limit, the key returns to the plan's
// limit. note goes into the audit log and may be "".
func (s *Service) SetKeyLimit(ctx context.Context, by Operator, name string, limit organization.RateLimitBody, note string) (Key, error) {
	if err := checkNote(note); err != nil {
		return Key{}, err
	}
	if limit != (organization.RateLimitBody{}) {
		if err := web.InvalidFields(organization.CheckRateLimit(limit)); err != nil {
			return Key{}, err
		}
	}
	key, err := s.lookUpKey(name)
	if err != nil {
		return Key{}, operatorError(err)
	}
	limit = *organization.RateLimitOf(limit.Limit, limit.RateWindow()) // the event has "1m" as seconds
	detail := noted(note, "changed", "rate_limit", "limit", strconv.FormatInt(limit.Limit, 10), "window_seconds", strconv.FormatInt(limit.WindowSeconds, 10))
	if limit.Window != "" {
		detail = append(detail, "window", calendar.Window(limit.RateWindow()).String())
	}
	_, err = s.commit(ctx, state.SetKeyLimit{KeyID: key.ID, RateLimit: limit.Limit, RateWindow: limit.RateWindow(), Audit: []state.AuditEvent{
		by.event(s.cfg.Clock(), "api_key.updated", key.OrganizationID, replica.KindKey, key.ID, detail...),
	}})
	if err != nil {
		return Key{}, operatorError(err)
	}
	return s.FindKey(key.ID)
}

// abovePlan reports whether a key may send more than its plan allows.
func (s *Service) abovePlan(k *state.APIKey) (bool, error) {
	if k.RateLimit == 0 || k.RevokedAt != 0 {
		return false, nil
	}
	org, err := s.cfg.State.Organization(k.OrganizationID)
	if err != nil || org == nil || org.DeletedAt != 0 {
		return false, err
	}
	a, err := organization.AccountOf(s.cfg.State, org, k.Owner, s.cfg.Clock())
	return s.cfg.Settings.Live().AbovePlan(k, a), err
}

// keysAbovePlan returns up to limit keys that are above their plan, after the key id of the organization org. If of is not "", it looks only at
// that organization. Plans change without the keys, so there is no index and the call may read every key.
func (s *Service) keysAbovePlan(of, org, id string, limit int) (found []state.APIKey, err error) {
	for org = cmp.Or(of, org); ; {
		keys, err := s.cfg.State.AllKeys(org, id, organization.KeyPage)
		if err != nil || len(keys) == 0 {
			return found, err
		}
		for i := range keys {
			if org, id = keys[i].OrganizationID, keys[i].ID; len(found) == limit || of != "" && org != of {
				return found, nil
			}
			above, err := s.abovePlan(&keys[i])
			if err != nil {
				return nil, err
			}
			if above {
				found = append(found, keys[i])
			}
		}
	}
}
