package quota

import (
	"slices"
	"strings"

	"sluice/limiter/internal/rule"
)

// Label says whose quota a record is, and under which terms its last request was admitted.
//
// From AdvancesLevel on, the label of a refusal or an import is undated: At is 0. It gives the terms for its item's notices, and
// names a record that has no label. It replaces none, because it would put a plan on the invoice that has served nothing.
type Label struct {
	Policy  rule.QuotaPolicy `cbor:"1,keyasint"`
	Subject rule.Subject     `cbor:"2,keyasint"`
	// Limit is the limit that a request had at the time At. Record.Limit can be older, because an idle node's items repeat the last
	// limit that the node saw.
	Limit int64 `cbor:"3,keyasint,omitempty"`
	At    int64 `cbor:"4,keyasint,omitempty"`
	// Plan is that request's plan. Nodes set it only from TermsLevel on.
	Plan string `cbor:"90,keyasint,omitempty"`
}

// maxName bounds each text of a Label's subject, in bytes. No valid name is that long.
const maxName = 1024

// NewLabel returns the label for a charge at a time, or nil if the charge has no terms. It copies the subject's texts.
func NewLabel(c *rule.Charge, at int64) *Label {
	if c.Terms.Policy == nil {
		return nil
	}
	l := &Label{Subject: c.Terms.Subject}
	for _, name := range []*string{&l.Subject.Organization, &l.Subject.Owner, &l.Subject.Key, &l.Subject.User, &l.Subject.Route} {
		// A Sync that is too large, or has invalid UTF-8, would be retried for ever.
		short := (*name)[:min(len(*name), maxName)]
		*name = strings.Clone(strings.ToValidUTF8(short, "?"))
	}
	l.Update(c, at)
	return l
}

// Update takes the limit and the policy from a later charge of the same quota.
func (l *Label) Update(c *rule.Charge, at int64) {
	l.Policy = *c.Terms.Policy
	l.Limit = c.Rule.Limit
	l.At = at
}

func (l *Label) clone() *Label {
	c := *l
	c.Policy.NotifyAt = slices.Clone(c.Policy.NotifyAt)
	return &c
}

// undated returns a copy of l without its time. It returns l itself if l is nil, or below AdvancesLevel.
func (s *Rules) undated(l *Label) *Label {
	if l == nil || s.level < AdvancesLevel {
		return l
	}
	c := *l
	c.At = 0
	return &c
}

// isUndated reports whether l is an undated label. l may be nil.
func (s *Rules) isUndated(l *Label) bool { return l != nil && l.At == 0 && s.level >= AdvancesLevel }

// Describes reports whether Update would change only the time. l may be nil.
func (l *Label) Describes(c *rule.Charge) bool {
	return l != nil && l.Limit == c.Rule.Limit && slices.Equal(l.Policy.NotifyAt, c.Terms.Policy.NotifyAt)
}

// IndexOf returns a key prefix of the index, which lists the organizations' calendar quotas. names are an organization, an owner
// and a policy, or only the first of these.
func IndexOf(names ...string) []byte {
	key := []byte{IndexPrefix}
	for _, name := range names {
		key = append(append(key, name...), 0)
	}
	return key
}

// Indexed is an entry of the index. Its Label has only the subject and the name of the policy.
type Indexed struct {
	Key   []byte
	Quota ID
	*Label
}

// IndexedQuota returns the quota that a key of the index names.
func IndexedQuota(key []byte) ID { return ID(key[len(key)-len(ID{}):]) }

func isIndexKey(key []byte) bool { return len(key) > len(ID{}) && key[0] == IndexPrefix }

// setLabel gives a record the label l, unless l is nil or older. The first label also puts the quota into the index.
func (s *Rules) setLabel(id ID, r *Record, l *Label) {
	if l == nil {
		return
	}
	old := r.Label
	if old != nil && s.isUndated(l) {
		return
	}
	// A late item must not put an earlier limit or plan on the invoice. But a label from a clock that was far ahead must not stay.
	if old != nil && l.At < old.At && old.At < s.book.Time+maxPause {
		return
	}
	r.Label = l.clone()
	if old == nil && HasPeriods(id) && l.Subject.Organization != "" {
		key := append(IndexOf(l.Subject.Organization, l.Subject.Owner, l.Policy.Name), id[:]...)
		s.store.Put(key, Encode(&Label{Policy: rule.QuotaPolicy{Name: l.Policy.Name}, Subject: l.Subject}))
	}
}

// lastLimit returns the limit of the quota's last admitted request, as far as the record knows it.
func (r *Record) lastLimit() int64 {
	if r.Label != nil {
		return r.Label.Limit
	}
	return r.Limit
}

// plan returns l.Plan, or "" if l is nil.
func (l *Label) plan() string {
	if l == nil {
		return ""
	}
	return l.Plan
}
