package consequence

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/account/organization"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// This file names the descendants that a key's change has widened, and those that have not followed it. A response has those that
// it has stopped or restricted in [organization.AffectedKeys].

// descendants are the unrevoked descendants of a key, as far as a bounded search has found them.
type descendants struct {
	keys   []descendant
	unread int64 // at most how many the search has not reached
}

type descendant struct {
	before, after *state.APIKey
	worked, works bool
}

func (c *comparison) readDescendants(parent *state.APIKey) *descendants {
	d := &descendants{unread: parent.Made}
	if d.unread == 0 {
		return d
	}
	states := organization.NewKeyStates(c.from, c.now)
	// Ids begin with their time, so nearly all descendants follow the key.
	complete := c.searchKeys(parent.OrganizationID, parent.ID, func(k *state.APIKey) bool {
		makers, err := states.Makers(k)
		if err != nil || k.RevokedAt != 0 || !slices.Contains(makers.Makers, state.OnRecord(parent.ID)) {
			return true
		}
		d.keys = append(d.keys, descendant{before: k, worked: c.works(states, k)})
		if !k.Suspended() { // Made does not count those
			d.unread--
		}
		return d.unread > 0
	})
	if complete {
		d.unread = 0
	}
	return d
}

// warnOfDescendants warns if descendants match. possible is true if those that were not read may match too.
func (c *comparison) warnOfDescendants(d *descendants, parent string, possible bool, match func(descendant) bool, what, advice string) {
	var ids []string
	for _, k := range d.keys {
		if match(k) {
			ids = append(ids, k.after.ID)
		}
	}
	count := fmt.Sprint(len(ids))
	switch {
	case possible && d.unread > 0:
		count = fmt.Sprint("up to ", int64(len(ids))+d.unread)
	case ids == nil:
		return
	}
	if ids != nil {
		count += " (" + named(ids) + ")"
	}
	c.warn(parent, "descendants that %s: %s%s", what, count, advice)
}

func (c *comparison) compareDescendants(d *descendants, before, after *state.APIKey) {
	states := organization.NewKeyStates(c.from, c.now)
	var current []descendant
	for _, k := range d.keys {
		k.after, _ = c.from.Key(k.before.ID)
		if k.after != nil {
			k.works = c.works(states, k.after)
			current = append(current, k)
		}
	}
	d.keys = current
	c.warnOfCopies(d, before, after)
	c.warnOfFollowers(d, before, after)
}

// warnOfCopies names the descendants that keep their copy of a value that the parent no longer has.
func (c *comparison) warnOfCopies(d *descendants, before, after *state.APIKey) {
	warn := func(possible bool, match func(descendant) bool, what, advice string) {
		c.warnOfDescendants(d, after.ID, possible, match, what, advice)
	}
	if outlives(after, before) {
		old := web.FormatTime(before.ExpiresAt)
		flags := "--clear expires"
		if after.ExpiresAt != 0 {
			flags = "--expires " + web.FormatTime(after.ExpiresAt)
		}
		warn(true, func(k descendant) bool { return k.after.ExpiresAt == before.ExpiresAt }, "keep the expiry "+old, changeAll(after, "expires_at", old, flags))
		// These may have the copy of a still earlier expiry.
		warn(false, func(k descendant) bool { return k.works && outlives(before, k.after) }, "expire even before "+old, "")
	}
	if after.Networks != before.Networks {
		flags := "--clear network"
		if after.Networks != "" {
			flags = "--network " + strings.Join(strings.Fields(string(after.Networks)), " --network ")
		}
		old, what := strings.Fields(string(before.Networks)), "keep the previous networks"
		if len(old) == 0 {
			what = "still pass from every address"
		}
		warn(true, func(k descendant) bool { return k.after.Networks == before.Networks }, what, changeAll(after, "allowed_networks", old, flags))
		warn(false, func(k descendant) bool {
			return k.after.Networks != before.Networks && !after.Networks.Covers(k.after.Networks)
		}, "have networks of their own, outside this key's", "")
	}
	if after.Owner != before.Owner && before.Owner != "" {
		flags := "--clear owner"
		if after.Owner != "" {
			flags = "--owner=" + quote(after.Owner)
		}
		warn(true, func(k descendant) bool { return k.after.Owner == before.Owner },
			"keep the owner "+before.Owner+", and do not share this key's limit", changeAll(after, "owner", before.Owner, flags))
	}
}

// warnOfFollowers names the descendants that have changed with the parent.
func (c *comparison) warnOfFollowers(d *descendants, before, after *state.APIKey) {
	warn := func(possible bool, match func(descendant) bool, what string) {
		c.warnOfDescendants(d, after.ID, possible, match, what, "")
	}
	warn(before.DisabledBy != "" && after.DisabledBy == "", func(k descendant) bool { return k.works && !k.worked }, "work again")
	warn(false, func(k descendant) bool { return outlives(k.after, k.before) }, "expire later too")
	warn(false, func(k descendant) bool { return !state.ScopeCovers(k.before.Scopes, k.after.Scopes) }, "get a scope back")
	warn(false, func(k descendant) bool {
		return k.after.RateLimit != k.before.RateLimit || k.after.RateWindow != k.before.RateWindow
	}, "get another limit too")
	warn(false, func(k descendant) bool { return k.after.Metadata != k.before.Metadata }, "get other metadata too")
}

// warnOfSurvivors names the descendants that work after a rotation, because whoever had the previous secret may have created them.
func (c *comparison) warnOfSurvivors(parent *state.APIKey) {
	d := c.readDescendants(parent)
	for i := range d.keys {
		d.keys[i].after = d.keys[i].before
	}
	filter := fmt.Sprintf("select(.created_by == %q)", parent.ID)
	advice := fmt.Sprintf("; if the previous secret has leaked, revoke those that you do not know: "+
		"`sluice key list --organization %s --limit 0 --timeout 1h --output json | jq %s` lists the keys that it has created", parent.OrganizationID, quote(filter))
	c.warnOfDescendants(d, parent.ID, true, func(k descendant) bool { return k.worked }, "still work", advice)
}

// outlives reports whether a expires after b.
func outlives(a, b *state.APIKey) bool { return state.Sooner(a.ExpiresAt, b.ExpiresAt) != a.ExpiresAt }

// maxCommand bounds a command in a warning, so that a long list of networks leaves room for the other warnings.
const maxCommand = 600

// changeAll returns the advice that changes the keys that parent has created, if their field still has the old value. Each of those
// changes warns of the next generation.
func changeAll(parent *state.APIKey, field string, old any, flags string) string {
	value, _ := json.Marshal(old) // texts cannot fail
	filter := fmt.Sprintf("select(.created_by == %q and .%s == %s).id", parent.ID, field, value)
	command := fmt.Sprintf("sluice key list --organization %s --limit 0 --timeout 1h --output json | jq -r %s | xargs -r -n 1 sluice key update %s",
		parent.OrganizationID, quote(filter), flags)
	if len(command) > maxCommand {
		return "; change each with `sluice key update`"
	}
	return "; to change them all, run `" + command + "`"
}

// quote returns text as one word for a shell. An operator may paste a command with an owner that a seller has chosen.
func quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
