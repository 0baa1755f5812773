package admin

import (
	"cmp"
	"context"
	"encoding/base64"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"sluice/authapi/operator/explain"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/cluster/peer"
	"sluice/raftfsm/state"
)

// This file collects the records of requests from all members.

const (
	pathRequests        = "/v1/requests"
	maxRequestsQuestion = 64 << 10
	maxRequestsReply    = 8 << 20
	defaultRequests     = 50
	// formerMemberKept is how long a cursor keeps the place of a node that is no longer listed as a member.
	formerMemberKept = time.Hour
)

// requestsQuestion is what all members are asked. Keys are on the wire between versions: never reuse a number.
type requestsQuestion struct {
	Filter requestlog.Filter `cbor:"1,keyasint"`
	Limit  int               `cbor:"2,keyasint"`
	After  requestsCursor    `cbor:"3,keyasint,omitempty"`
}

// requestsCursor says, by a node's id, which of its records a follower has seen. It is nil before the first call.
type requestsCursor map[string]nodeCursor

type nodeCursor struct {
	Page string `cbor:"1,keyasint"` // the cursor of the node's last page; "" if it has never answered
	At   int64  `cbor:"2,keyasint"` // when it was asked for that page, or else when it was first asked, in Unix milliseconds
}

// next returns the cursor after these pages, for which the members were asked at now. A member without a page keeps its place.
func (c requestsCursor) next(pages map[string]string, now int64) requestsCursor {
	next := requestsCursor{}
	for id, seen := range c {
		// A node that has just started does not know the other members yet, so it has not asked them.
		if now-seen.At < formerMemberKept.Milliseconds() {
			next[id] = seen
		}
	}
	for id, page := range pages {
		next[id] = nodeCursor{Page: page, At: now}
		if seen, known := c[id]; known && page == "" {
			next[id] = seen
		}
	}
	return next
}

func (c requestsCursor) encode() (string, error) {
	data, err := cbor.Marshal(c)
	return base64.RawURLEncoding.EncodeToString(data), err
}

func parseRequestsCursor(text string) (c requestsCursor, err error) {
	data, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil {
		err = cbor.Unmarshal(data, &c)
	}
	if err != nil || len(c) == 0 {
		return c, invalidInput("after must be the cursor of an earlier response")
	}
	return c, nil
}

func invalidInput(detail string) error {
	return web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", detail)
}

func (a *Inquiry) serveRequests(_ context.Context, _ string, q requestsQuestion) (requestlog.Page, error) {
	api := a.api()
	if api == nil {
		return requestlog.Page{}, state.ErrUnavailable
	}
	seen, known := q.After[a.self]
	page := api.Edge.RequestLog().Find(q.Filter, seen.Page, q.Limit)
	if q.After != nil && seen.Page == "" { // a follower wants nothing from before its first call
		page.Records = slices.DeleteFunc(page.Records, func(r requestlog.Record) bool { return r.Nanos < seen.At*int64(time.Millisecond) })
		page.Missed = len(page.Records) == q.Limit
	}
	if known && page.Since > seen.At { // the last records of the previous process are lost
		page.Missed = true
	}
	return page, nil
}

// requests returns up to q.Limit records of each member, the newest first. It also returns the cursor of each member's page by the
// member's id, which is "" if the member has sent none.
func (a *Inquiry) requests(ctx context.Context, q requestsQuestion) (list adminapi.Requests, pages map[string]string) {
	list = adminapi.Requests{Data: []requestlog.Record{}, SkippedOn: []string{}, MissingNodes: []string{}, OlderNodes: []string{}}
	pages = map[string]string{}
	names, since := a.membership.NodeNames(), int64(0)
	for _, reply := range peer.AskAll(ctx, a.network.Client(), a.membership.Members(), pathRequests, q, maxRequestsReply, a.serveRequests) {
		name, page := cmp.Or(names[reply.Node], reply.Node), reply.Value
		switch {
		case reply.Err != nil:
			list.MissingNodes = append(list.MissingNodes, name)
			page = requestlog.Page{} // it may be decoded in part
		case page.Missed:
			list.SkippedOn = append(list.SkippedOn, name)
		}
		pages[reply.Node], since = page.Cursor, max(since, page.Since)
		for _, r := range page.Records {
			r.Node = name
			list.Data = append(list.Data, r)
		}
	}
	if since > 0 {
		list.Since = new(time.UnixMilli(since).UTC())
	}
	slices.Sort(list.SkippedOn)
	slices.Sort(list.MissingNodes)
	slices.SortStableFunc(list.Data, func(x, y requestlog.Record) int { return cmp.Compare(y.Nanos, x.Nanos) })
	return list, pages
}

// Records implements [explain.Nodes].
func (a *Inquiry) Records(ctx context.Context, f requestlog.Filter) (found []requestlog.Record, missing []string) {
	list, _ := a.requests(ctx, requestsQuestion{Filter: f, Limit: explain.MaxRecords})
	return list.Data[:min(len(list.Data), explain.MaxRecords)], list.MissingNodes
}

func (a *Server) listRequests(r *http.Request) (adminapi.Requests, error) {
	q, err := parseRequestsQuestion(r.URL.Query())
	if err != nil {
		return adminapi.Requests{}, err
	}
	limit, following := q.Limit, q.After != nil
	if !following {
		q.Limit++ // one more shows whether there are more
	}
	now := a.cfg.Clock().UnixMilli()
	list, pages := a.cfg.Inquiry.requests(r.Context(), q)
	if !following && len(list.Data) > limit { // a follower must get all that its cursor passes
		list.Data, list.More = list.Data[:limit], true
	}
	list.Cursor, err = q.After.next(pages, now).encode()
	return list, err
}

func parseRequestsQuestion(query url.Values) (q requestsQuestion, err error) {
	q.Filter = requestlog.Filter{Organization: query.Get("organization_id"), Key: query.Get("key_id"), Owner: query.Get("owner"), Route: query.Get("route")}
	q.Limit = defaultRequests
	if query.Has("route") && q.Filter.Route == "" {
		return q, invalidInput("route is empty: leave the parameter out to select all")
	}
	if q.Filter.Key != "" && !strings.HasPrefix(q.Filter.Key, web.IDKey+"_") {
		return q, invalidInput("key_id must be the id of a key, which begins with key_")
	}
	if query.Has("limit") {
		q.Limit, err = strconv.Atoi(query.Get("limit"))
		if err != nil || q.Limit < 1 || q.Limit > adminapi.MaxRequests {
			return q, invalidInput("limit must be a number from 1 to " + strconv.Itoa(adminapi.MaxRequests))
		}
	}
	if query.Has("status") {
		q.Filter.OrBrokenOff = strings.EqualFold(query.Get("status"), "failed")
		q.Filter.StatusFrom, q.Filter.StatusTo, err = parseStatuses(query.Get("status"))
		if err != nil {
			return q, err
		}
	}
	if query.Has("after") {
		q.After, err = parseRequestsCursor(query.Get("after"))
	}
	return q, err
}

var statusForm = regexp.MustCompile(`^[1-5](\d\d|xx)$`)

// parseStatuses returns the lowest and the highest status that a text selects.
func parseStatuses(text string) (from, to int, err error) {
	text = strings.ToLower(text)
	if text == "failed" {
		return http.StatusBadRequest, 999, nil
	}
	if !statusForm.MatchString(text) {
		return 0, 0, invalidInput("status must be a number such as 429, a class such as 5xx, or failed")
	}
	from, _ = strconv.Atoi(strings.ReplaceAll(text, "x", "0")) // statusForm has checked the digits
	to, _ = strconv.Atoi(strings.ReplaceAll(text, "x", "9"))
	return from, to, nil
}
