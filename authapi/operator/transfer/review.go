package transfer

import (
	"fmt"

	"sluice/authapi/operator/consequence"
	"sluice/authapi/password"
	"sluice/authapi/policy"
	"sluice/authapi/policy/advice"
	"sluice/raftfsm/state"
)

// review collects the warnings about the lines of an import. It is not safe for concurrent use.
type review struct {
	*consequence.Risks
	set    *policy.Settings
	advice func(unlisted []string) string
}

func (m *Importer) newReview() *review {
	set := m.Settings.Live()
	return &review{Risks: consequence.NewRisks(m.State, set, m.Clock()), set: set, advice: m.UnlistedAdvice}
}

// addLine adds the key or the user of an import's line, if code says that it was stored.
func (r *review) addLine(line *importedRow, code byte) {
	if code != state.RowDone {
		return
	}
	k, caller := line.row.Key, fmt.Sprint("line ", line.line)
	if k == nil {
		r.Add(caller, password.Implausible(line.row.User.PasswordHash))
		return
	}
	r.Add(caller, advice.ScopeWarning(k.Scopes, k.Owner, k.Environment))
	r.AddKey(caller, k)
	unlisted := r.set.Ungrantable(k.Scopes)
	if unlisted == nil {
		return
	}
	// A line without an organization means a personal one. In a dry run, an organization of the same import does not exist yet.
	if org := r.Organization(k.OrganizationID); org == nil || !org.Seller {
		r.Add(caller, "the key passes no rule with "+r.advice(unlisted))
	}
}
