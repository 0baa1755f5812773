package organization

import (
	"fmt"
	"net/http"
	"time"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// maxGrace is how long a replaced secret may go on working: a week.
const maxGrace = 7 * 24 * time.Hour

type rotateKeyRequest struct {
	GracePeriodSeconds int64 `json:"grace_period_seconds"`
}

type rotateKeyResponse struct {
	ID            string  `json:"id"`
	Key           string  `json:"key"`
	Prefix        string  `json:"prefix"`
	Name          string  `json:"name"`
	RotatedAt     string  `json:"rotated_at"`
	PreviousUntil *string `json:"previous_key_valid_until"`
}

// GraceEnd returns until when the previous secret works after a rotation, in Unix milliseconds; 0 for not at all.
func GraceEnd(now time.Time, seconds int64) (int64, error) {
	switch most := int64(maxGrace / time.Second); {
	case seconds < 0 || seconds > most:
		return 0, web.Invalid("grace_period_seconds", fmt.Sprintf("must be from 0 to %d", most))
	case seconds == 0:
		return 0, nil
	}
	return now.UnixMilli() + seconds*1000, nil
}

// CheckRotate returns a 409 if a new secret would not work, because the key has expired.
func CheckRotate(key *state.APIKey, now time.Time) error {
	if key.State(now.UnixMilli()) != state.KeyExpired {
		return nil
	}
	return web.Conflict("the key expired at " + web.FormatTime(key.ExpiresAt) + ", so a new secret would not work; " +
		"change its expires_at first, or create another key")
}

// rotatesItself reports whether the caller is the key in the path.
func rotatesItself(c *edge.Call) bool {
	return c.Principal.Method == credential.MethodAPIKey && c.Principal.KeyID == c.Param(0) && c.Credential.IsKey()
}

// keyToRotate returns the key named in the path, if the caller may rotate it. The command has the key and the actor.
func (s *Service) keyToRotate(c *edge.Call) (key *state.APIKey, cmd state.RotateKey, err error) {
	scopes := c.Principal.Scopes
	if rotatesItself(c) && !state.ScopeAllows(scopes, scopeManageKeys) && state.ScopeAllows(scopes, state.ScopeRotateSelf) {
		if key, err = s.cfg.State.Key(c.Principal.KeyID); err != nil {
			return nil, cmd, err
		}
		if key == nil || !key.RotatesItself {
			return nil, cmd, errBeyond("the key got the scope " + state.ScopeRotateSelf + " before the cluster's upgrade was complete; " +
				"a manager must remove the scope and add it again")
		}
		return key, state.RotateKey{KeyID: key.ID, Actor: state.Actor{KeyID: key.ID, Scopes: []string{state.ScopeRotateSelf}}}, nil
	}
	if key, err = s.managedKey(c); err != nil {
		return nil, cmd, err
	}
	// Whoever rotates a key gets its secret: a key may do so only to one that is no stronger than itself.
	if err := s.withinBounds(c, func(b state.KeyBounds) string { return b.CheckSecret(key) }); err != nil {
		return nil, cmd, err
	}
	if err := s.mayChooseOwner(c, key.Owner); err != nil {
		return nil, cmd, err
	}
	cmd = state.RotateKey{KeyID: key.ID, Actor: Actor(c, OpManageKeys, key.Scopes...)}
	return key, cmd, mayGrant(c, key.Scopes, key.ExpiresAt)
}

func (s *Service) handleRotateKey(c *edge.Call) error {
	// The present secret is compared and swapped: this node must know it.
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return err
	}
	key, cmd, err := s.keyToRotate(c)
	if err != nil {
		return err
	}
	cmd.OldHash = key.Hash
	if rotatesItself(c) {
		// A previous secret must not replace the present one, or it could undo the rotation that answered its leak.
		sent := c.Credential.KeyHash()
		cmd.OldHash = sent[:]
	}
	var req rotateKeyRequest
	if err := c.DecodeOptional(&req); err != nil {
		return err
	}
	grace := req.GracePeriodSeconds
	previousUntil, err := GraceEnd(c.Now, grace)
	if err != nil {
		return err
	}
	once, err := s.cfg.Idempotency.Begin(c)
	if err != nil {
		return err
	}
	defer once.End()
	expired := CheckRotate(key, c.Now)
	if expired != nil {
		if !once.Active {
			return expired
		}
		// The request may repeat a rotation that came in time. Without OldHash, the rules can only repeat that answer or refuse.
		cmd.OldHash = nil
	}
	at := c.Now.UnixMilli()
	secret, hash, prefix := s.cfg.Credentials.NewKey(key.Environment)
	answer := rotateKeyResponse{
		ID: key.ID, Key: secret, Prefix: prefix, Name: key.Name, RotatedAt: web.FormatTime(at), PreviousUntil: web.TimeOrNull(previousUntil),
	}
	record, err := once.Record(http.StatusOK, answer)
	if err != nil {
		return err
	}
	cmd.NewHash, cmd.NewPrefix, cmd.At, cmd.PreviousUntil, cmd.Idempotency = hash[:], prefix, at, previousUntil, record
	cmd.Audit = []state.AuditEvent{c.Event("api_key.rotated", key.OrganizationID, replica.KindKey, key.ID, "grace_period_seconds", fmt.Sprint(grace))}
	res, err := c.Propose(cmd)
	if replica.RefusedWith(err, state.CodeConflict) && expired != nil {
		return expired
	}
	if replica.RefusedWith(err, state.CodeConflict) && rotatesItself(c) {
		return errBeyond("this secret has been replaced; only the current secret can rotate the key")
	}
	if err != nil {
		return err
	}
	if err := s.noteRepetition(c, &once, res, key.OrganizationID, cmd.Actor); err != nil {
		return err
	}
	return once.Respond(res, http.StatusOK, answer)
}
