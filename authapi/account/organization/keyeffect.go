package organization

import (
	"encoding/json"
	"fmt"
	"time"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// A change of a key does what was asked, or is refused. There is one exception: a limit above the plan's is stored, because the plan
// may change. So every answer shows the limits in force.

// Sources of a limit in force.
const (
	SourceKey     = "key"     // the key's own limit
	SourceMaker   = "maker"   // the limit of a key that this one descends from; both spend from it
	SourcePlan    = "plan"    // the plan of the key's owner or organization
	SourceDefault = "default" // the limit of keys in organizations without a plan
)

// EffectiveLimit is a limit that a key's requests have to pass.
type EffectiveLimit struct {
	RateLimitBody
	Source string  `json:"source"`
	Plan   *string `json:"plan"` // nil unless Source is SourcePlan
	// SharedWith is the id of the maker whose requests spend from the same limit, or nil.
	SharedWith *string `json:"shared_with"`
}

// AccountOf reads what decides the limits of an owner in org. owner is "" for keys without one.
func AccountOf(from replica.State, org *state.Organization, owner string, now time.Time) (policy.Account, error) {
	record, err := replica.OwnerOf(from, org.ID, owner)
	return policy.Account{Organization: org, Owner: record, Now: now}, err
}

// EffectiveLimits returns the limits in force for a key, the tightest in the long run first.
func EffectiveLimits(set *policy.Settings, k *state.APIKey, a policy.Account) []EffectiveLimit {
	var list []EffectiveLimit
	for _, l := range set.LimitsInForce(k, a) {
		shown := EffectiveLimit{RateLimitBody: *RateLimitOf(l.Rule.Limit, l.Rule.Window), Source: SourceKey, Plan: web.TextOrNull(l.Plan)}
		if l.KeyID != k.ID {
			shown.Source, shown.SharedWith = SourceMaker, &l.KeyID
		}
		switch {
		case l.Plan != "":
			shown.Source = SourcePlan
		case !l.Own:
			shown.Source = SourceDefault
		}
		list = append(list, shown)
	}
	return list
}

// refuseInherited returns a 403 if the request asks for no expiry, no limit or an empty value of one of KeyFields, and the new key
// inherits a value from the calling key.
func refuseInherited(c *edge.Call, req *KeyFields, key *state.APIKey) error {
	if c.Principal.Method != credential.MethodAPIKey {
		return nil
	}
	body, err := c.Body()
	if err != nil {
		return err
	}
	var asked struct {
		ExpiresAt json.RawMessage `json:"expires_at"`
		RateLimit json.RawMessage `json:"rate_limit"`
	}
	if err := json.Unmarshal(web.TrimBOM(body), &asked); err != nil {
		return err // the body has been decoded before
	}
	var field string
	switch {
	case string(asked.ExpiresAt) == string(jsonNull) && key.ExpiresAt != 0:
		field = "expires_at"
	case string(asked.RateLimit) == string(jsonNull) && key.RateLimit != 0:
		field = "rate_limit"
	default:
		field = req.emptiedIn(key)
	}
	if field == "" {
		return nil
	}
	return errBeyond(fmt.Sprintf("the calling key has %s, so it cannot create a key without it; omit the field to inherit the value", field))
}

// CheckEnable returns a 409 if enabling the key would not make it work, because one of its makers is disabled.
func CheckEnable(key *state.APIKey) error {
	if key.Makers == nil || key.Makers.DisabledBy == "" {
		return nil
	}
	return web.Conflict(fmt.Sprintf("the key descends from %s, which is disabled; enable that key first", key.Makers.DisabledBy))
}

// CheckUpdate returns a 409 if the key's makers would keep an update from having its effect, whoever asks for it.
func CheckUpdate(key *state.APIKey, cmd *state.UpdateKey) error {
	if cmd.Enabled != nil && *cmd.Enabled {
		return CheckEnable(key)
	}
	if key.Suspended() && cmd.Owner != nil && *cmd.Owner == "" {
		return web.Conflict("without an owner the key would be revoked, as its parent key is; enable the key first")
	}
	return nil
}

// checkEffect refuses an update that the rules would store, but that would not have the effect that it asks for. cmd has its actor.
func (s *Service) checkEffect(c *edge.Call, key *state.APIKey, cmd *state.UpdateKey) error {
	if err := CheckUpdate(key, cmd); err != nil {
		return err
	}
	if makers := key.Makers; makers != nil && cmd.Actor.KeyID != "" { // a user may give a key more than its makers have
		after := *key
		after.Change(cmd.Scopes, cmd.ExpiresAt, false, nil)
		makers.Bind(&after)
		if cmd.ExpiresAt != nil && after.ExpiresAt != *cmd.ExpiresAt || cmd.Scopes != nil && !state.ScopeCovers(after.Scopes, *cmd.Scopes) {
			return errBeyond("the key would outlive its parent key, or have scopes that its parent has lost; only a signed-in user can allow that")
		}
	}
	if !cmd.SetRateLimit || cmd.RateLimit == 0 {
		return nil
	}
	a, err := s.keysAccount(key, c.Now)
	if err != nil {
		return err
	}
	after := *key
	after.ChangeLimit(cmd.RateLimit, cmd.RateWindow, true)
	if !key.RateCapped && after.RateCapped && c.Settings.AbovePlan(key, a) {
		if first := EffectiveLimits(c.Settings, &after, a)[0]; first.Source == SourcePlan || first.Source == SourceDefault {
			return errBeyond(fmt.Sprintf("only an operator can raise this limit: the key has %v, and after this change it would get %v; "+
				"to give up the raised limit, set rate_limit to null", RateLimitOf(key.RateLimit, key.RateWindow), first.RateLimitBody))
		}
	}
	return nil
}

// mayExtend refuses a key with an owner that extends the life of a key with another limit, such as an expired trial key. The owner would
// gain that limit.
func (s *Service) mayExtend(c *edge.Call, key *state.APIKey, expiresAt int64) error {
	if c.Principal.Owner == "" || state.Sooner(key.ExpiresAt, expiresAt) == expiresAt || key.CreatedBy == c.Principal.KeyID {
		return nil
	}
	caller, err := s.cfg.State.Key(c.Principal.KeyID)
	if err != nil || caller == nil { // the rules refuse an actor that is gone
		return err
	}
	own, _ := caller.Limits()
	if other, _ := key.Limits(); other.KeyID != own.KeyID {
		return errBeyond("a key with an owner can extend only the keys that spend from the same limit")
	}
	return nil
}
