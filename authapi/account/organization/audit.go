package organization

import (
	"cmp"
	"slices"
	"strings"

	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const (
	// maxFilterLen bounds ?event= and ?actor=, maxSubjectLen ?subject=, which may be an endpoint or an owner.
	maxFilterLen  = 64
	maxSubjectLen = 4 * maxOwner
)

// AuditQuery lists the query parameters of an audit log.
var AuditQuery = slices.Concat([]string{"organization_id", "event", "actor", "subject", "about", "result", "request_id", "since", "until", "format"}, edge.PageQuery)

func (s *Service) handleAuditLog(c *edge.Call) error {
	filter, wrong := ReadAuditFilter(c.Query)
	filter.OrganizationID = cmp.Or(filter.OrganizationID, c.Principal.OrganizationID)
	s.cfg.Cluster.CatchUpToRead()
	access, err := s.Allow(c, opReadAudit, filter.OrganizationID)
	if err != nil {
		return err
	}
	limit, before, err := c.PageArgs()
	if err != nil {
		return err
	}
	if err := web.InvalidFields(wrong); err != nil {
		return err
	}
	log := &auditLog{state: s.cfg.State, filter: filter, testOnly: c.Principal.IsTest(), ofSeller: access.org.Seller}
	if export, err := wantsNDJSON(c); err != nil {
		return err
	} else if export {
		return s.exportAudit(c, log, before)
	}
	events, next, err := log.page(before, limit)
	if err != nil {
		return err
	}
	list := make([]replica.AuditEntry, 0, len(events))
	for i := range events {
		list = append(list, replica.NewAuditEntry(&events[i]))
	}
	return c.WritePage(list, next)
}

// auditLog is the part of an organization's audit log that one request reads.
type auditLog struct {
	state        replica.State
	filter       state.AuditFilter
	testOnly     bool // the caller is a test key
	ofSeller     bool
	environments state.Environments
}

// maxAuditReads bounds the reads for one page of a test key. The page then ends early, with a cursor.
const maxAuditReads = 25

// page is State.Audit as the caller sees it. An organization that is not a seller is the operators' customer. It learns which
// operator has acted, but neither from where nor why.
func (l *auditLog) page(before string, limit int) (events []state.AuditEvent, next string, err error) {
	events, next, err = l.read(before, limit)
	for i := range events {
		if e := &events[i]; e.ActorType == replica.KindOperator && !l.ofSeller {
			e.IP, e.UserAgent = "", ""
			e.Detail = slices.DeleteFunc(slices.Clone(e.Detail), func(p state.Pair) bool { return p.Name == "note" })
		}
	}
	return events, next, err
}

// read is State.Audit for the events that the caller sees.
func (l *auditLog) read(before string, limit int) (events []state.AuditEvent, next string, err error) {
	if !l.testOnly {
		return l.state.Audit(l.filter, before, limit)
	}
	for range maxAuditReads {
		var batch []state.AuditEvent
		if batch, before, err = l.state.Audit(l.filter, before, web.PageMax); err != nil {
			return nil, "", err
		}
		for i := range batch {
			switch test, err := l.aboutTestKey(&batch[i]); {
			case err != nil:
				return nil, "", err
			case test && len(events) == limit:
				return events, events[limit-1].ID, nil
			case test:
				events = append(events, batch[i])
			}
		}
		if before == "" || len(batch) < web.PageMax { // a short batch means that the state has searched long enough
			break
		}
	}
	return events, before, nil
}

// aboutTestKey reports whether an event's subject is a test key. If the subject is not a key, the actor decides.
func (l *auditLog) aboutTestKey(e *state.AuditEvent) (bool, error) {
	id := e.ActorID
	if e.SubjectType == replica.KindKey {
		id = e.SubjectID
	}
	env, err := l.environments.Of([]byte(id), l.state.Key)
	return env == state.EnvTest, err
}

// ReadAuditFilter reads the filters of a query and says what is wrong with them.
func ReadAuditFilter(query func(name string) string) (filter state.AuditFilter, wrong []web.FieldError) {
	filter = state.AuditFilter{
		OrganizationID: query("organization_id"), Event: query("event"), ActorID: query("actor"), SubjectID: query("subject"), Result: query("result"),
		RequestID: query("request_id"), About: query("about"),
	}
	if !validEventFilter(filter.Event) {
		wrong = append(wrong, web.FieldError{Field: "event", Detail: `must be an event's name, or the start of names and ".*"`})
	}
	if len(filter.ActorID) > maxFilterLen {
		wrong = append(wrong, web.FieldError{Field: "actor", Detail: "must be the id of a user or a key"})
	}
	if len(filter.SubjectID) > maxSubjectLen {
		wrong = append(wrong, web.FieldError{Field: "subject", Detail: "must be the id of what was changed or asked for"})
	}
	if len(filter.About) > maxSubjectLen {
		wrong = append(wrong, web.FieldError{Field: "about", Detail: "must be the id of a user, a key or an owner"})
	}
	if len(filter.RequestID) > web.RequestIDMax {
		wrong = append(wrong, web.FieldError{Field: "request_id", Detail: "must be the id of a request"})
	}
	switch filter.Result {
	case "", replica.ResultSuccess, replica.ResultFailure, replica.ResultDenied:
	default:
		wrong = append(wrong, web.FieldError{Field: "result", Detail: "must be success, failure or denied"})
	}
	for _, bound := range []struct {
		name   string
		millis *int64
	}{{"since", &filter.Since}, {"until", &filter.Until}} {
		text := query(bound.name)
		if text == "" {
			continue
		}
		var ok bool
		if *bound.millis, ok = web.ParseTime(text); !ok {
			wrong = append(wrong, web.FieldError{Field: bound.name, Detail: "must be a time as in RFC 3339, like 2030-01-02T15:04:05Z"})
		}
	}
	return filter, wrong
}

// validEventFilter accepts "", "api_key.created" and "api_key.*".
func validEventFilter(s string) bool {
	if s == "" {
		return true
	}
	if len(s) > maxFilterLen {
		return false
	}
	parts := strings.Split(s, ".")
	return len(parts) == 2 && eventWord(parts[0]) && (parts[1] == "*" || eventWord(parts[1]))
}

func eventWord(s string) bool {
	return s != "" && !slices.ContainsFunc([]byte(s), func(ch byte) bool { return (ch < 'a' || ch > 'z') && ch != '_' })
}
