package keycheck

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// warnEvery bounds the events about one secret that is kept, so that repeated reports cannot fill the audit log.
const warnEvery = time.Hour

// leak has the fields of a match in GitHub's secret scanning.
type leak struct {
	Token  string `json:"token"`
	Type   string `json:"type"` // the scanner's name for the pattern; not used
	URL    string `json:"url"`
	Source string `json:"source"`
}

// readLeaks reads {"leaks": […]}, or the bare array that GitHub sends.
func readLeaks(c *edge.Call) ([]leak, error) {
	body, err := c.Body()
	if err != nil {
		return nil, err
	}
	if err := c.CheckBodyHeaders(); err != nil {
		return nil, err
	}
	if body = bytes.TrimSpace(web.TrimBOM(body)); bytes.HasPrefix(body, []byte("[")) {
		body = slices.Concat([]byte(`{"leaks":`), body, []byte("}"))
	}
	var req struct {
		Leaks []leak `json:"leaks"`
	}
	if err := web.DecodeJSON(body, &req); err != nil {
		return nil, err
	}
	if len(req.Leaks) == 0 || len(req.Leaks) > maxChecks {
		return nil, web.Invalid("leaks", fmt.Sprintf("must have 1 to %d entries", maxChecks))
	}
	if i := slices.IndexFunc(req.Leaks, func(l leak) bool { return l.Token == "" }); i >= 0 {
		return nil, web.Invalid(fmt.Sprintf("leaks[%d].token", i), "is required: the key that was found")
	}
	return req.Leaks, nil
}

func (s *Service) handleLeaks(c *edge.Call) error {
	leaks, err := readLeaks(c)
	if err != nil {
		return err
	}
	if err := s.Cluster.CatchUp(); err != nil {
		return err
	}
	leaks = slices.DeleteFunc(leaks, func(l leak) bool {
		id, err := s.Credentials.Identify([]byte(l.Token), sha256.Sum256([]byte(l.Token)), c.Now)
		return err == nil && id.Key == nil
	})
	var secrets []string // a key may have been found in a URL
	for _, l := range leaks {
		secrets = append(secrets, l.Token, "[key]")
	}
	hide := strings.NewReplacer(secrets...)
	ctx, cancel := c.Context()
	defer cancel()
	for _, l := range leaks {
		l.URL, l.Source = web.Printable(hide.Replace(l.URL)), web.Printable(hide.Replace(l.Source))
		err := s.report(ctx, c, l)
		if cluster.RefusedWith(err, state.CodeConflict) { // a rotation came first
			err = s.report(ctx, c, l)
		}
		if err != nil && !cluster.RefusedWith(err, state.CodeNotFound) && !cluster.RefusedWith(err, state.CodeAlreadyUsed) {
			return err
		}
	}
	return c.NoContent()
}

// report acts on one leak. The secret from before a rotation ends only itself.
func (s *Service) report(ctx context.Context, c *edge.Call, l leak) error {
	hash, now := sha256.Sum256([]byte(l.Token)), c.Now.UnixMilli()
	key, err := s.State.KeyByHash(hash)
	if err != nil || key == nil {
		return err
	}
	previous := subtle.ConstantTimeCompare(hash[:], key.Hash) != 1
	if key.RevokedAt != 0 || key.ExpiresAt != 0 && key.ExpiresAt <= now || previous && key.PreviousUntil <= now {
		return nil
	}
	action, secret := "revoked", "current"
	if s.KeepLeaked {
		action = "warned"
	}
	if previous {
		secret = "previous"
	}
	events := []state.AuditEvent{
		c.Event("api_key.leaked", key.OrganizationID, cluster.KindKey, key.ID, "action", action, "secret", secret, "url", l.URL, "source", l.Source),
	}
	var cmd state.Command
	if s.KeepLeaked {
		end := c.Now.Truncate(warnEvery).Add(warnEvery).UnixMilli()
		once := sha256.Sum256(fmt.Appendf(nil, "leak %d %x", end, hash))
		cmd = state.UseOnce{Once: state.Once{Kind: "leak", Hash: once[:], ExpiresAt: end}, Audit: events}
	} else {
		if !previous {
			events = cluster.InOrder(events[0], c.Event("api_key.revoked", key.OrganizationID, cluster.KindKey, key.ID, "name", key.Name))
		}
		cmd = state.RevokeKeyBySecret{Hash: hash[:], At: now, Previous: previous, Audit: events}
	}
	if _, err := s.Cluster.Propose(ctx, cmd); err != nil {
		return err
	}
	s.Logger.Warn("API key reported as leaked", "key_id", key.ID, "organization_id", key.OrganizationID, "action", action, c.LogIDs())
	return nil
}
