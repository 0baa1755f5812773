package organization

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const (
	scopeManageKeys = "api-keys:manage"
	// maxKeyLife bounds expires_at.
	maxKeyLife = 100 * 365 * 24 * time.Hour
)

// KeyBody is a key as its managers see it.
type KeyBody struct {
	ID             string         `json:"id"`
	Key            string         `json:"key,omitempty"` // once, in the answer that made it
	Prefix         string         `json:"prefix"`
	Name           string         `json:"name"`
	OrganizationID string         `json:"organization_id"`
	Scopes         []string       `json:"scopes"`
	Environment    string         `json:"environment"`
	RateLimit      *RateLimitBody `json:"rate_limit"`
	CreatedBy      string         `json:"created_by"`
	CreatedAt      string         `json:"created_at"`
	ExpiresAt      *string        `json:"expires_at"`
	LastUsedAt     *string        `json:"last_used_at"`
	LastUsedIP     *string        `json:"last_used_ip"`
	UsageCount     int64          `json:"usage_count"`
	RotatedAt      *string        `json:"rotated_at"`
	PreviousUntil  *string        `json:"previous_key_valid_until"`
	KeyFieldsBody
	// Descendants is the number of keys that stop working if this one is revoked.
	Descendants int64 `json:"descendants"`
	// AffectedKeys is set only in the answer to a change that has stopped or restricted other keys.
	AffectedKeys *AffectedKeys `json:"affected_keys"`
	// State is "enabled", "disabled", "expired" or "revoked". Only an enabled key works. [state.KeyAuth.Resolve] has the rules.
	State string `json:"state,omitempty"`
	// EffectiveLimits are the limits in force, the tightest in the long run first.
	EffectiveLimits []EffectiveLimit `json:"effective_limits"`
	// EffectiveScopes and EffectiveOwner are what rules and applications get. They are nil unless scopes.self_service decides them.
	EffectiveScopes *[]string `json:"effective_scopes"`
	EffectiveOwner  *string   `json:"effective_owner"`
}

// NewKeyBody returns a key as the API shows it, without its secret. k has been through [KeyStates.Apply].
func NewKeyBody(set *policy.Settings, k *state.APIKey, a policy.Account, usage *state.KeyUsage) *KeyBody {
	b := &KeyBody{
		ID: k.ID, Prefix: k.Prefix, Name: k.Name, OrganizationID: k.OrganizationID, Scopes: k.Scopes, Environment: k.Environment,
		CreatedBy: k.CreatedBy, CreatedAt: web.FormatTime(k.CreatedAt), ExpiresAt: web.TimeOrNull(k.ExpiresAt),
		LastUsedAt: web.TimeOrNull(usage.LastAt), LastUsedIP: web.TextOrNull(usage.LastIP), UsageCount: usage.Count,
		RotatedAt: web.TimeOrNull(k.RotatedAt), KeyFieldsBody: NewKeyFieldsBody(k), EffectiveLimits: EffectiveLimits(set, k, a),
		State: k.State(a.Now.UnixMilli()), Descendants: k.Made,
	}
	if b.Scopes == nil {
		b.Scopes = []string{}
	}
	if set.IsSelfService(a.Organization) {
		b.EffectiveScopes, b.EffectiveOwner = new(set.CountedScopes(true, k.Scopes)), new(k.OrganizationID)
	}
	if k.RateLimit > 0 && k.RateWindow > 0 {
		b.RateLimit = RateLimitOf(k.RateLimit, k.RateWindow)
	}
	if k.PreviousUntil > a.Now.UnixMilli() {
		b.PreviousUntil = web.TimeOrNull(k.PreviousUntil)
	}
	return b
}

// CreateKeyRequest is the body that creates a key.
type CreateKeyRequest struct {
	KeyFields
	Name           string         `json:"name"`
	OrganizationID string         `json:"organization_id"`
	Scopes         []string       `json:"scopes"`
	Environment    *string        `json:"environment"`
	ExpiresAt      *string        `json:"expires_at"`
	RateLimit      *RateLimitBody `json:"rate_limit"`
}

func (s *Service) handleCreateKey(c *edge.Call) error {
	var req CreateKeyRequest
	wrong := c.Decode(&req)
	if req.OrganizationID == "" && c.Principal.Method == credential.MethodAPIKey {
		req.OrganizationID = c.Principal.OrganizationID
	}
	// Permission before the rest of the body: a stranger learns nothing from how it is checked.
	var err error
	if wrong == nil && req.OrganizationID != "" {
		_, err = s.Allow(c, OpManageKeys, req.OrganizationID)
	} else {
		err = s.allowOwn(c, OpManageKeys)
	}
	if err != nil {
		return err
	}
	if wrong != nil {
		return wrong
	}
	key, err := s.newKey(c, req)
	if err != nil {
		return err
	}
	once, err := s.cfg.Idempotency.Begin(c)
	if err != nil {
		return err
	}
	defer once.End()
	secret, hash, prefix := s.cfg.Credentials.NewKey(key.Environment)
	key.Hash, key.Prefix = hash[:], prefix
	answer, err := s.newKeyBody(c, key)
	if err != nil {
		return err
	}
	answer.Key = secret
	record, err := once.Record(http.StatusCreated, answer)
	if err != nil {
		return err
	}
	res, err := c.Propose(state.CreateKey{
		Key: key, Actor: Actor(c, OpManageKeys, key.Scopes...), Idempotency: record,
		Audit: []state.AuditEvent{c.Event("api_key.created", key.OrganizationID, replica.KindKey, key.ID, CreatedDetail(&key)...)},
	})
	if err != nil {
		return err
	}
	if err := s.noteRepetition(c, &once, res, key.OrganizationID, Actor(c, OpManageKeys)); err != nil {
		return err
	}
	return once.Respond(res, http.StatusCreated, answer)
}

// newKeyBody returns a key that is about to be created as it will be shown. The answer is needed beforehand, because the command stores it.
func (s *Service) newKeyBody(c *edge.Call, key state.APIKey) (*KeyBody, error) {
	key.RateCapped = true
	if c.Principal.Owner != "" {
		maker, err := s.cfg.State.Key(c.Principal.KeyID)
		if err != nil {
			return nil, err
		}
		if maker != nil { // the rules refuse an actor that is gone
			key.Inherit(maker)
		}
	}
	a, err := s.keysAccount(&key, c.Now)
	if err != nil {
		return nil, err
	}
	states := NewKeyStates(s.cfg.State, c.Now)
	states.makers[key.CreatedBy] = state.Lineage{} // no need to read them: a caller whose makers stop it cannot create a key
	if err := states.Apply(&key); err != nil {
		return nil, err
	}
	return NewKeyBody(c.Settings, &key, a, &state.KeyUsage{}), nil
}

// newKey returns the key that a request describes, without a secret, if the caller may make it. What the request leaves out, a key's
// key inherits.
func (s *Service) newKey(c *edge.Call, req CreateKeyRequest) (state.APIKey, error) {
	bounds, err := s.bounds(c)
	if err != nil {
		return state.APIKey{}, err
	}
	key := state.APIKey{
		ID: web.NewID(web.IDKey, c.Now), OrganizationID: req.OrganizationID, CreatedBy: c.Principal.UserID, Environment: credential.EnvLive, CreatedAt: c.Now.UnixMilli(),
	}
	if c.Principal.Method == credential.MethodAPIKey {
		key.CreatedBy, key.ExpiresAt, key.Networks = c.Principal.KeyID, c.Principal.ExpiresAt, bounds.Networks
		key.Environment = c.Principal.Environment
	}
	if bounds.Owner != "" {
		key.Owner, key.Metadata, key.RateLimit, key.RateWindow = bounds.Owner, bounds.Metadata, bounds.RateLimit, bounds.RateWindow
	}
	if err := FillKey(c.Settings, c.Now, &key, req); err != nil {
		return key, err
	}
	if err := refuseInherited(c, &req.KeyFields, &key); err != nil {
		return key, err
	}
	if err := mayGrant(c, key.Scopes, key.ExpiresAt); err != nil {
		return key, err
	}
	if err := s.checkGrant(c, key.OrganizationID, key.Scopes, nil); err != nil {
		return key, err
	}
	if why := bounds.CheckSecret(&key); why != "" {
		return key, errBeyond(why)
	}
	if err := s.checkEnvironment(c, &key); err != nil {
		return key, err
	}
	return key, s.mayMakeKeys(c)
}

// FillKey copies a request's fields into key. It returns all mistakes at once.
func FillKey(set *policy.Settings, now time.Time, key *state.APIKey, req CreateKeyRequest) error {
	wrong := req.Fill(key)
	add := func(field, detail string) {
		if detail != "" {
			wrong = append(wrong, web.FieldError{Field: field, Detail: detail})
		}
	}
	var detail string
	key.Name, detail = web.CheckName(req.Name)
	add("name", detail)
	if req.OrganizationID == "" {
		add("organization_id", "is required")
	}
	key.Scopes, detail = set.CheckScopes(req.Scopes)
	add("scopes", detail)
	if req.Environment != nil {
		if key.Environment = *req.Environment; key.Environment != credential.EnvLive && key.Environment != credential.EnvTest {
			add("environment", `must be "live" or "test"`)
		}
	}
	if req.ExpiresAt != nil {
		key.ExpiresAt, detail = checkExpiry(*req.ExpiresAt, now)
		add("expires_at", detail)
	}
	if req.RateLimit != nil {
		key.RateLimit, key.RateWindow = req.RateLimit.Limit, req.RateLimit.RateWindow()
		wrong = append(wrong, CheckRateLimit(*req.RateLimit)...)
	}
	return web.InvalidFields(wrong)
}

// checkExpiry reads expires_at: in the future, cut to the whole seconds that answers show.
func checkExpiry(text string, now time.Time) (millis int64, wrong string) {
	millis, ok := web.ParseTime(text)
	if !ok {
		return 0, "must be a time as in RFC 3339, like 2030-01-02T15:04:05Z"
	}
	millis -= millis % 1000
	if millis <= now.UnixMilli() {
		return 0, "must be in the future"
	}
	if millis > now.Add(maxKeyLife).UnixMilli() {
		return 0, "must be within 100 years"
	}
	return millis, ""
}

// mayGrant refuses a key that wants to give what it does not have itself: scopes, or a longer life. A user who manages
// the organization may give everything.
func mayGrant(c *edge.Call, scopes []string, expiresAt int64) error {
	if c.Principal.Method != credential.MethodAPIKey {
		return nil
	}
	if !state.ScopeCovers(c.Principal.Scopes, scopes) {
		return errBeyond("the key would have scopes that the calling key does not have")
	}
	if own := c.Principal.ExpiresAt; own != 0 && (expiresAt == 0 || expiresAt > own) {
		return errBeyond("the key would outlive the calling key")
	}
	return nil
}

// mayMakeKeys refuses a key at the end of a chain of keys that made each other: the next one would open nothing.
func (s *Service) mayMakeKeys(c *edge.Call) error {
	if c.Principal.Method != credential.MethodAPIKey {
		return nil
	}
	maker := c.Principal.KeyID
	for range state.MaxKeyChain {
		key, err := s.cfg.State.Key(maker)
		if err != nil {
			return err
		}
		if key == nil {
			return nil // a user made the one before
		}
		maker = key.CreatedBy
	}
	return errBeyond(fmt.Sprintf("this chain of keys creating keys is already %d long; a user must create this key", state.MaxKeyChain))
}

func errBeyond(detail string) *web.Problem {
	return web.NewProblem(http.StatusForbidden, "forbidden", detail)
}

// managedKey returns the key named in the path, if the caller may manage it.
func (s *Service) managedKey(c *edge.Call) (*state.APIKey, error) {
	key, err := s.visibleKey(c, c.Param(0))
	if err == nil && key.RevokedAt != 0 {
		return nil, web.NotFound()
	}
	return key, err
}

// revocableKey is managedKey for a revocation. It also returns a revoked key that could come back, as replica.Revocable says.
func (s *Service) revocableKey(c *edge.Call) (key *state.APIKey, deleted bool, err error) {
	key, err = s.visibleKey(c, c.Param(0))
	if err != nil {
		return nil, false, err
	}
	revocable, deleted, err := replica.Revocable(s.cfg.State, key)
	if err == nil && !revocable {
		return nil, false, web.NotFound()
	}
	return key, deleted, err
}

// visibleKey is managedKey for any id. It also returns a revoked key.
func (s *Service) visibleKey(c *edge.Call, id string) (*state.APIKey, error) {
	key, err := replica.Existing(s.cfg.Cluster, id, s.cfg.State.Key)
	if err != nil {
		return nil, err
	}
	if _, err := s.Allow(c, OpManageKeys, key.OrganizationID); err != nil {
		if p, ok := errors.AsType[*web.Problem](err); ok && p.Concern() != nil {
			return nil, p.Concerning("", replica.KindKey, key.ID, replica.WhyForeign) // what was asked for, not whose it is
		}
		return nil, err
	}
	if !c.Principal.Sees(key.Owner, key.Environment) {
		return nil, web.NotFound()
	}
	return key, nil
}

func (s *Service) handleGetKey(c *edge.Call) error {
	s.cfg.Cluster.CatchUpToRead()
	key, err := s.managedKey(c)
	if err != nil {
		return err
	}
	return s.writeKey(c, key, nil)
}

// UpdateKeyRequest tells an absent field (empty) from null. null removes the key's expiry or its own limit.
type UpdateKeyRequest struct {
	KeyFields
	Name      json.RawMessage `json:"name,omitempty"`
	Scopes    json.RawMessage `json:"scopes,omitempty"`
	ExpiresAt json.RawMessage `json:"expires_at,omitempty"`
	RateLimit json.RawMessage `json:"rate_limit,omitempty"`

	MetadataPatch json.RawMessage `json:"metadata_patch,omitempty"`
}

var jsonNull = []byte("null")

func (s *Service) handleUpdateKey(c *edge.Call) error {
	key, err := s.managedKey(c)
	if err != nil {
		return err
	}
	var req UpdateKeyRequest
	if err := c.Decode(&req); err != nil {
		return err
	}
	cmd, detail, err := KeyUpdate(c.Settings, c.Now, key, req)
	if err != nil {
		return err
	}
	if detail != nil {
		cmd.Audit = []state.AuditEvent{c.Event("api_key.updated", key.OrganizationID, replica.KindKey, key.ID, detail...)}
	}
	if cmd.IfMatch, err = IfMatch(c); err != nil {
		return err
	}
	if slices.Contains(cmd.IfMatch, "*") { // the rules refuse a key that is gone
		cmd.IfMatch = nil
	}
	if cmd.Audit == nil && cmd.IfMatch == nil { // nothing to change or to decide
		return s.writeKey(c, key, nil)
	}
	if err := s.permitUpdate(c, key, &cmd); err != nil {
		return err
	}
	descendants := ReadDescendants(s.cfg.State, key, c.Now)
	if _, err := c.Propose(cmd); err != nil {
		return err
	}
	if key, err = s.cfg.State.Key(key.ID); err != nil {
		return err
	}
	if key == nil || key.RevokedAt != 0 {
		return web.NotFound()
	}
	return s.writeKey(c, key, descendants.Affected(c.Principal.Sees))
}

// permitUpdate checks that the caller may change key by cmd, and that the change would have its effect. It sets the command's actor.
func (s *Service) permitUpdate(c *edge.Call, key *state.APIKey, cmd *state.UpdateKey) error {
	// What the key will be able to do, and what it can do now: a key may not take over one that is stronger.
	scopes, expires := key.Scopes, key.ExpiresAt
	if cmd.Scopes != nil {
		scopes = append(slices.Clone(*cmd.Scopes), key.Scopes...)
	}
	if cmd.ExpiresAt != nil {
		expires = *cmd.ExpiresAt
	}
	if err := mayGrant(c, scopes, expires); err != nil {
		return err
	}
	if err := s.checkGrant(c, key.OrganizationID, scopes, key.Scopes); err != nil {
		return err
	}
	if err := s.withinBounds(c, func(b state.KeyBounds) string { return b.CheckUpdate(key, cmd) }); err != nil {
		return err
	}
	if cmd.Owner != nil && *cmd.Owner != key.Owner {
		if err := s.mayChooseOwner(c, *cmd.Owner); err != nil {
			return err
		}
	}
	if err := s.mayExtend(c, key, expires); err != nil {
		return err
	}
	cmd.Actor = Actor(c, OpManageKeys, scopes...)
	return s.checkEffect(c, key, cmd)
}

// KeyUpdate returns the command for a request without its actor and event, and the event's details. It returns all mistakes at once.
// If the request changes nothing, the details are nil.
func KeyUpdate(set *policy.Settings, now time.Time, key *state.APIKey, req UpdateKeyRequest) (state.UpdateKey, []string, error) {
	cmd := state.UpdateKey{KeyID: key.ID}
	var wrong []web.FieldError
	var changed []string
	add := func(field, detail string) {
		if detail != "" {
			wrong = append(wrong, web.FieldError{Field: field, Detail: detail})
		}
		changed = append(changed, field)
	}
	if req.Name != nil {
		var name string
		detail := "must be a string"
		if json.Unmarshal(req.Name, &name) == nil && !bytes.Equal(req.Name, jsonNull) {
			name, detail = web.CheckName(name)
		}
		cmd.Name = &name
		add("name", detail)
	}
	if req.Scopes != nil {
		var scopes []string
		detail := "must be an array of strings"
		if json.Unmarshal(req.Scopes, &scopes) == nil && !bytes.Equal(req.Scopes, jsonNull) {
			scopes, detail = set.CheckScopes(scopes)
		}
		cmd.Scopes = &scopes
		add("scopes", detail)
	}
	if req.ExpiresAt != nil {
		var text *string
		var at int64
		detail := "must be a string or null"
		if json.Unmarshal(req.ExpiresAt, &text) == nil {
			switch detail = ""; {
			case text == nil:
			case key.ExpiresAt != 0 && *text == web.FormatTime(key.ExpiresAt): // sent back as it was read; it may be past, or imported
				at = key.ExpiresAt
			default:
				at, detail = checkExpiry(*text, now)
			}
		}
		cmd.ExpiresAt = &at
		add("expires_at", detail)
	}
	if req.RateLimit != nil {
		cmd.SetRateLimit = true
		add("rate_limit", "")
		if !bytes.Equal(req.RateLimit, jsonNull) {
			var limit RateLimitBody
			if bad, _ := errors.AsType[*web.Problem](web.DecodeJSON(req.RateLimit, &limit)); bad != nil && len(bad.Errors) > 0 {
				add("rate_limit", bad.Errors[0].Field+" "+bad.Errors[0].Detail)
			} else if bad != nil {
				add("rate_limit", "must be null or an object with limit and either window_seconds or window")
			} else {
				cmd.RateLimit, cmd.RateWindow = limit.Limit, limit.RateWindow()
				wrong = append(wrong, CheckRateLimit(limit)...)
			}
		}
	}
	if req.MetadataPatch != nil {
		detail := "must not be sent together with metadata"
		if req.Metadata == nil {
			cmd.MetadataPatch, detail = ReadMetadataPatch(req.MetadataPatch)
		}
		add("metadata_patch", detail)
	}
	values := req.Update(&cmd, add)
	if err := web.InvalidFields(wrong); err != nil || len(changed) == 0 {
		return cmd, nil, err
	}
	return cmd, append([]string{"changed", strings.Join(changed, " ")}, values...), nil
}

// handleDeleteKey revokes a key and stops all keys that descend from it. If the key has no owner, it may be a backend's, and its
// customers' keys are only disabled unless the caller asks otherwise. A user may ask to keep the descendants. A key may not, because a
// thief would keep the keys made with it.
func (s *Service) handleDeleteKey(c *edge.Call) error {
	key, deleted, err := s.revocableKey(c)
	if err != nil {
		return err
	}
	keep := c.Query("keep_children")
	if c.HTTP.QueryArgs().Has("keep_children") && keep != "true" && keep != "false" {
		return web.Invalid("keep_children", "must be true or false")
	}
	revoke := state.RevokeKey{KeyID: key.ID, Actor: Actor(c, OpManageKeys), At: c.Now.UnixMilli()}
	event := c.Event("api_key.revoked", key.OrganizationID, replica.KindKey, key.ID, "name", key.Name)
	if keep != "" {
		event.Detail = append(event.Detail, state.Pair{Name: "keep_children", Value: keep})
	}
	revoke.Audit = []state.AuditEvent{event}
	var cmd state.Command = revoke
	switch {
	case keep == "true" && c.Principal.Method != credential.MethodJWT:
		return errBeyond("only a signed-in user can keep the keys that a revoked key created")
	case deleted:
		cmd = state.RevokeDeletedKey{KeyID: key.ID, Audit: revoke.Audit, KeepChildren: keep == "true"}
	case keep == "true":
		cmd = state.RevokeKeyAlone(revoke)
	case keep == "" && key.Owner == "":
		cmd = state.RevokeKeyAndSuspend(revoke)
	}
	if _, err = c.Propose(cmd); err != nil {
		return err
	}
	if key.RevokedAt != 0 { // the call has only kept the key from coming back, and a revoked key is gone for its caller
		return web.NotFound()
	}
	return c.NoContent()
}
