package authapi

import (
	"slices"
	"strings"

	"sluice/limiter"
)

// Subject is whom limits count, as operators name it, with everything that counts it.
type Subject struct {
	Kind string // "address", "api_key", "user" or "organization"; "bucket" is for callers that have only its name
	ID   string // an address in its usual form, with /64 for IPv6
	// OrganizationID is the one that the subject belongs to, "" for none.
	OrganizationID string
	Note           string // why its requests may count elsewhere, "" where they do not
	Buckets        []SubjectBucket
	// Others are the policies that count the subject's requests by something else too, so that its name alone names no bucket.
	Others []string
}

// SubjectBucket is one policy's bucket for a subject.
type SubjectBucket struct {
	Policy string
	Rule   limiter.Rule
	Bucket limiter.BucketID
	Route  string // where the policy counts by route, too
	Source string // where the rule comes from: "plan gold", "the key's own limit"; "" for the configuration's
	Shadow bool
	Shared bool // it counts others' requests with the subject's: by organization or route alone
}

func (s *Server) layerBucket(p *policy, source string, subject []byte) SubjectBucket {
	return SubjectBucket{Policy: p.name, Rule: p.rule, Bucket: s.limits.Bucket(p.space, p.rule, subject), Source: source}
}

// countedBy adds the buckets that the configured policies of groups count the subject in. have are the dimensions that it has,
// the first of which is its own.
func (s *Server) countedBy(lv *live, out *Subject, groups []*policyGroup, subject subjectOf, have ...Dimension) {
	type place struct {
		p     *policy
		route string
	}
	seen := map[place]bool{}
	var found []place
	for _, g := range groups {
		for slot, set := range g.routes {
			for _, m := range slices.Concat(set.enforced, set.shadow) {
				at := place{p: m.policy}
				if slices.Contains(m.by, ByRoute) {
					at.route = lv.matcher.routes[slot-1].name
				}
				if !seen[at] {
					seen[at] = true
					found = append(found, at)
				}
			}
		}
	}
	slices.SortStableFunc(found, func(a, b place) int {
		if a.p.index != b.p.index {
			return a.p.index - b.p.index
		}
		return strings.Compare(a.route, b.route)
	})
	for _, f := range found {
		mine, others := 0, 0
		for _, d := range f.p.by {
			switch {
			case slices.Contains(have, d):
				mine++
			case d != ByRoute:
				others++
			}
		}
		switch {
		case others > 0 && mine > 0:
			if !slices.Contains(out.Others, f.p.name) {
				out.Others = append(out.Others, f.p.name)
			}
		case others == 0:
			subject.route = f.route
			out.Buckets = append(out.Buckets, SubjectBucket{
				Policy: f.p.name, Rule: f.p.rule, Bucket: f.p.bucket(s.limits, &subject), Route: f.route,
				Shadow: f.p.shadow, Shared: !slices.Contains(f.p.by, have[0]),
			})
		}
	}
}

// named gives the subject if its buckets have names: they have none before the limiter is there.
func (s Subject) named() (Subject, error) {
	for i := range s.Buckets {
		if s.Buckets[i].Bucket == (limiter.BucketID{}) {
			return Subject{}, ErrUnavailable
		}
	}
	return s, nil
}
