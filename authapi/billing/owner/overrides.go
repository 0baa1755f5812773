package owner

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// maxOverrides bounds the overrides of an owner or an organization. Each cached key has a copy of them.
const maxOverrides = 32

// Override replaces the limit of one policy.
type Override struct {
	Policy    string  `json:"policy"`
	Limit     *int64  `json:"limit"` // required
	ExpiresAt *string `json:"expires_at"`
}

// ShowOverrides returns the overrides that have not expired.
func ShowOverrides(names policy.Names, list state.Overrides, now time.Time) []Override {
	shown := []Override{}
	for _, o := range list.All() {
		if o.ExpiresAt == 0 || o.ExpiresAt > now.UnixMilli() {
			shown = append(shown, Override{names.PolicyName(o.Policy), &o.Limit, web.TimeOrNull(o.ExpiresAt)})
		}
	}
	return shown
}

// DescribeOverrides returns overrides as text for people, as in "month=500 until 2027-01-04T00:00:00Z, day=20".
func DescribeOverrides(list []Override) string {
	texts := make([]string, len(list))
	for i, o := range list {
		texts[i] = fmt.Sprintf("%s=%d", o.Policy, *cmp.Or(o.Limit, new(int64)))
		if o.ExpiresAt != nil {
			texts[i] += " until " + *o.ExpiresAt
		}
	}
	return strings.Join(texts, ", ")
}

// ReadOverrides checks the overrides of an owner, or else of an organization. They must not have expired by now. wrong is the first
// mistake, or "".
func ReadOverrides(set *policy.Settings, given []Override, ofOwner bool, now time.Time) (overrides state.Overrides, wrong string) {
	if len(given) > maxOverrides {
		return "", fmt.Sprintf("must have at most %d entries", maxOverrides)
	}
	list := make([]state.Override, len(given))
	for i, o := range given {
		list[i], wrong = o.read(set, ofOwner, now)
		if wrong == "" && slices.ContainsFunc(list[:i], func(earlier state.Override) bool { return earlier.Policy == list[i].Policy }) {
			wrong = "names the same policy as an earlier one"
		}
		if wrong != "" {
			return "", fmt.Sprintf("entry %d %s", i+1, wrong)
		}
	}
	return state.NewOverrides(list...), ""
}

func (o Override) read(set *policy.Settings, ofOwner bool, now time.Time) (read state.Override, wrong string) {
	if o.Limit == nil {
		return read, "must have a limit"
	}
	read = state.Override{Policy: set.StoredPolicy(o.Policy), Limit: *o.Limit}
	if o.ExpiresAt != nil {
		var ok bool
		read.ExpiresAt, ok = web.ParseTime(*o.ExpiresAt)
		if !ok || read.ExpiresAt <= max(now.UnixMilli(), 0) { // a stored 0 would mean that it never expires
			return read, "must have null or a future time in RFC 3339 as expires_at"
		}
	}
	return read, set.CheckOverride(o.Policy, *o.Limit, ofOwner)
}

// endOutgrownOverrides adds to a change of plan. It ends each override that has raised the old plan's limit, and would lower the new
// plan's. Otherwise a customer who buys a larger plan would get less than that plan. It returns the detail for the audit event.
func (s *Service) endOutgrownOverrides(cmd *state.UpdateOwner, org *state.Organization, old *state.Owner) (detail []string) {
	if cmd.Plan == nil || cmd.Overrides != nil {
		return nil
	}
	set, now := s.Settings.Live(), s.Clock()
	kept := state.NewOverrides(slices.DeleteFunc(old.Overrides.All(), func(o state.Override) bool {
		return set.PlanLimit(org, old.Plan, o.Policy, now) < o.Limit && o.Limit < set.PlanLimit(org, *cmd.Plan, o.Policy, now)
	})...)
	if kept == old.Overrides {
		return nil
	}
	cmd.Overrides = &kept
	return []string{"overrides", DescribeOverrides(ShowOverrides(set.Names, kept, now))}
}
