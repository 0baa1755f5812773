package apitest

import (
	"strings"

	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

// Prefixes of paths, to which an id is appended.
const (
	OrganizationsPath = "/api/v1/organizations/"
	KeysPath          = "/api/v1/api-keys/"
)

// PutOrganization puts an organization into the cluster.
func (e *API) PutOrganization(id, plan string) {
	e.Cluster.PutOrganization(state.Organization{ID: id, Name: id, Plan: plan, CreatedAt: 1})
}

// Team creates an organization that is not a personal one, and returns its id.
func (e *API) Team(owner Person) string {
	e.T.Helper()
	a := e.Send("POST", "/api/v1/organizations", owner.Token, Object{"name": "Team"})
	e.Want(a, 201, "")
	return a.Object(e.T)["id"].(string)
}

// MakeSeller marks an organization as a seller.
func (e *API) MakeSeller(id string) {
	org, _ := e.Cluster.Organization(id)
	org.Seller = true
	e.Cluster.PutOrganization(*org)
}

// Join makes a user a member of an organization.
func (e *API) Join(p Person, org, role string) {
	e.Cluster.PutMembership(state.Membership{OrganizationID: org, UserID: p.ID, Role: role, CreatedAt: 1})
}

// Events returns the audit log that the token may read, newest first. The query is empty or begins with '?'.
func (e *API) Events(token, query string) []Object {
	e.T.Helper()
	a := e.Send("GET", "/api/v1/audit-logs"+query, token, nil)
	e.Want(a, 200, "")
	var list []Object
	for _, v := range a.Object(e.T)["data"].([]any) {
		list = append(list, v.(Object))
	}
	return list
}

// EventNames returns the name of each audit event.
func EventNames(events []Object) []string {
	var list []string
	for _, e := range events {
		list = append(list, e["event"].(string))
	}
	return list
}

// OperatorEvents returns up to 100 audit events with this name, directly from the cluster.
func (e *API) OperatorEvents(name string) []state.AuditEvent {
	e.T.Helper()
	events, _, err := e.Cluster.Audit(state.AuditFilter{Event: name}, "", 100)
	if err != nil {
		e.T.Fatalf("audit: %v", err)
	}
	return events
}

// EveryEvent returns the operators' view of the audit log, newest first.
func (e *API) EveryEvent(query map[string]string) operator.AuditPage {
	e.T.Helper()
	page, err := e.Server.Operator.AuditLog(func(name string) string { return query[name] })
	if err != nil {
		e.T.Fatalf("AuditLog: %v", err)
	}
	return page
}

// Operator is the caller of operators' commands.
var Operator = operator.Operator{Address: "10.0.0.9", UserAgent: "sluice/1"}

// Import imports the lines. A dry run comes first and must report the same.
func (e *API) Import(lines ...any) operator.ImportReport {
	e.T.Helper()
	var text strings.Builder
	for _, line := range lines {
		text.WriteString(Encode(line) + "\n")
	}
	var reports [2]operator.ImportReport
	for i, dryRun := range []bool{true, false} {
		var err error
		if reports[i], err = e.Server.Operator.Importer(operator.Operator{}).Import(e.T.Context(), strings.NewReader(text.String()), 1, dryRun); err != nil {
			e.T.Fatal(err)
		}
	}
	if dry, real := Encode(reports[0]), Encode(reports[1]); dry != real {
		e.T.Errorf("a dry run says %s\nand the import %s", dry, real)
	}
	return reports[1]
}
