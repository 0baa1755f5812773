package organization

import (
	"slices"
	"strings"
	"time"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// KeyFilterQuery are the parameters that ReadKeyFilter reads.
var KeyFilterQuery = []string{
	"environment", "name", "created_by", "scope", "expired", "owner", "prefix", "enabled", "disabled_by", "changed_since", "metadata",
}

// MaxPrefix is the longest beginning of a key that is stored or searched for, in bytes. Every key that Sluice makes is longer.
const MaxPrefix = 32

// KeyFilter selects keys of a list; zero fields select all.
type KeyFilter struct {
	environment string
	name        string // part of the name, in lower case
	search      string // part of one of SearchedTexts, in lower case
	createdBy   string
	scope       string // what the key may do, by whichever of its scopes
	expired     *bool
	enabled     *bool
	owner       string
	prefix      string // may be shorter or longer than the stored one
	metadata    metadataFilter
	disabledBy  string
	// changedSince selects keys that were shown or changed at this time or later, in Unix milliseconds.
	changedSince int64
	// unchangedSince selects the other keys, unless one of their descendants was shown again or changed. No parameter sets it.
	unchangedSince int64
}

// ReadKeyFilter reads the filters of a list, all mistakes at once.
func ReadKeyFilter(set *policy.Settings, query func(name string) string) (f KeyFilter, err error) {
	f = KeyFilter{environment: query("environment"), name: strings.ToLower(query("name")), createdBy: query("created_by"), scope: query("scope")}
	var wrong []web.FieldError
	add := func(bad bool, field, detail string) {
		if bad {
			wrong = append(wrong, web.FieldError{Field: field, Detail: detail})
		}
	}
	add(f.environment != "" && f.environment != credential.EnvLive && f.environment != credential.EnvTest, "environment", `must be "live" or "test"`)
	add(len(f.name) > 4*web.NameMax, "name", "must have at most 100 characters")
	add(f.createdBy != "" && !web.PlainID(f.createdBy), "created_by", "must be the id of a user or a key")
	add(f.scope != "" && !set.ValidScope(f.scope), "scope", "must be a scope")
	truth := func(name string) *bool {
		text := query(name)
		if text == "" {
			return nil
		}
		add(text != "true" && text != "false", name, "must be true or false")
		return new(text == "true")
	}
	f.expired, f.enabled, f.disabledBy = truth("expired"), truth("enabled"), query("disabled_by")
	add(f.disabledBy != "" && !web.PlainID(f.disabledBy), "disabled_by", `must be "organization", "operator", "owner", "user", "disabled_organization", "leak" or the id of a key`)
	f.owner, f.prefix, f.metadata = query("owner"), query("prefix"), metadataFilter(query("metadata"))
	add(f.owner != "" && CheckOwner(f.owner) != "", "owner", CheckOwner(f.owner))
	add(len(f.prefix) > MaxPrefix, "prefix", "must be only the beginning of a key, at most 32 characters: a whole key must not appear in a URL")
	add(f.metadata.check() != "", "metadata", f.metadata.check())
	if text := query("changed_since"); text != "" {
		var ok bool
		f.changedSince, ok = web.ParseTime(text)
		add(!ok, "changed_since", "must be a time as in RFC 3339, like 2030-01-02T15:04:05Z")
	}
	return f, web.InvalidFields(wrong)
}

// VisibleEnvironment narrows a filter by environment ("" for all) to what the caller sees. A test key that asks for live keys gets
// a 404.
func VisibleEnvironment(testOnly bool, asked string) (string, error) {
	switch {
	case !testOnly:
		return asked, nil
	case asked == credential.EnvLive:
		return "", web.NotFound()
	}
	return credential.EnvTest, nil
}

// Selects reports whether the key matches all filters.
func (f *KeyFilter) Selects(k *state.APIKey, now time.Time) bool {
	return (f.environment == "" || k.Environment == f.environment) &&
		(f.name == "" || strings.Contains(strings.ToLower(k.Name), f.name)) &&
		(f.search == "" || slices.ContainsFunc(SearchedTexts(k), func(text string) bool { return strings.Contains(strings.ToLower(text), f.search) })) &&
		(f.createdBy == "" || k.CreatedBy == f.createdBy) &&
		(f.scope == "" || state.ScopeAllows(k.Scopes, f.scope)) &&
		(f.owner == "" || k.Owner == f.owner) &&
		(strings.HasPrefix(k.Prefix, f.prefix) || k.Prefix != "" && strings.HasPrefix(f.prefix, k.Prefix)) &&
		(f.enabled == nil || *f.enabled == (k.DisabledBy == "")) &&
		(f.disabledBy == "" || k.DisabledBy == f.disabledBy) &&
		k.LastChange() >= f.changedSince &&
		(f.unchangedSince == 0 || max(k.LastChange(), k.DescendantRotatedAt) < f.unchangedSince) &&
		f.metadata.selects(k.Metadata) &&
		(f.expired == nil || *f.expired == expiredAt(k, now))
}

// SearchedTexts returns the texts of a key in which a search looks.
func SearchedTexts(k *state.APIKey) []string {
	texts := []string{k.ID, k.Name, k.Prefix, k.Owner}
	for _, value := range k.Metadata.All() {
		texts = append(texts, value)
	}
	return texts
}

// Candidates is State.Keys. It leaves out other owners' keys.
func (f *KeyFilter) Candidates(from replica.State, org, after string, limit int) ([]state.APIKey, error) {
	if f.owner != "" {
		return from.KeysOfOwner(org, f.owner, after, limit)
	}
	return from.Keys(org, after, limit)
}
