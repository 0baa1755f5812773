package transfer

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"sluice/authapi/account"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// difference lists the fields in which a line differs from the record that exists.
type difference struct {
	applied, refused []string
}

// note adds a field that differs. It reports whether the field differs and is to be applied.
func (d *difference) note(field string, differs, apply bool) bool {
	if differs && apply {
		d.applied = append(d.applied, field)
	} else if differs {
		d.refused = append(d.refused, field)
	}
	return differs && apply
}

// compared counts a line whose record exists.
func (r *ImportReport) compared(line int, record string, d difference) {
	if d.applied != nil {
		r.Updated++
	}
	switch {
	case d.refused != nil:
		detail := strings.Join(d.refused, ", ") + ": " + record + " exists with another value; change the record or the line"
		if d.applied != nil {
			detail += "; the import applies only " + strings.Join(d.applied, ", ")
		}
		r.fail(line, "differs", detail)
	case d.applied == nil:
		r.Exist++
	}
}

// reimport handles the lines of users and keys that exist. It applies what takes access away, and a first password. It refuses every
// other difference, because the record may have been changed here on purpose. An import and its dry run share this code.
type reimport struct {
	*Importer
	report *ImportReport
	dryRun bool
	// planned holds the records that the state does not show yet, by identity. Encoded rows take a third of the memory.
	planned map[string][]byte
	changes [][]state.Command // those of one line are proposed in order
}

func (m *Importer) newReimport(report *ImportReport, dryRun bool) *reimport {
	return &reimport{Importer: m, report: report, dryRun: dryRun, planned: map[string][]byte{}}
}

// identity returns what makes two rows the same user or key.
func identity(row state.ImportRow) string {
	if row.Key != nil {
		return "k" + string(row.Key.Hash)
	}
	return "u" + personKey(row.User)
}

// plan notes the record that later lines will meet.
func (r *reimport) plan(row state.ImportRow) (err error) {
	r.planned[identity(row)], err = state.Marshal(row)
	return err
}

// find returns the record that a line meets. The row is empty if there is none.
func (r *reimport) find(line state.ImportRow) (old state.ImportRow, err error) {
	from := r.State
	if encoded := r.planned[identity(line)]; encoded != nil {
		err = state.Unmarshal(encoded, &old)
	} else if line.Key == nil {
		if old.User, err = r.storedUser(line); old.User != nil {
			old.Organization, err = from.Organization(old.User.PersonalOrg)
		}
	} else if old.Key, err = from.KeyByHash([32]byte(line.Key.Hash)); old.Key != nil {
		if old.Uncapped = old.Key.RateLimit > 0 && !old.Key.RateCapped; old.Key.HasMetadata {
			old.Key, err = from.Key(old.Key.ID)
		}
	}
	return old, err
}

// apply handles the lines in their order in the file.
func (r *reimport) apply(ctx context.Context, lines []importedRow) error {
	slices.SortFunc(lines, func(a, b importedRow) int { return a.line - b.line })
	for i := range lines {
		if len(r.changes) == importRows || r.planned[identity(lines[i].row)] != nil {
			if err := r.send(ctx); err != nil {
				return err
			}
		}
		if err := r.add(&lines[i]); err != nil {
			return err
		}
	}
	return r.send(ctx)
}

// add counts a line, and plans its changes.
func (r *reimport) add(line *importedRow) error {
	old, err := r.find(line.row)
	var revocable, deleted bool
	if err == nil && old.Key != nil && line.revokes() {
		revocable, deleted, err = replica.Revocable(r.State, old.Key)
	}
	var cmds []state.Command
	switch gone := old.Organization == nil && (old.Key == nil || old.Key.RevokedAt != 0); {
	case err != nil:
		return err
	case revocable:
		cmd, err := r.revokeKey(old.Key, deleted)
		if err != nil {
			return err
		}
		cmds = []state.Command{cmd}
	case gone && line.revokes():
		r.report.LeftOut++
	case gone && line.row.Key != nil:
		r.report.count(line, state.RowKeyTaken)
	case gone:
		r.report.fail(line.line, state.CodeConflict, "the user was changed or deleted during the import")
	case old.Key != nil:
		cmds = r.compareKey(line, old)
	default:
		sure, err := r.surelyNames(line, old.User)
		if err != nil {
			return err
		}
		cmds = r.compareUser(line, old, sure)
	}
	if cmds == nil {
		return nil
	}
	r.changes = append(r.changes, cmds)
	return r.plan(old)
}

// send proposes the planned changes.
func (r *reimport) send(ctx context.Context) error {
	changes := r.changes
	if r.changes = nil; r.dryRun {
		return nil
	}
	clear(r.planned)
	return cmp.Or(replica.Failures(changes, func(i int) (err error) {
		for _, cmd := range changes[i] {
			err = cmp.Or(err, r.Cluster.ProposeUnlessGone(ctx, cmd))
		}
		return err
	})...)
}

// revokeKey counts the line of a revoked key, and returns its command. deleted is as in replica.Revocable.
func (r *reimport) revokeKey(key *state.APIKey, deleted bool) (state.Command, error) {
	org, err := r.State.Organization(key.OrganizationID)
	if err != nil {
		return nil, err
	}
	r.report.Updated++
	key.RevokedAt = r.Clock().UnixMilli()
	cmd := state.RevokeKey{
		KeyID: key.ID, Actor: asOperator, At: key.RevokedAt,
		Audit: r.events("api_key.revoked", key.OrganizationID, replica.KindKey, key.ID, "name", key.Name),
	}
	switch {
	case deleted:
		return state.RevokeDeletedKey{KeyID: key.ID, Audit: cmd.Audit}, nil
	case org != nil && org.DeletedAt != 0: // an operator cannot be the actor there
		return r.WithoutActor(key, cmd), nil
	}
	return state.RevokeKeyAndSuspend(cmd), nil
}

// compareKey counts a key's line, and returns its commands. It applies them to the record in stored.
func (r *reimport) compareKey(line *importedRow, stored state.ImportRow) []state.Command {
	key, old := line.row.Key, stored.Key
	var d difference
	d.note("id", line.has("id") && key.ID != old.ID, false)
	d.note("name", key.Name != old.Name, false)
	d.note("owner", key.Owner != old.Owner, false)
	d.note("prefix", key.Prefix != "" && key.Prefix != old.Prefix, false)
	d.note("environment", key.Env() != old.Env(), false)
	d.note("created_at", line.has("created_at") && key.CreatedAt/1000 != old.CreatedAt/1000, false)
	d.note("metadata", key.Metadata != old.Metadata, false)
	d.note("rate_limit", key.RateLimit != old.RateLimit || key.RateWindow != old.RateWindow || line.row.Uncapped != stored.Uncapped, false)

	cmd := state.UpdateKey{KeyID: old.ID, Actor: asOperator}
	// A key that only a maker has disabled would come back with that maker.
	switchedOff := slices.Contains([]string{state.ByOrganization, state.ByOperator, state.ByLeak}, old.DisabledBy)
	if disable := key.DisabledBy != ""; d.note("enabled", disable != switchedOff, disable) {
		cmd.Enabled, old.DisabledBy = new(false), key.DisabledBy
		cmd.ForOrganization = key.DisabledBy != state.ByOperator
	}
	if d.note("expires_at", key.ExpiresAt/1000 != old.ExpiresAt/1000, state.Sooner(key.ExpiresAt, old.ExpiresAt) == key.ExpiresAt) {
		cmd.ExpiresAt, old.ExpiresAt = &key.ExpiresAt, key.ExpiresAt
	}
	within := state.ScopeCovers(old.Scopes, key.Scopes)
	if d.note("scopes", !within || !state.ScopeCovers(key.Scopes, old.Scopes), within && line.has("scopes")) {
		cmd.Scopes, old.Scopes = new(append([]string{}, key.Scopes...)), key.Scopes
	}
	within = old.Networks.Covers(key.Networks)
	if d.note("allowed_networks", !within || !key.Networks.Covers(old.Networks), within) {
		cmd.Networks, old.Networks = &key.Networks, key.Networks
	}
	if r.report.compared(line.line, "the key", d); d.applied == nil {
		return nil
	}
	cmd.Audit = r.events("api_key.updated", old.OrganizationID, replica.KindKey, old.ID, "changed", strings.Join(d.applied, " "))
	return []state.Command{cmd}
}

// surelyNames reports whether a line is about the user who has its address. Addresses can pass to other people, so an address alone
// names only an imported account that has never been used or corrected.
func (r *reimport) surelyNames(line *importedRow, user *state.User) (bool, error) {
	if line.has("id") {
		return line.row.User.ID == user.ID, nil
	}
	if !line.made && line.row.User.Username == user.Username {
		return true, nil
	}
	identities, err := r.State.IdentitiesOf(user.ID)
	return len(identities) == 0 && user.FirstEmail == "" && user.Unclaimed != state.UnclaimedCreated, err
}

// compareUser is compareKey for a user. It compares only the fields that the line has, because some systems export the users and
// their passwords as two files. sure is the result of surelyNames.
func (r *reimport) compareUser(line *importedRow, stored state.ImportRow, sure bool) (cmds []state.Command) {
	user, old := line.row.User, stored.User
	var d difference
	d.note("id", line.has("id") && user.ID != old.ID, false)
	d.note("personal_organization_id", line.has("personal_organization_id") && user.PersonalOrg != old.PersonalOrg, false)
	d.note("created_at", line.has("created_at") && user.CreatedAt/1000 != old.CreatedAt/1000, false)
	d.note("metadata", line.has("metadata") && line.row.Organization.Metadata != stored.Organization.Metadata, false)
	// A stranger may have registered the account, and the line's word would make the address the stranger's.
	d.note("email_verified", user.EmailVerified && !old.EmailVerified, false)
	unverify := line.has("email_verified") && !user.EmailVerified && old.EmailVerified
	if d.note("email_verified", unverify, sure) {
		old.EmailVerified = false
		cmds = append(cmds, state.SetEmail{
			UserID: old.ID, OldEmail: old.Email, NewEmail: old.Email, Unverify: true,
			Audit: r.events("user.email_unverified", old.PersonalOrg, replica.KindUser, old.ID),
		})
	}
	same := user.PasswordHash == "" || user.PasswordHash == old.PasswordHash || state.HashDigest(user.PasswordHash) == old.RehashedFrom
	if d.note("password_hash", !same, sure && old.PasswordHash == "" && old.DisabledAt == 0) {
		old.PasswordHash = user.PasswordHash
		cmds = append(cmds, state.SetPassword{
			UserID: old.ID, NewHash: user.PasswordHash, At: r.Clock().UnixMilli(),
			Audit: r.events("user.password_changed", old.PersonalOrg, replica.KindUser, old.ID),
		})
	}
	// An old export must neither stop customers' keys nor bring a thief's keys back.
	d.note("keep_seller_keys", line.has("keep_seller_keys") && old.DisabledAt != 0 && user.KeepSellerKeys != old.KeepSellerKeys, false)
	if disable := user.DisabledAt != 0; d.note("disabled_at", line.has("disabled_at") && disable != (old.DisabledAt != 0), disable) {
		old.DisabledAt, old.KeepSellerKeys = user.DisabledAt, user.KeepSellerKeys
		cmds = append(cmds, state.SetUserDisabled{
			UserID: old.ID, Disabled: true, At: r.Clock().UnixMilli(), Reason: account.EndDisabled, KeepSellerKeys: user.KeepSellerKeys,
			Audit: r.events("user.disabled", old.PersonalOrg, replica.KindUser, old.ID),
		})
	}
	r.report.compared(line.line, "the user", d)
	return cmds
}

func (l *importedRow) has(field string) bool { return slices.Contains(l.fields, field) }
