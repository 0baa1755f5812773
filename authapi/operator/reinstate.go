package operator

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// ReinstatedKeys is the result of [Service.ReinstateKeys].
type ReinstatedKeys struct {
	OrganizationID string `json:"organization_id"`
	Reinstated     int    `json:"reinstated"`
	// Suspended counts the reinstated keys that are disabled, because a key that they descend from stays revoked.
	Suspended int `json:"suspended"`
	// Left counts the keys that stay revoked. LeftKeys lists the first maxLeftKeys of them, by id.
	Left     int       `json:"left"`
	LeftKeys []LeftKey `json:"left_keys"`
}

// LeftKey is a key that stays revoked.
type LeftKey struct {
	ID     string `json:"id"`
	Reason string `json:"reason"`
	Detail string `json:"detail"`
}

// The values of LeftKey.Reason after which a thief may know the secrets of other keys.
const (
	ReasonLeaked   = "leaked"
	ReasonRecovery = "recovery"
)

// staysRevoked explains each cause for which state.ReinstateKeys leaves a key.
var staysRevoked = map[state.Cause]LeftKey{
	state.CauseSingle:       {Reason: "revoked_singly", Detail: "it was revoked individually"},
	state.CauseAllKeys:      {Reason: "other_run", Detail: "another revocation of all keys has revoked it"},
	state.CauseSecret:       {Reason: ReasonLeaked, Detail: "its secret was reported as leaked, or was sent to /oauth2/revoke"},
	state.CauseRecovery:     {Reason: ReasonRecovery, Detail: "the user who created or rotated it has recovered the account"},
	state.CauseOwner:        {Reason: "owner_deleted", Detail: "its owner was deleted"},
	state.CauseOrganization: {Reason: "organization_deleted", Detail: "its organization was deleted"},
	state.CauseBackup:       {Reason: "revoked_in_backup", Detail: "its revocation was final in a backup that was imported"},
	state.CauseMaker:        {Reason: "maker_revoked", Detail: "it was revoked with the key or the account that created it"},
	state.CauseExpiry:       {Reason: "expired", Detail: "it has expired"},
	state.CauseAge:          {Reason: "too_old", Detail: "it was revoked more than seven days ago, or before the cluster had level 8"},
	state.CauseNone:         {Reason: "not_revoked", Detail: "it is not revoked"},
}

const (
	// reinstatesAtOnce is how many keys one command reinstates. It must hold an audit event for each.
	reinstatesAtOnce = 25
	// commandsAtOnce is how many such commands are proposed at the same time.
	commandsAtOnce = 16
	// maxLeftKeys keeps an answer within what clients read.
	maxLeftKeys = 100_000
)

// exactTime is RFC 3339 with milliseconds.
const exactTime = "2006-01-02T15:04:05.000Z07:00"

// ReinstateKey undoes the revocation of a key, which is named by its id or its SHA-256 in hexadecimal.
func (s *Service) ReinstateKey(ctx context.Context, by Operator, name, note string) (Key, error) {
	r := repair{s, by, note}
	if err := checkNote(note); err != nil {
		return Key{}, err
	}
	key, err := r.lookUpKey(name)
	if err != nil {
		return Key{}, operatorError(err)
	}
	rows, err := r.reinstate(ctx, key.OrganizationID, state.ReinstateKeys{KeyIDs: []string{key.ID}})
	if err != nil {
		return Key{}, err
	}
	if rows[0] != state.RowDone {
		return Key{}, errStaysRevoked(state.Cause(rows[0]))
	}
	return r.FindKey(key.ID)
}

func errStaysRevoked(cause state.Cause) error {
	return web.Conflict("the API key cannot be reinstated: " + staysRevoked[cause].Detail)
}

// ReinstateKeys undoes one run of [Service.RevokeKeys]: the one that started exactly at since (RFC 3339), or the only one since then.
// If there are several, it changes nothing, and returns a 409 that lists them. The result lists the other keys that were revoked since
// then. After an error, some keys may remain; call it again.
func (s *Service) ReinstateKeys(ctx context.Context, by Operator, organizationID, since, note string) (ReinstatedKeys, error) {
	r := repair{s, by, note}
	done := ReinstatedKeys{OrganizationID: organizationID, LeftKeys: []LeftKey{}}
	from, ok := web.ParseTime(since)
	if !ok {
		return done, web.Invalid("since", "must be a time before the revocation, like 2030-01-02T15:04:05Z")
	}
	if err := checkNote(note); err != nil {
		return done, err
	}
	org, err := r.lookUpOrganization(organizationID)
	if err != nil {
		return done, err
	}
	if org.DeletedAt != nil {
		return done, web.Conflict("the organization was deleted, so its keys cannot be reinstated")
	}
	run, left, err := r.chooseRun(organizationID, from)
	if err != nil {
		return done, err
	}
	rows, err := r.undoRun(ctx, organizationID, run)
	if err != nil {
		return done, err
	}
	for i, id := range run.keys {
		delete(left, id)
		key, err := r.cfg.State.Key(id) // only now, because a key may come before its maker
		switch {
		case err != nil:
			return done, err
		case key == nil: // its organization has just been erased
		case key.RevokedAt == 0:
			done.Reinstated++
			if key.Suspended() {
				done.Suspended++
			}
		case rows[i] == state.RowDone:
			left[id] = state.CauseMaker
		default:
			left[id] = state.Cause(rows[i])
		}
	}
	done.Left, done.LeftKeys = len(left), explainLeft(left)
	return done, nil
}

// undoRun reinstates the keys of a run, and returns their rows.
func (r repair) undoRun(ctx context.Context, organizationID string, run revocationRun) (rows []byte, err error) {
	for round := range slices.Chunk(run.keys, commandsAtOnce*reinstatesAtOnce) {
		parts := slices.Collect(slices.Chunk(round, reinstatesAtOnce))
		results := make([][]byte, len(parts))
		failures := replica.Failures(parts, func(i int) (err error) {
			results[i], err = r.reinstate(ctx, organizationID, state.ReinstateKeys{KeyIDs: parts[i], OnlyAllKeys: true, Run: run.stored()})
			return err
		})
		if err := cmp.Or(failures...); err != nil {
			return nil, err
		}
		rows = append(rows, slices.Concat(results...)...)
	}
	if run.recorded && !run.undone {
		err = r.propose(ctx, state.UndoRevocationRun{OrganizationID: organizationID, Run: run.start})
	}
	return rows, err
}

// reinstate proposes cmd with audit events until it has taken all the keys, and returns their rows.
func (r repair) reinstate(ctx context.Context, organizationID string, cmd state.ReinstateKeys) (rows []byte, err error) {
	ctx, cancel := r.operatorContext(ctx)
	defer cancel()
	for ids := cmd.KeyIDs; len(rows) < len(ids); {
		cmd.KeyIDs, cmd.Audit = ids[len(rows):], nil
		for _, id := range cmd.KeyIDs {
			cmd.Audit = append(cmd.Audit, r.audit("api_key.reinstated", organizationID, replica.KindKey, id)...)
		}
		result, err := r.cfg.Cluster.Propose(ctx, cmd)
		if err != nil {
			return nil, operatorError(err)
		}
		rows = append(rows, result.Rows...)
	}
	return rows, nil
}

func explainLeft(causes map[string]state.Cause) []LeftKey {
	keys := make([]LeftKey, 0, len(causes))
	for id, cause := range causes {
		key := staysRevoked[cause]
		key.ID = id
		keys = append(keys, key)
	}
	slices.SortFunc(keys, func(a, b LeftKey) int { return strings.Compare(a.ID, b.ID) })
	return keys[:min(len(keys), maxLeftKeys)]
}

// undoableSince returns the log's time at which a key was revoked or its run started, or 0 if that cannot be undone.
func (s *Service) undoableSince(key *state.APIKey) (int64, error) {
	revocation, err := s.cfg.State.Revocation(key.OrganizationID, key.ID)
	if revocation == nil || !revocation.Cause.Undoable() {
		return 0, err
	}
	return cmp.Or(revocation.Run, revocation.At), nil
}

// exactTimeOrEmpty formats Unix milliseconds without rounding. It returns "" for 0.
func exactTimeOrEmpty(millis int64) string {
	if millis == 0 {
		return ""
	}
	return time.UnixMilli(millis).UTC().Format(exactTime)
}
