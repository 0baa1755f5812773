package keycheck

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"strings"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// warnEvery bounds the events about one secret that is kept, so that repeated reports cannot fill the audit log.
const warnEvery = time.Hour

// leaksPerUnit is how many entries of a report one unit of the limit pays for. It bounds the look-ups for tiny entries.
const leaksPerUnit = 500

func (s *Service) handleLeaks(c *edge.Call) error {
	body := c.OpenReport()
	var behind error
	if body.Refused() == nil {
		behind = s.Cluster.CatchUp()
	}
	leaks, unread := s.knownLeaks(body)
	if err := s.reportAll(c, leaks); err != nil {
		return err
	}
	if unread != nil { // the headers may explain it
		unread = cmp.Or(c.CheckBodyHeaders(), unread)
	}
	if err := cmp.Or(body.Refused(), behind, unread); err != nil {
		return err
	}
	return c.NoContent()
}

// knownLeaks returns the entries of a report that are API keys, each key once. With an error it returns those that it has found.
// As in credential.Store.Identify, the hash alone makes a text a key. Tokens are left unchecked, because signatures are expensive.
func (s *Service) knownLeaks(body *edge.Report) (leaks []leak, err error) {
	entries, known := 0, map[[sha256.Size]byte]bool{}
	err = readLeaks(body, func(l leak) error {
		if err := body.Need(entries/leaksPerUnit + 1); err != nil {
			return err
		}
		entries++
		hash := sha256.Sum256([]byte(l.Token))
		if known[hash] {
			return nil
		}
		key, _, err := s.leakedKey(hash)
		if key != nil {
			known[hash], leaks = true, append(leaks, l)
		}
		return err
	})
	return leaks, err
}

// reportAll acts on leaks. Each has its own time-out, so that a long report is handled to its end.
func (s *Service) reportAll(c *edge.Call, leaks []leak) error {
	var secrets []string // a key may have been found in a URL
	for _, l := range leaks {
		secrets = append(secrets, l.Token, "[key]")
	}
	hide := strings.NewReplacer(secrets...)
	for _, l := range leaks {
		l.URL, l.Source = web.Printable(hide.Replace(l.URL)), web.Printable(hide.Replace(l.Source))
		ctx, cancel := c.Context()
		err := s.report(ctx, c, l)
		if replica.RefusedWith(err, state.CodeConflict) || replica.RefusedWith(err, state.CodeNotFound) { // a rotation may have come first
			err = s.report(ctx, c, l)
		}
		cancel()
		if err != nil && !replica.RefusedWith(err, state.CodeNotFound) && !replica.RefusedWith(err, state.CodeAlreadyUsed) {
			return err
		}
	}
	return nil
}

// Which secret of a key has leaked, as the audit log names it.
const (
	secretCurrent  = "current"
	secretPrevious = "previous" // the one before the last rotation
	secretEarlier  = "earlier"  // any replaced secret with which a thief may have obtained the current one
)

// leakedKey returns the key that has or had the secret with this hash, or nil.
func (s *Service) leakedKey(hash [32]byte) (key *state.APIKey, secret string, err error) {
	if key, err = s.State.KeyByHash(hash); err != nil || key != nil && subtle.ConstantTimeCompare(hash[:], key.Hash) == 1 {
		return key, secretCurrent, err
	}
	id, err := s.State.KeyOfEarlierSecret(hash)
	if id == "" || err != nil {
		return key, secretPrevious, err
	}
	key, err = s.State.Key(id)
	return key, secretEarlier, err
}

// report acts on one leak. The current secret revokes its key, and the previous one ends only itself. An earlier secret disables
// the key, because a thief may have rotated it. That holds for an expired key too, which could be extended.
//
// A revoked key that could be reinstated becomes final, even if leaked keys are kept: that stops no key that works.
func (s *Service) report(ctx context.Context, c *edge.Call, l leak) error {
	hash, now := sha256.Sum256([]byte(l.Token)), c.Now.UnixMilli()
	key, secret, err := s.leakedKey(hash)
	if err != nil || key == nil {
		return err
	}
	if err := s.reportDeleted(ctx, c, l, key, secret); err != nil {
		return err
	}
	cause, err := replica.UndoableCause(s.State, key)
	if err != nil {
		return err
	}
	if key.RevokedAt != 0 && cause == 0 { // the revocation is final already
		return nil
	}
	expired := key.ExpiresAt != 0 && key.ExpiresAt <= now && !cause.Undoable() // its maker's expiry may be extended
	if expired && secret != secretEarlier {
		return nil
	}
	if secret == secretPrevious && key.PreviousUntil <= now {
		return nil
	}
	action, keep := "revoked", s.Auth.KeepLeakedKeys && key.RevokedAt == 0
	if keep {
		action = "warned"
	} else if secret == secretEarlier && !cause.Undoable() {
		action = "disabled"
	}
	events := []state.AuditEvent{
		c.Event("api_key.leaked", key.OrganizationID, replica.KindKey, key.ID, "action", action, "secret", secret, "url", l.URL, "source", l.Source),
	}
	var cmd state.Command
	switch {
	case keep:
		end := c.Now.Truncate(warnEvery).Add(warnEvery).UnixMilli()
		once := sha256.Sum256(fmt.Appendf(nil, "leak %d %x", end, hash))
		if warned, err := s.State.Once(once[:]); warned != nil || err != nil { // no limit stops repeated reports, so they must not write
			return err
		}
		cmd = state.UseOnce{Once: state.Once{Kind: "leak", Hash: once[:], ExpiresAt: end}, Audit: events}
	case secret == secretEarlier:
		cmd = state.DisableLeakedKey{Hash: hash[:], Audit: events}
	case secret == secretPrevious:
		cmd = state.RevokeKeyBySecret{Hash: hash[:], At: now, Previous: true, Audit: events}
	default:
		events = replica.InOrder(events[0], c.Event("api_key.revoked", key.OrganizationID, replica.KindKey, key.ID, "name", key.Name))
		cmd = state.RevokeKeyBySecret{Hash: hash[:], At: now, Audit: events}
	}
	if _, err := s.Cluster.Propose(ctx, cmd); err != nil {
		return err
	}
	s.Logger.Warn("API key reported as leaked", "key_id", key.ID, "organization_id", key.OrganizationID, "action", action, c.LogIDs())
	return nil
}
