package explain

import (
	"bytes"
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/requestlog"
)

// This file chooses the requests that an answer repeats. The latest is not enough: it may be free while another route is closed.

// mistakeStands is for how long a caller can send only other requests before its 401 or 403 counts as corrected.
const mistakeStands = 24 * time.Hour

// uploadsCode refuses for a bound of one node's memory, which no member reports.
const uploadsCode = "too_many_uploads"

// replay is a prediction that still lacks the limits' counters.
type replay struct {
	edge.Replayed
	of        *requestlog.Record
	earlier   bool     // it is not the latest request
	unchecked []string // the policies whose buckets are not known
}

// recent returns the target's latest requests for an application, the newest first. If t.refusals is full, it adds older
// refusals with other causes.
func (s *Service) recent(ctx context.Context, by asker, t *target) []requestlog.Record {
	f := requestlog.Filter{WithTerms: true, Organization: by.organization, Issuer: t.issuer}
	switch {
	case !t.counters:
		return nil
	case t.Kind == replica.KindKey:
		f.Key = t.ID
	case t.Kind == replica.KindUser:
		f.User = t.ID
	case t.Kind == kindOwner:
		f.Organization, f.Owner = t.OrganizationID, t.ID
	case t.foreign && len(t.refusals) > 0: // records do not have such an organization
		f.User = t.refusals[0].UserID
	default:
		return nil
	}
	list := slices.Clone(t.records)
	var wg sync.WaitGroup // a node that does not respond delays each call, and t.missing already names it
	if len(list) == 0 {
		f.Request = t.requestID
		wg.Go(func() { list, _ = s.Nodes.Records(ctx, f) })
	}
	if len(t.refusals) == refusal.MaxFound && t.requestID == "" && !t.foreign {
		distinct := t.filter
		distinct.Distinct = true
		older, _ := s.refusals(ctx, by, distinct)
		t.refusals = slices.Concat(t.refusals, older)
	}
	wg.Wait()
	if len(list) == MaxRecords && t.requestID == "" {
		list = append(list, s.sinceDenials(ctx, f, t.refusals)...)
	}
	// A busy node forgets a record within seconds, but it keeps each client's last refusals.
	for _, r := range t.refusals {
		if f.Organization == "" || f.Organization == r.OrganizationID {
			list = append(list, requestlog.Record{
				Nanos: r.Millis * int64(time.Millisecond), Status: r.Status, Code: r.Code, Route: routeOf(&r), Client: r.Address,
				RequestID: r.RequestID, KeyID: r.KeyID, UserID: r.UserID, OrganizationID: r.OrganizationID, Terms: r.Terms,
			})
		}
	}
	slices.SortStableFunc(list, func(a, b requestlog.Record) int { return cmp.Compare(b.Nanos, a.Nanos) })
	return slices.DeleteFunc(list, func(r requestlog.Record) bool { return r.Terms == nil || r.KeyID+r.UserID == "" })
}

// sinceDenials returns the latest requests at each route that has denied one. They may show that the caller has corrected its mistake.
func (s *Service) sinceDenials(ctx context.Context, f requestlog.Filter, refusals []refusal.Refusal) []requestlog.Record {
	var wg sync.WaitGroup
	found, asked := make([][]requestlog.Record, len(refusals)), map[string]bool{"": true}
	for i, r := range refusals {
		atRoute := f
		atRoute.Route = routeOf(&r)
		if isDenial(r.Status) && !asked[atRoute.Route] {
			asked[atRoute.Route] = true
			wg.Go(func() { found[i], _ = s.Nodes.Records(ctx, atRoute) })
		}
	}
	wg.Wait()
	return slices.Concat(found...)
}

func isDenial(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}

// routeOf returns the name of a refusal's configured route, or "".
func routeOf(r *refusal.Refusal) string {
	if name, ok := strings.CutPrefix(r.Route, "route "); ok {
		return name
	}
	return ""
}

// passedSince reports whether a request with this route and method has passed after a Unix millisecond.
func passedSince(recent []requestlog.Record, route string, method []byte, millis int64) bool {
	return slices.ContainsFunc(recent, func(later requestlog.Record) bool {
		began := later.Nanos/int64(time.Millisecond) - int64(later.DurationMS)
		return later.Code == "" && began > millis && sentTo(&later, route, method)
	})
}

func sentTo(r *requestlog.Record, route string, method []byte) bool {
	return r.Route == route && bytes.Equal(r.Terms.Method, method)
}

// unresolved returns the refusals after which no request has passed with the same route and method.
func unresolved(refusals []refusal.Refusal, recent []requestlog.Record) []refusal.Refusal {
	return slices.DeleteFunc(slices.Clone(refusals), func(r refusal.Refusal) bool {
		return r.Terms != nil && passedSince(recent, routeOf(&r), r.Terms.Method, r.Millis)
	})
}

// replays repeats the latest request with each route and method, and the latest refusal of each cause. The newest comes first.
// open is the result of unresolved.
func (s *Service) replays(t *target, recent []requestlog.Record, open []refusal.Refusal) (list []*replay) {
	recent = slices.DeleteFunc(slices.Clone(recent), func(r requestlog.Record) bool { return r.KeyID != "" && !s.stillHas(t, r.KeyID) })
	causes := refusal.Distinct(t.refusals)
	for i := range recent {
		r := &recent[i]
		isOwn := func(c refusal.Refusal) bool {
			return c.RequestID == r.RequestID && c.KeyID == r.KeyID && routeOf(&c) == r.Route
		}
		superseded := slices.ContainsFunc(recent[:i], func(later requestlog.Record) bool { return sentTo(&later, r.Route, r.Terms.Method) })
		if superseded && !slices.ContainsFunc(causes, isOwn) {
			continue
		}
		causes = slices.DeleteFunc(causes, isOwn) // recent can have a request twice: from its record and from its refusal
		next := s.replay(r, open)
		if next == nil {
			continue
		}
		next.earlier = i > 0
		mistake := cmp.Or(next.Rejection, next.Denial) != nil
		if mistake && t.requestID == "" && s.corrected(next, recent) {
			continue
		}
		list = append(list, next)
	}
	return list
}

// corrected reports whether the caller seems to have stopped sending a request that is wrong whatever its limits have left.
func (s *Service) corrected(mistake *replay, recent []requestlog.Record) bool {
	r, latest := mistake.of, &recent[0]
	wasDenied := r.Code != "" && isDenial(r.Status)
	switch {
	case latest.Code != "" && s.usedAfter(latest): // refusals outlast successes in a node's memory
		return true
	case !mistake.earlier:
		return false
	case !wasDenied, time.Duration(latest.Nanos-r.Nanos) > mistakeStands:
		return true
	}
	return passedSince(recent, r.Route, r.Terms.Method, r.Nanos/int64(time.Millisecond))
}

// replay repeats one request. It returns nil if it cannot.
func (s *Service) replay(request *requestlog.Record, open []refusal.Refusal) *replay {
	decided := s.Replay(request)
	if decided == nil {
		return nil
	}
	next := &replay{Replayed: *decided, of: request}
	next.Buckets = nil
	if slices.ContainsFunc(open, func(r refusal.Refusal) bool { return r.Code == uploadsCode && routeOf(&r) == decided.Route }) {
		next.unchecked = append(next.unchecked, uploadsCode)
	}
	for _, b := range decided.Buckets {
		if s.Settings.Live().CountsByChoice(b.Policy) { // the value may be a secret, so only a refusal has kept its bucket
			i := slices.IndexFunc(open, func(r refusal.Refusal) bool { return r.Policy == b.Policy && routeOf(&r) == decided.Route })
			if i < 0 {
				next.unchecked = append(next.unchecked, b.Policy)
				continue
			}
			b.Bucket = open[i].Bucket
		}
		next.Buckets = append(next.Buckets, b)
	}
	return next
}

// usedAfter reports whether the key of a request is known to have sent a later one.
func (s *Service) usedAfter(r *requestlog.Record) bool {
	if r.KeyID == "" {
		return false
	}
	uses, err := s.KeyUsage(r.KeyID)
	return err == nil && uses[0].LastAt > r.Nanos/int64(time.Millisecond)
}

// stillHas reports whether a key that has sent one of the target's requests has not moved to another owner since.
func (s *Service) stillHas(t *target, keyID string) bool {
	if t.Kind != kindOwner {
		return true
	}
	key, err := s.Subjects.Subject(keyID)
	return err == nil && key.CountedOwner == t.ID
}
