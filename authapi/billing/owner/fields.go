package owner

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter/calendar"
	"sluice/raftfsm/state"
)

// Fields are what a request changes. An absent field is nil, unlike one that is null.
type Fields struct {
	Name          json.RawMessage `json:"name,omitempty"`
	Plan          json.RawMessage `json:"plan,omitempty"`
	Enabled       json.RawMessage `json:"enabled,omitempty"`
	AnchorDay     json.RawMessage `json:"anchor_day,omitempty"`
	TimeZone      json.RawMessage `json:"time_zone,omitempty"`
	Metadata      json.RawMessage `json:"metadata,omitempty"`
	MetadataPatch json.RawMessage `json:"metadata_patch,omitempty"`
	Overrides     json.RawMessage `json:"overrides,omitempty"`
}

// Change is what valid Fields change.
type Change struct {
	cmd       state.UpdateOwner
	anchorDay *int64
	timeZone  *string
	detail    []string // of the audit event
}

// Read checks the fields for an owner of org. The error is a *web.Problem or a *state.Refusal.
func (f *Fields) Read(set *policy.Settings, org *state.Organization, id string, now time.Time) (*Change, error) {
	changesTerms := f.Plan != nil || f.Overrides != nil || f.AnchorDay != nil || f.TimeZone != nil
	if changesTerms && !org.Seller {
		return nil, &state.Refusal{Code: state.CodeNotASeller}
	}
	if wrong := organization.CheckOwner(id); wrong != "" {
		return nil, web.Invalid("owner", wrong)
	}
	r := reader{set: set, now: now, Change: Change{cmd: state.UpdateOwner{OrganizationID: org.ID, Owner: id}}}
	var mistakes []web.FieldError
	var sent []string
	for _, field := range []struct {
		name string
		sent json.RawMessage
		read func(json.RawMessage) (wrong string)
	}{
		{"name", f.Name, r.readName}, {"plan", f.Plan, r.readPlan}, {"enabled", f.Enabled, r.readEnabled},
		{"anchor_day", f.AnchorDay, r.readAnchorDay}, {"time_zone", f.TimeZone, r.readTimeZone},
		{"metadata", f.Metadata, r.readMetadata}, {"metadata_patch", f.MetadataPatch, r.readPatch}, {"overrides", f.Overrides, r.readOverrides},
	} {
		if field.sent == nil {
			continue
		}
		sent = append(sent, field.name)
		if wrong := field.read(field.sent); wrong != "" {
			mistakes = append(mistakes, web.FieldError{Field: field.name, Detail: wrong})
		}
	}
	r.audit("changed", strings.Join(sent, " "))
	return &r.Change, web.InvalidFields(mistakes)
}

// reader fills a Change. Each of its read methods returns what is wrong with a value, or "".
type reader struct {
	Change
	set *policy.Settings
	now time.Time
}

// audit adds a value to the audit event. Names and metadata stay out of it, because a deletion could not erase them there.
func (r *reader) audit(name, value string) { r.detail = append(r.detail, name, value) }

// nullable decodes a value, and returns the zero value for null. ok is false for a wrong type. It is also false for the zero value
// itself, which is what a script's unset variable gives.
func nullable[T comparable](raw json.RawMessage) (value *T, ok bool) {
	var zero T
	err := json.Unmarshal(raw, &value)
	sentZero := value != nil && *value == zero
	return cmp.Or(value, &zero), err == nil && !sentZero
}

func (r *reader) readName(raw json.RawMessage) (wrong string) {
	r.cmd.Name = new(string)
	if json.Unmarshal(raw, r.cmd.Name) != nil {
		return "must be a string or null"
	}
	if *r.cmd.Name != "" {
		*r.cmd.Name, wrong = web.CheckName(*r.cmd.Name)
	}
	return wrong
}

func (r *reader) readPlan(raw json.RawMessage) string {
	plan, ok := nullable[string](raw)
	unknown := *plan != "" && !r.set.HasPlan(*plan)
	if !ok || unknown {
		return "must be null or a plan of the settings, which have " + cmp.Or(strings.Join(r.set.Plans(), ", "), "no plans")
	}
	r.cmd.Plan = new(r.set.StoredPlan(*plan))
	r.audit("plan", *plan)
	return ""
}

func (r *reader) readEnabled(raw json.RawMessage) string {
	if json.Unmarshal(raw, &r.cmd.Enabled) != nil || r.cmd.Enabled == nil {
		return "must be true or false"
	}
	r.audit("enabled", strconv.FormatBool(*r.cmd.Enabled))
	return ""
}

func (r *reader) readAnchorDay(raw json.RawMessage) string {
	day, ok := nullable[int64](raw)
	if _, err := calendar.NewBilling(*day, ""); !ok || err != nil {
		return "must be null or a whole number from 1 to 31"
	}
	r.anchorDay = day
	r.audit("anchor_day", strconv.FormatInt(*day, 10))
	return ""
}

func (r *reader) readTimeZone(raw json.RawMessage) string {
	zone, ok := nullable[string](raw)
	if _, err := calendar.NewBilling(0, *zone); !ok || err != nil {
		return `must be null or a name from the IANA time zone database, such as "Europe/Berlin"`
	}
	r.timeZone = zone
	r.audit("time_zone", *zone)
	return ""
}

func (r *reader) readMetadata(raw json.RawMessage) string {
	metadata, wrong := organization.ReadMetadata(raw)
	r.cmd.Metadata = &metadata
	return wrong
}

func (r *reader) readPatch(raw json.RawMessage) (wrong string) {
	if r.cmd.Metadata != nil {
		return "cannot be sent together with metadata"
	}
	r.cmd.MetadataPatch, wrong = organization.ReadMetadataPatch(raw)
	return wrong
}

func (r *reader) readOverrides(raw json.RawMessage) string {
	var given []Override
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.DisallowUnknownFields()
	if decoder.Decode(&given) != nil {
		return "must be null or an array of objects with policy, a whole number as limit, and optionally expires_at"
	}
	overrides, wrong := ReadOverrides(r.set, given, true, r.now)
	r.cmd.Overrides = &overrides
	r.audit("overrides", DescribeOverrides(given))
	return wrong
}
