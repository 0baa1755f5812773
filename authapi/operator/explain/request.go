package explain

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/requestlog"
)

// MaxRecords is the most records that an answer has. A call that verifies many credentials has a record for each.
const MaxRecords = 20

// request is like targets for a request's id. It finds the sender by the request's refusals, or else by its records.
func (s *Service) request(ctx context.Context, by asker, id string) (found []*target, missing []string, err error) {
	f := by.filter()
	f.Request = id
	refusals, silent := s.refusals(ctx, by, f)
	missing = silent
	var records []requestlog.Record
	if by.operator() || (by.support && len(refusals) == 0) {
		records, missing = s.Nodes.Records(ctx, requestlog.Filter{Request: id, Organization: by.organization})
	}
	var t *target
	switch {
	case len(refusals) > 0 && refusals[0].IsCheck(): // the sender's own limits have nothing to do with it
	case len(refusals) > 0:
		r := &refusals[0]
		t, err = s.sender(by, r.OrganizationID, r.KeyID, r.UserID, r.Issuer, r.Address)
	case len(records) > 0:
		r := &records[0]
		t, err = s.sender(by, r.OrganizationID, r.KeyID, r.UserID, r.Issuer, r.Client)
	case by.onlyOwn, by.organization == "":
		return nil, missing, nil
	default:
		refusals = s.refusedForAddress(ctx, id)
		if len(refusals) == 0 {
			return nil, missing, nil
		}
	}
	if t == nil {
		t = &target{Subject: policy.Subject{Kind: kindRequest, ID: id}}
	}
	t.requestID, t.refusals, t.missing = id, refusals, silent
	if by.operator() {
		t.records = records
	} else if len(records) > 0 {
		t.Note = strings.TrimSuffix(outcome(&records[0])+"; "+t.Note, "; ")
	}
	return []*target{t}, nil, err
}

// outcome says who has answered a request, and how. It is for a seller's admins, who must not see a record's node, upstream and setting.
func outcome(r *requestlog.Record) string {
	switch {
	case len(r.RefusedBy) > 0:
		return "the request was refused by " + strings.Join(r.RefusedBy, " and ")
	case r.Code != "" && r.Upstream != "":
		return fmt.Sprintf("the request was admitted, and ended with %d (%s)", r.Status, r.Code)
	case r.Code != "":
		return fmt.Sprintf("the request ended with %d (%s)", r.Status, r.Code)
	case r.Upstream != "":
		return fmt.Sprintf("the request was admitted, and the upstream returned %d", r.Status)
	}
	return fmt.Sprintf("the request got a %d from Sluice", r.Status)
}

// addressRefusals has a text for each refusal that comes before the credential is read.
var addressRefusals = map[string]string{
	"address_blocked":     "an operator has blocked the client's address",
	"network_not_allowed": "the route is not allowed from the client's address",
}

// refusedForAddress returns the refusal of a request that belongs to no organization, because its address was refused. The client
// may be the customer of any organization. So the result has neither its address nor its route.
func (s *Service) refusedForAddress(ctx context.Context, id string) []refusal.Refusal {
	found, _ := s.Nodes.Refusals(ctx, refusal.Filter{Request: id})
	for _, r := range found {
		anonymous := r.OrganizationID == "" && r.UserID == ""
		if detail, ok := addressRefusals[r.Code]; ok && anonymous {
			return []refusal.Refusal{{At: r.At, Millis: r.Millis, Node: r.Node, RequestID: id, Status: r.Status, Code: r.Code, Detail: detail}}
		}
	}
	return nil
}

// sender returns who has sent a request, or nil if the asker may not see the sender.
func (s *Service) sender(by asker, organization, key, user, issuer, address string) (*target, error) {
	if user != "" && organization == "" {
		return foreign(replica.KindUser, user, issuer), nil
	}
	return s.byID(by, cmp.Or(key, user, address))
}
