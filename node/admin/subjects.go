package admin

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/operator"
	"sluice/authapi/operator/explain"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/node/adminapi"
	"sluice/node/settings"
)

const subjectBucket = explain.KindBucket

// subjectOf finds whom a query is about, and all that counts it. If the query's text names several subjects, it returns the one
// that was refused last, and all of them as matches.
func (a *Server) subjectOf(ctx context.Context, q adminapi.LimitsQuery) (s policy.Subject, matches []explain.Match, err error) {
	switch {
	case (q.Subject == "") == (q.KeySHA256 == ""):
		err = invalidInput("give either subject or key_sha256")
	case explain.IsSecret(q.Subject): // it must stay out of URLs and logs
		err = invalidInput("this is an API key itself: name it by its id (key_…), or by its SHA-256 as key_sha256 in the body of a POST")
	case q.KeySHA256 != "":
		hash, malformed := hex.DecodeString(q.KeySHA256)
		if malformed != nil || len(hash) != 32 {
			return s, nil, invalidInput("key_sha256 must be 64 hexadecimal digits")
		}
		s, err = a.cfg.API.Operator.SubjectByKey([32]byte(hash))
	default:
		s, matches, err = a.subjectNamed(ctx, q.Subject)
	}
	switch {
	case errors.Is(err, operator.ErrSubject):
		err = invalidInput("subject names no key, owner, user, organization, address, bucket or remembered refusal; " +
			"try an id (key_…, usr_…, org_…), owner:ORGANIZATION:OWNER, check:ORGANIZATION:KEY or descriptor:DOMAIN:KEY=VALUE; " +
			"host:HOST, header:NAME=VALUE and path:NAME=VALUE need a policy that counts by them; " +
			"a customer of another issuer is found only after a limit has refused it")
	case errors.Is(err, operator.ErrNoSubject):
		err = web.NewAdminProblem(http.StatusNotFound, "not_found", "there is no such key, user or organization, or no such owner in it")
	}
	return s, matches, err
}

// subjectNamed searches for a text unless it is exact, like an id or an address.
func (a *Server) subjectNamed(ctx context.Context, text string) (s policy.Subject, matches []explain.Match, err error) {
	s, err = a.cfg.API.Operator.Subject(text)
	isUserName := err == nil && s.Kind == replica.KindUser && s.ID != text
	if !isUserName && !errors.Is(err, operator.ErrSubject) && !errors.Is(err, operator.ErrNoSubject) {
		return s, nil, err
	}
	switch found, err := a.cfg.API.Explain.Find(ctx, text); {
	case err != nil:
		return s, nil, err
	case len(found) == 1:
		return found[0].Subject, nil, nil
	case len(found) > 1:
		for _, f := range found {
			matches = append(matches, f.Match)
		}
		return found[0].Subject, matches, nil
	}
	// A bucket's name comes last, because the request ids of nginx have the same form.
	if id, err := hex.DecodeString(text); err == nil && len(id) == len(limiter.BucketID{}) {
		return policy.Subject{Kind: subjectBucket, ID: hex.EncodeToString(id), Buckets: []policy.SubjectBucket{{Bucket: limiter.BucketID(id)}}}, nil, nil
	}
	return s, nil, err
}

// ambiguous returns the refusal of a change whose subject has several matches.
func ambiguous(matches []explain.Match) error {
	texts := make([]string, len(matches))
	for i, m := range matches {
		texts[i] = m.String()
	}
	return invalidInput("subject has several matches, so nothing was reset; name one of them: " + strings.Join(texts, "; "))
}

// selectBuckets narrows a subject to the buckets that the query selects, and returns the rest. If the query names no policy, shared
// says whether it selects the buckets that count others too.
func selectBuckets(s *policy.Subject, q adminapi.LimitsQuery, shared bool) (rest []policy.SubjectBucket, err error) {
	selected := func(b policy.SubjectBucket) bool {
		return (q.Route == "" || b.Route == q.Route) && (b.Policy == q.Policy || q.Policy == "" && (shared || !b.Shared))
	}
	other := func(b policy.SubjectBucket) bool { return !selected(b) }
	rest = slices.DeleteFunc(slices.Clone(s.Buckets), selected)
	s.Buckets, s.Windowless = slices.DeleteFunc(s.Buckets, other), slices.DeleteFunc(s.Windowless, other)
	switch {
	case q.Policy != "" && slices.Contains(s.Others, q.Policy):
		err = invalidInput(fmt.Sprintf("policy %s counts by more than this subject: name the bucket itself", q.Policy))
	case (q.Policy != "" || q.Route != "") && len(s.Buckets)+len(s.Windowless) == 0:
		err = web.NewAdminProblem(http.StatusNotFound, "not_found", "no such policy counts this subject")
	case len(s.Buckets) > settings.MaxExplained:
		err = invalidInput(fmt.Sprintf(
			"%d buckets count this subject, but one call handles at most %d: name a policy, or a route", len(s.Buckets), settings.MaxExplained))
	}
	return rest, err
}

// stillUsedUp returns a note for each bucket that a reset has left alone, and that refuses the next request.
func (a *Server) stillUsedUp(ctx context.Context, buckets []policy.SubjectBucket) (notes []string) {
	if len(buckets) == 0 {
		return nil
	}
	for _, l := range a.cfg.Inquiry.Limits(ctx, buckets[:min(len(buckets), settings.MaxExplained)]) {
		if l.Shadow || l.Used == 0 && l.Debt == 0 || l.Remaining >= max(l.Hold, 1) {
			continue
		}
		note := l.Policy + " is still used up: reset it with --policy " + l.Policy
		if l.Shared {
			note = l.Policy + " is shared and still used up: add --policy " + l.Policy
		}
		if l.Route != "" {
			note += " --route " + l.Route
		}
		notes = append(notes, note)
	}
	return notes
}
