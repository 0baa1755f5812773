package transfer

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"sluice/authapi/account/organization"
	"sluice/authapi/billing/owner"
	"sluice/authapi/billing/period"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/limiter/calendar"
	"sluice/raftfsm/state"
)

// sellerFields are the fields that only the lines of owners and organizations have.
type sellerFields struct {
	Seller    bool             `json:"seller"`
	Overrides []owner.Override `json:"overrides"`
	AnchorDay json.RawMessage  `json:"anchor_day"`
	TimeZone  json.RawMessage  `json:"time_zone"`
	Spent     map[string]int64 `json:"spent"` // in the running period, by policy
}

// ownerFields returns the fields of an owner's line. It leaves out the empty ones, which an export has also if there is no seller.
func (l *importLine) ownerFields() *owner.Fields {
	given := func(value any) json.RawMessage {
		text, _ := json.Marshal(value) // it was decoded from JSON
		if string(text) == "null" || string(text) == "[]" {
			return nil
		}
		return text
	}
	return &owner.Fields{
		Name: given(l.Name), Plan: given(l.Plan), Enabled: l.Enabled, AnchorDay: given(l.AnchorDay), TimeZone: given(l.TimeZone),
		Metadata: l.Metadata, Overrides: given(l.Overrides),
	}
}

// ownerImport applies the lines of sellers and owners in their order, or predicts what they would do.
type ownerImport struct {
	*Importer
	owners *owner.Service
	report *ImportReport
	dryRun bool
	coming map[string]bool // the ids that a dry run would have added

	orgs map[string]*state.Organization // as the lines so far have left them
	seen map[[2]string]*state.Owner     // likewise

	refused map[RefusedOwner]bool // those of the report

	// The next command.
	rows  []state.UpdateOwner
	lines []importedRow
	size  int
	// spending are the lines with spent that wait for that command.
	spending []importedRow
}

func newOwnerImport(m *Importer, report *ImportReport) *ownerImport {
	return &ownerImport{
		Importer: m, owners: m.Owners, report: report, orgs: map[string]*state.Organization{}, seen: map[[2]string]*state.Owner{},
		refused: map[RefusedOwner]bool{},
	}
}

// apply takes the lines of one piece.
func (m *ownerImport) apply(ctx context.Context, lines []importedRow) error {
	if len(lines) == 0 {
		return nil
	}
	if err := m.owners.Cluster.CatchUpToWrite(); err != nil {
		return err
	}
	for i := range lines {
		if err := m.take(ctx, &lines[i]); err != nil {
			return err
		}
	}
	return m.send(ctx)
}

// take applies a line, or reports its mistake.
func (m *ownerImport) take(ctx context.Context, line *importedRow) error {
	if line.invalidOwner != nil {
		return m.noteRefused(ctx, line.invalidOwner)
	}
	if err := m.suspend(ctx, line); err != nil {
		return err
	}
	mistake := m.add(ctx, line)
	if err := m.refuse(line.line, mistake); err != nil || mistake == nil || line.selling.Type != "owner" {
		return err
	}
	return m.noteRefused(ctx, line.selling)
}

// ownerOfInvalid returns what can be read of an invalid line, if that is an owner's.
func ownerOfInvalid(text []byte) *importLine {
	l := new(importLine)
	_ = json.Unmarshal(text, l) // it skips a field of the wrong type
	if l.Type != "owner" || l.Owner == "" || !web.PlainID(l.OrganizationID) {
		return nil
	}
	return l
}

// noteRefused keeps the keys of a refused line's owner from being added. If the line disables an owner that exists, that still applies.
func (m *ownerImport) noteRefused(ctx context.Context, l *importLine) error {
	if organization.CheckOwner(l.Owner) != "" { // no key can have this owner
		return nil
	}
	if who := (RefusedOwner{l.OrganizationID, l.Owner}); !m.refused[who] {
		m.refused[who] = true
		m.report.RefusedOwners = append(m.report.RefusedOwners, who)
	}
	if string(l.Enabled) != "false" {
		return nil
	}
	old, err := replica.OwnerOf(m.owners.State, l.OrganizationID, l.Owner)
	if err != nil || old == nil || old.Disabled || old.Deleted() {
		return err
	}
	return m.disable(ctx, new(*old))
}

// rowRefusedOwner is the result of a new key whose owner's line was refused.
const rowRefusedOwner = 0xfd

// withholds reports whether a key is new, and its owner's line was refused. The line of a key that exists may still remove access.
func (m *ownerImport) withholds(key *state.APIKey) (bool, error) {
	if !m.refused[RefusedOwner{key.OrganizationID, key.Owner}] {
		return false, nil
	}
	old, err := m.State.KeyByHash([32]byte(key.Hash))
	return old == nil, err
}

// suspend disables the organization of a line that has disabled_at, whatever else is wrong with the line. An error ends the import,
// because the organization's keys would work. An import enables no organization.
func (m *ownerImport) suspend(ctx context.Context, line *importedRow) error {
	l := line.selling
	if l.Type != "organization" || l.DisabledAt == "" {
		return nil
	}
	org, err := m.organization(cmp.Or(l.ID, l.OrganizationID))
	if err != nil || org == nil || org.DisabledAt != 0 || org.ID == state.DefaultOrgID {
		return err
	}
	if !m.dryRun {
		if err := m.Disable(ctx, org.ID); err != nil {
			return err
		}
	}
	org.DisabledAt, line.suspended = m.owners.Clock().UnixMilli(), true
	return nil
}

// refuse reports err if it is a mistake in the line, and otherwise returns it.
func (m *ownerImport) refuse(line int, err error) error {
	if err == nil {
		return nil
	}
	switch p, _ := web.ProblemOf(err); {
	case p.Status >= http.StatusInternalServerError:
		return err
	case len(p.Errors) > 0:
		m.report.fail(line, "invalid_line", p.Errors[0].Field+": "+p.Errors[0].Detail)
	default:
		m.report.fail(line, p.Code, p.Detail)
	}
	return nil
}

// organization returns an organization, or nil if it does not exist.
func (m *ownerImport) organization(id string) (org *state.Organization, err error) {
	switch {
	case m.orgs[id] != nil:
	case m.coming[id] && ownID(id, web.IDOrganization):
		m.orgs[id] = &state.Organization{ID: id}
	default:
		if org, err = organization.Read(m.owners.State, id); org != nil && org.DeletedAt == 0 {
			m.orgs[id] = org
		}
	}
	return m.orgs[id], err
}

func (m *ownerImport) add(ctx context.Context, line *importedRow) error {
	l := line.selling
	l.Overrides = slices.DeleteFunc(l.Overrides, func(o owner.Override) bool { // an export may be older than they last
		end, ok := web.ParseTime(*cmp.Or(o.ExpiresAt, new(string)))
		return ok && end <= m.owners.Clock().UnixMilli()
	})
	switch org, err := m.organization(cmp.Or(l.ID, l.OrganizationID)); {
	case err != nil:
		return err
	case org != nil && l.Type == "owner":
		return m.addOwner(ctx, org, line)
	case org != nil:
		return m.addTerms(ctx, org, line)
	case l.Type == "owner":
		return web.NewProblem(http.StatusNotFound, state.CodeNotFound,
			"there is no such organization; an import creates only personal ones, so use `sluice org create` and put the new id into the file")
	}
	m.report.LeftOut++
	return nil
}

// prepared returns the context for a command. ofDefault is true if the command changes the default organization.
func (m *ownerImport) prepared(ctx context.Context, ofDefault bool) (context.Context, error) {
	if !ofDefault {
		return ctx, nil
	}
	return m.WithOrganization(ctx, state.DefaultOrgID)
}

// addTerms makes an organization a seller, and gives it overrides unless it has some.
func (m *ownerImport) addTerms(ctx context.Context, org *state.Organization, line *importedRow) error {
	l := line.selling
	overrides, wrong := owner.ReadOverrides(m.owners.Settings.Live(), l.Overrides, false, m.owners.Clock())
	if wrong != "" {
		return web.Invalid("overrides", wrong)
	}
	var plan string
	if l.Plan != nil && json.Unmarshal(l.Plan, &plan) != nil {
		return web.Invalid("plan", "must be a string or null")
	}
	var d difference
	d.note("disabled_at", l.DisabledAt != "" && org.DisabledAt == 0, false)
	d.note("plan", plan != "" && m.owners.Settings.Live().StoredPlan(plan) != org.Plan, false)
	d.note("overrides", l.Overrides != nil && org.Overrides != "" && m.describe(overrides) != m.describe(org.Overrides), false)
	before := *org
	org.Seller, org.Overrides = org.Seller || l.Seller, cmp.Or(org.Overrides, overrides)
	if *org == before && !line.suspended {
		m.report.compared(line.line, "the organization", d)
		return nil
	}
	if *org != before && !m.dryRun {
		ctx, err := m.prepared(ctx, org.ID == state.DefaultOrgID)
		if err != nil {
			return err
		}
		event := m.Event(m.owners.Clock(), "organization.updated", org.ID, replica.KindOrganization, org.ID,
			"seller", strconv.FormatBool(org.Seller), "overrides", m.describe(org.Overrides))
		cmd := state.SetOrgTerms{OrganizationID: org.ID, Seller: &org.Seller, Overrides: &org.Overrides, Audit: []state.AuditEvent{event}}
		if _, err := m.owners.Cluster.Propose(ctx, cmd); err != nil {
			return err
		}
	}
	if m.report.Organizations++; d.refused != nil { // the owners of later lines need their seller all the same
		m.report.compared(line.line, "the organization", d)
	}
	return nil
}

// addOwner checks the whole line of an owner, and puts it into the next command.
func (m *ownerImport) addOwner(ctx context.Context, org *state.Organization, line *importedRow) error {
	l := line.selling
	change, err := l.ownerFields().Read(m.owners.Settings.Live(), org, l.Owner, m.owners.Clock())
	if err != nil {
		return err
	}
	row, record, err := m.owners.Command(ctx, change)
	if err != nil {
		return err
	}
	row.BillingDeadline = 0 // an import cannot repeat a row, and a period's end must not make it invalid
	id := [2]string{org.ID, l.Owner}
	exists := record.Version != 0 && !record.Deleted() || m.seen[id] != nil
	if record = cmp.Or(m.seen[id], record); !exists {
		record.Plan = valueOf(row.Plan)
	}
	if _, err := m.charges(l, record); err != nil {
		return err
	}
	if m.dryRun {
		m.report.Spent += len(l.Spent)
	}
	wanted := &state.Owner{
		OrganizationID: org.ID, ID: l.Owner, Name: valueOf(row.Name), Plan: valueOf(row.Plan), Metadata: valueOf(row.Metadata),
		Overrides: valueOf(row.Overrides), Billing: valueOf(row.Billing), Disabled: row.Enabled != nil && !*row.Enabled,
	}
	if exists {
		m.seen[id] = record
		return m.compareOwner(ctx, line, wanted, record)
	}
	if m.seen[id] = wanted; m.dryRun {
		m.report.Owners++
		return nil
	}
	row.Actor = asOperator
	encoded, err := state.Marshal(row)
	if err == nil && (len(m.rows) == importRows || m.size+len(encoded) > importBatch) {
		err = m.send(ctx)
	}
	m.rows, m.lines, m.size = append(m.rows, row), append(m.lines, *line), m.size+len(encoded)
	return err
}

// valueOf returns a field of a command, or the zero value if the field is not set.
func valueOf[T any](field *T) T { return *cmp.Or(field, new(T)) }

// describe returns the overrides that are in force, as text.
func (m *ownerImport) describe(o state.Overrides) string {
	return owner.DescribeOverrides(owner.ShowOverrides(m.owners.Settings.Live().Names, o, m.owners.Clock()))
}

// compareOwner handles the line of an owner that exists, as reimport does for users. It always applies spent.
func (m *ownerImport) compareOwner(ctx context.Context, line *importedRow, wanted, old *state.Owner) error {
	billing, oldBilling := calendar.Billing(wanted.Billing), calendar.Billing(old.Billing)
	var d difference
	d.note("name", line.has("name") && wanted.Name != old.Name, false)
	d.note("plan", line.has("plan") && wanted.Plan != old.Plan, false)
	d.note("anchor_day", line.has("anchor_day") && billing.AnchorDay() != oldBilling.AnchorDay(), false)
	d.note("time_zone", line.has("time_zone") && billing.TimeZone() != oldBilling.TimeZone(), false)
	d.note("metadata", line.has("metadata") && wanted.Metadata != old.Metadata, false)
	d.note("overrides", line.has("overrides") && m.describe(wanted.Overrides) != m.describe(old.Overrides), false)
	if d.note("enabled", line.has("enabled") && wanted.Disabled != old.Disabled, wanted.Disabled) {
		if err := m.disable(ctx, old); err != nil {
			return err
		}
	}
	m.report.compared(line.line, "the owner", d)
	if !m.dryRun && len(line.selling.Spent) > 0 {
		m.spending = append(m.spending, *line)
	}
	return nil
}

func (m *ownerImport) disable(ctx context.Context, o *state.Owner) error {
	if o.Disabled = true; m.dryRun {
		return nil
	}
	if err := m.send(ctx); err != nil { // an earlier line may add the owner
		return err
	}
	_, err := m.owners.Cluster.Propose(ctx, state.UpdateOwner{
		OrganizationID: o.OrganizationID, Owner: o.ID, Actor: asOperator, Enabled: new(false),
		Audit: m.events("owner.updated", o.OrganizationID, replica.KindOwner, o.ID, "owner", o.ID, "changed", "enabled", "enabled", "false"),
	})
	return err
}

// charges returns what a line says that the live keys of the owner with this record have spent.
func (m *ownerImport) charges(l *importLine, record *state.Owner) (charges []limiter.Charge, err error) {
	if len(l.Spent) == 0 {
		return nil, nil
	}
	account := policy.Account{Organization: m.orgs[l.OrganizationID], Owner: record, Now: m.owners.Clock()}
	set := m.owners.Settings.Live()
	subject, err := set.ExplainOwner(m.owners.Limits, policy.Subject{Environment: state.EnvLive}, account, l.Owner)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(l.Spent)) {
		at := slices.IndexFunc(subject.Buckets, func(b policy.SubjectBucket) bool {
			return b.Policy == set.PolicyName(name) && !b.Quota.IsZero() && b.Terms.Subject.Owner != "" && b.Route == ""
		})
		if at < 0 {
			return nil, web.Invalid("spent", fmt.Sprintf("%.80q must be a quota that counts this owner, and not by key or route", name))
		}
		charge := subject.Buckets[at].Charge()
		if charge.Cost = l.Spent[name]; charge.Cost < 0 || charge.Cost > policy.MaxLimit {
			return nil, web.Invalid("spent", fmt.Sprintf("must have numbers from 0 to %d", policy.MaxLimit))
		}
		charges = append(charges, charge)
	}
	return charges, nil
}

// send proposes the next command, and then what its owners have spent.
func (m *ownerImport) send(ctx context.Context) error {
	rows, lines, codes := m.rows, m.lines, ""
	m.rows, m.lines, m.size = nil, nil, 0
	ofDefault := slices.ContainsFunc(rows, func(row state.UpdateOwner) bool { return row.OrganizationID == state.DefaultOrgID })
	for len(codes) < len(rows) {
		ctx, err := m.prepared(ctx, ofDefault)
		if err != nil {
			return err
		}
		result, err := m.owners.Cluster.Propose(ctx, state.ImportOwners{Rows: rows[len(codes):]})
		if err != nil {
			return err
		}
		codes += result.Rows
	}
	var spending []importedRow
	added := map[string]int{}
	for i := range lines {
		if codes[i] != state.RowDone {
			m.report.fail(lines[i].line, state.CodeConflict, "the organization has the maximum number of owners, or it was changed during the import")
			continue
		}
		m.report.Owners++
		added[rows[i].OrganizationID]++
		if len(lines[i].selling.Spent) > 0 {
			spending = append(spending, lines[i])
		}
	}
	spending, m.spending = append(spending, m.spending...), nil
	return cmp.Or(m.auditOwners(ctx, added), m.sendSpent(ctx, spending))
}

// sendSpent reads the owners' records again, because their billing days decide which period is running.
func (m *ownerImport) sendSpent(ctx context.Context, lines []importedRow) error {
	var all []limiter.Charge
	for i := range lines {
		l := lines[i].selling
		record, err := replica.OwnerOf(m.owners.State, l.OrganizationID, l.Owner)
		if err != nil {
			return err
		}
		charges, err := m.charges(l, record)
		if err := m.refuse(lines[i].line, err); err != nil {
			return err
		}
		all = append(all, charges...)
	}
	for _, cmd := range period.ImportSpent(m.owners.Clock(), all) {
		if _, err := m.owners.Cluster.Propose(ctx, cmd); err != nil {
			return err
		}
	}
	m.report.Spent += len(all)
	return nil
}
