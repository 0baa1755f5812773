package explain

import (
	"context"
	"encoding/hex"
	"regexp"
	"slices"
	"strings"

	"sluice/authapi/credential"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy"
	"sluice/limiter/quota"
)

// KindBucket is the kind of a subject of which only a bucket's name is known.
const KindBucket = "bucket"

// Found is a subject with the buckets that count it.
type Found struct {
	Subject policy.Subject
	Match   Match
}

// Find returns what a text names in any organization, the subject that was refused last first. It takes the same texts as a
// [Question]. A refused check is found as its bucket. So is a request that only policies by a caller's choice have refused.
func (s *Service) Find(ctx context.Context, text string) ([]Found, error) {
	q := Question{Subject: text}
	if err := q.check(); err != nil {
		return nil, err
	}
	targets, _, err := s.targets(ctx, asker{}, q)
	if err != nil {
		return nil, err
	}
	if len(targets) == 0 {
		checks, _ := s.checks(ctx, asker{}, q)
		return refusingBuckets(checks), nil
	}
	first := targets[0]
	onlyInRefusals := len(targets) == 1 && len(first.Buckets) == 0 && first.filter == (refusal.Filter{})
	refusedRequest := first.requestID != "" && len(first.refusals) > 0
	senderHasRoom := refusedRequest && len(s.chosenBuckets(first)) == len(first.refusals)
	if onlyInRefusals || senderHasRoom {
		return refusingBuckets(first.refusals), nil
	}
	found := make([]Found, len(targets))
	for i, t := range targets {
		if t.foreign {
			for _, refusing := range refusingBuckets(t.refusals) {
				t.Buckets = append(t.Buckets, refusing.Subject.Buckets...)
			}
		}
		found[i] = Found{t.Subject, t.match()}
	}
	return found, nil
}

func refusingBuckets(refusals []refusal.Refusal) (found []Found) {
	for _, r := range refusals {
		id := hex.EncodeToString(r.Bucket[:])
		if r.Policy == "" || quota.Windowless(r.Quota) || slices.ContainsFunc(found, func(f Found) bool { return f.Subject.ID == id }) {
			continue
		}
		t := target{name: r.Policy, refusals: []refusal.Refusal{r}, Subject: policy.Subject{
			Kind: KindBucket, ID: id, OrganizationID: r.OrganizationID, Buckets: []policy.SubjectBucket{{Policy: r.Policy, Bucket: r.Bucket, Quota: r.Quota}},
		}}
		found = append(found, Found{t.Subject, t.match()})
	}
	return found
}

// Exact returns the text that names only this subject in the operators' calls about limits.
func (s Subject) Exact() string {
	if s.Kind == kindOwner {
		return kindOwner + ":" + s.OrganizationID + ":" + s.ID
	}
	if s.Issuer != "" {
		return s.Issuer + issuerSeparator + s.ID
	}
	return s.ID
}

// String describes the subject for people, as in "key_… (api_key Production of cus_42)".
func (m Match) String() string {
	s := m.Subject
	about := strings.TrimSpace(s.Kind + " " + s.Name)
	if s.Owner != "" {
		about += " of " + s.Owner
	}
	if m.LastRefusedAt != nil {
		about += ", last refused at " + *m.LastRefusedAt
	}
	return s.Exact() + " (" + about + ")"
}

var shownPrefix = regexp.MustCompile(`^\w+_(live|test)_[A-Za-z0-9]{1,8}$`)

// IsSecret reports whether a text looks like an API key, and not like the prefix that lists show of one.
func IsSecret(text string) bool {
	return credential.KeyForm([]byte(text)) || strings.HasPrefix(text, "sk_") && !shownPrefix.MatchString(withoutEllipsis(text))
}
