// Package notice creates the audit events that the state machine itself writes about quotas. Start with [Events].
package notice

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// EventID returns the id of the n-th event that the state machine itself makes in this entry of the log. It is the same on all
// nodes, and sorts in the order of the log. The hash of about keeps it apart from the ids of other clusters.
func EventID(b *batch.Batch, n int, about []byte) string {
	var id ulid.ULID
	sum := sha256.Sum256(about)
	binary.BigEndian.PutUint64(id[:], uint64(b.At.Time)<<16)
	binary.BigEndian.PutUint32(id[6:], uint32(b.At.Index))
	binary.BigEndian.PutUint16(id[10:], uint16(n))
	copy(id[12:], sum[:])
	return "evt_" + strings.ToLower(id.String())
}

// Events returns an audit event for each notice.
func Events(b *batch.Batch, notices []quota.Notice) (events []state.AuditEvent) {
	for i, n := range notices {
		of, foreign := quota.Shown(n.Subject)
		event := state.AuditEvent{
			ID: EventID(b, i, n.Quota[:]), OrganizationID: of.Organization, Event: "quota.reached", ActorType: "system",
			SubjectType: "organization", SubjectID: cmp.Or(of.Owner, of.Key, of.User, of.Organization), Result: "success", At: b.At.Time,
			Detail: noticeDetail(&n, of.Owner),
		}
		if foreign { // an issuer's URL can be too long for an organization's id
			event.OrganizationID, event.Detail = "", append(event.Detail, state.Pair{Name: "issuer", Value: of.Organization})
		}
		switch {
		case foreign && of.User != "":
			event.SubjectType, event.SubjectID = "foreign_user", of.User
		case of.Owner != "":
			event.SubjectType = "owner"
		case of.Key != "":
			event.SubjectType = "api_key"
		case of.User != "":
			event.SubjectType = "user"
			event.OrganizationID = cmp.Or(of.Organization, batch.LoadOrZero[state.User](b, record.User.Key(of.User)).PersonalOrg)
		}
		events = append(events, event)
	}
	return events
}

func noticeDetail(n *quota.Notice, owner string) []state.Pair {
	date := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }
	return slices.DeleteFunc([]state.Pair{
		{Name: "owner", Value: owner},
		{Name: "key_id", Value: n.Subject.Key},
		{Name: "route", Value: n.Subject.Route},
		{Name: "policy", Value: n.Policy.Name},
		{Name: "percent", Value: strconv.FormatInt(n.Percent, 10)},
		{Name: "limit", Value: strconv.FormatInt(n.Limit, 10)},
		{Name: "spent", Value: strconv.FormatInt(n.Spent, 10)},
		{Name: "from", Value: date(n.From)},
		{Name: "until", Value: date(n.Until)},
	}, func(p state.Pair) bool { return p.Value == "" })
}
