package transfer

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// A username is contested if an import has refused or renamed a user's line with it, and another account has the name. Such a name
// cannot identify a key's owner. The cluster stores each such line as a claim, even if no account has the name yet: the keys often
// come in a later file, and anyone may register the name before then.

// rowContestedOwner is the result for a key whose owner is named by a contested username. The state machine never returns it.
const rowContestedOwner = 0xff

// nameClaims follows the claims during one call of an import. An import and its dry run share this code.
type nameClaims struct {
	importer *Importer
	// holder returns the account that has a name, or nil.
	holder func(username string) (*state.User, error)

	noted   []state.NameClaim           // by the lines, and not yet in changed
	changed map[string]state.NameClaims // by username
	unsent  []state.NameClaim           // what makes the difference between the state and changed
}

func (m *Importer) newNameClaims(holder func(string) (*state.User, error)) *nameClaims {
	return &nameClaims{importer: m, holder: holder, changed: map[string]state.NameClaims{}}
}

// claimOf returns the claim of a line with these fields, or nil if the username is not valid.
func claimOf(username, email string) *state.NameClaim {
	username, ok := web.NormalUsername(username)
	if !ok {
		return nil
	}
	claim := &state.NameClaim{Username: username}
	if email, ok := web.NormalEmail(email); ok {
		claim.Address = state.HashDigest(email)
	}
	return claim
}

// claimOfInvalid is claimOf for the text of an invalid line. It reads as far as the text is JSON. Only a user's line has a username,
// so a wrong type does not matter.
func claimOfInvalid(text []byte) *state.NameClaim {
	fields := map[string]string{}
	decoder := json.NewDecoder(bytes.NewReader(text[max(bytes.IndexByte(text, '{'), 0):]))
	decoder.UseNumber()
	for token, err := decoder.Token(); err == nil && token != nil && decoder.More(); {
		var value any
		if token, err = decoder.Token(); err == nil {
			err = decoder.Decode(&value)
		}
		name, _ := token.(string)
		switch value := value.(type) {
		case string:
			fields[strings.ToLower(name)] = value
		case json.Number:
			fields[strings.ToLower(name)] = value.String()
		}
	}
	return claimOf(fields["username"], fields["email"])
}

// note takes the claim of a line that has not got its username. claim may be nil.
func (n *nameClaims) note(claim *state.NameClaim) {
	if claim != nil {
		n.noted = append(n.noted, *claim)
	}
}

// noteResult takes what the state machine says about a row.
func (n *nameClaims) noteResult(line *importedRow, code byte) {
	user := line.row.User
	if user == nil || line.made || code == state.RowExists {
		return
	}
	n.noted = append(n.noted, state.NameClaim{Username: user.Username, Address: state.HashDigest(personKey(user)), Settled: code == state.RowDone})
}

// noteBackup takes the users of a backup who have not returned.
func (n *nameClaims) noteBackup(lines []importedRow) error {
	for i := range lines {
		user := lines[i].backup.User
		if user == nil {
			continue
		}
		holder, err := n.holder(user.Username)
		if err != nil {
			return err
		}
		if holder == nil || holder.ID != user.ID {
			n.note(claimOf(user.Username, user.Email))
		}
	}
	return nil
}

// of returns the claims to a name.
func (n *nameClaims) of(username string) (state.NameClaims, error) {
	if claims, changed := n.changed[username]; changed {
		return claims, nil
	}
	return n.importer.State.NameClaims(username)
}

// update applies what was noted. New accounts come first: a line corrects only those of earlier calls.
func (n *nameClaims) update() error {
	noted := n.noted
	n.noted = nil
	for _, settled := range []bool{true, false} {
		for _, change := range noted {
			if change.Settled != settled {
				continue
			}
			if err := n.apply(change); err != nil {
				return err
			}
		}
	}
	return nil
}

func (n *nameClaims) apply(change state.NameClaim) error {
	if !change.Settled {
		holder, err := n.holder(change.Username)
		if err != nil {
			return err
		}
		if holder != nil && !n.importer.Accounts.HasProvisionalEmail(holder) && !(state.NameClaims{}).After(change).Contest(holder) {
			return nil // the line is about the account that has the name
		}
	}
	before, err := n.of(change.Username)
	if after := before.After(change); err == nil && len(after.Addresses) != len(before.Addresses) {
		n.changed[change.Username], n.unsent = after, append(n.unsent, change)
	}
	return err
}

// store is update for a real import. It also proposes the changes.
func (n *nameClaims) store(ctx context.Context) error {
	if err := n.update(); err != nil || len(n.unsent) == 0 {
		return err
	}
	for changes := range slices.Chunk(n.unsent, importRows) {
		if _, err := n.importer.Cluster.Propose(ctx, state.ClaimNames{Changes: changes}); err != nil {
			return err
		}
	}
	n.unsent = nil
	return nil
}

// refusal returns the result for a key that names its owner by a username, or 0 if the key may be proposed.
func (n *nameClaims) refusal(row state.ImportRow) (byte, error) {
	holder, err := n.holder(row.Owner)
	switch {
	case err != nil || holder == nil: // if it were proposed, a namesake could register first
		return state.RowNoOwner, err
	case n.importer.Accounts.HasProvisionalEmail(holder): // in a dry run, it still has a claim's address
		return state.RowLockedOwner, nil
	}
	if claims, err := n.of(row.Owner); err != nil || claims.Contest(holder) {
		return rowContestedOwner, err
	}
	return n.importer.refuseStranger(row.Key, holder)
}
