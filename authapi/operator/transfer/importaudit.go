package transfer

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// keysPerEvent bounds the ids in one event. An event for each key would flood the log and the webhooks.
const keysPerEvent = 100

// events returns the audit event of a change that an import makes to an existing record.
func (m *Importer) events(name, org, subjectType, subjectID string, detail ...string) []state.AuditEvent {
	return []state.AuditEvent{m.Event(m.Clock(), name, org, subjectType, subjectID, append(detail, "reason", "import")...)}
}

// auditKeys tells each organization which keys a command has added to it. codes are the command's results.
func (m *Importer) auditKeys(ctx context.Context, rows []state.ImportRow, codes string) error {
	ids := map[[2]string][]string{} // by organization and scopes
	for i, row := range rows {
		if row.Key == nil || codes[i] != state.RowDone {
			continue
		}
		org, err := m.auditedOrganization(row)
		if err != nil {
			return err
		}
		group := [2]string{org, strings.Join(row.Key.Scopes, " ")}
		ids[group] = append(ids[group], row.Key.ID)
	}
	var events []state.AuditEvent
	for group, all := range ids {
		for some := range slices.Chunk(all, keysPerEvent) {
			events = append(events, m.Event(m.Clock(), "api_key.imported", group[0], replica.KindKey, some[0],
				"api_keys", strconv.Itoa(len(some)), "scopes", group[1], "ids", strings.Join(some, " ")))
		}
	}
	return m.appendAudit(ctx, events)
}

// auditedOrganization returns the organization whose log names an imported key. The personal keys of users who sell nothing go to
// the operators' log (""), because a million users would otherwise bring a million events.
func (m *Importer) auditedOrganization(row state.ImportRow) (string, error) {
	if row.Owner == "" {
		return row.Key.OrganizationID, nil
	}
	user, err := m.State.UserByName(row.Owner)
	if user == nil {
		return "", err
	}
	org, err := m.State.Organization(user.PersonalOrg)
	if org == nil || !org.Seller {
		return "", err
	}
	return org.ID, nil
}

// auditOwners tells each organization how many owners it has got.
func (m *Importer) auditOwners(ctx context.Context, added map[string]int) error {
	var events []state.AuditEvent
	for _, org := range slices.Sorted(maps.Keys(added)) {
		events = append(events, m.Event(m.Clock(), "owner.imported", org, replica.KindOrganization, org, "owners", strconv.Itoa(added[org])))
	}
	return m.appendAudit(ctx, events)
}

// appendAudit records events, with as many commands as their size requires.
func (m *Importer) appendAudit(ctx context.Context, events []state.AuditEvent) error {
	for len(events) > 0 {
		n := 0
		for size := 0; n < len(events); n++ {
			encoded, err := state.Marshal(events[n])
			if err != nil {
				return err
			}
			if size += len(encoded); size > importBatch && n > 0 {
				break
			}
		}
		if _, err := m.Cluster.Propose(ctx, state.AppendAudit{Events: events[:n]}); err != nil {
			return err
		}
		events = events[n:]
	}
	return nil
}
