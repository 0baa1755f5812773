package effects_test

import (
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	policies "sluice/authapi/policy"
	"sluice/limiter"
	"sluice/limiter/base/longtest"
	"sluice/node/config"
	"sluice/node/effects"
)

// This file checks what the text of a preview promises, for generated changes.

var changes = flag.Uint64("changes", 100, "how many changes TestPreviews_AreTrue_Long generates")

func TestPreviews_AreTrue(t *testing.T) { eachSeed(t, 0, 12, previewIsTrue) }

func TestPreviews_AreTrue_Long(t *testing.T) {
	longtest.Skip(t)
	eachSeed(t, 12, 12+*changes, previewIsTrue)
}

// preview is a generated change with its rows.
type preview struct {
	t             *testing.T
	own           *config.Config
	was, now      string
	before, after *effects.Settings
	rows          []effects.Effect
}

func previewIsTrue(t *testing.T, seed uint64) {
	d, own, before := generate(t, seed)
	p := &preview{t: t, own: own, was: d.settings(), before: before}
	p.after = d.changeValidly(t, own)
	p.now = d.settings()
	p.rows = p.of(p.was, p.now)
	var requests []*effects.Compared
	if err := effects.EachComparison(t.Context(), p.before, p.after, func(c *effects.Compared) { requests = append(requests, c) }); err != nil {
		t.Fatal(err)
	}
	p.report("opening", p.droppedOpening(requests))
	p.report("heading", p.falseHeading(requests))
	p.report("lower charge", p.hiddenLowerCharge(requests))
	p.report("balance", p.hiddenUnspentBalance(requests))
	p.report("name", p.changedByName(d.random.IntN(1<<20)))
	p.report("shadow", p.wrongTrial())
	if t.Failed() {
		t.Logf("rows:\n%s\nsettings:\n%s\n(-before +after):\n%s", strings.Join(lines(p.rows), "\n"), p.now, cmp.Diff(p.was, p.now))
	}
}

func (p *preview) report(property, fault string) {
	if fault != "" {
		p.t.Errorf("%s: %s", property, fault)
	}
}

// of returns the rows of a change, or nil if one of the settings is invalid.
func (p *preview) of(was, now string) []effects.Effect {
	before, err := p.own.WithSettings("generated", was)
	if err != nil {
		return nil
	}
	after, err := p.own.WithSettings("generated", now)
	if err != nil {
		return nil
	}
	return compare(p.t, &before.Config, &after.Config)
}

func isAbout(e *effects.Effect, c *effects.Compared) bool {
	return slices.ContainsFunc(e.Requests, func(r effects.Request) bool {
		method := c.Methods[0]
		hasMethod := slices.Contains(r.Methods, method) || (r.Methods[0] == "*" && !slices.Contains(r.ExceptMethods, method))
		return r.Host == c.Host && r.Path == c.Path && r.Exact == c.Exact && hasMethod
	})
}

func isTrial(e effects.Effect) bool { return strings.HasPrefix(e.Heading, "trial") }

// prints reports whether the text has a line about the request that matches pattern.
func (p *preview) prints(c *effects.Compared, pattern string) bool {
	matches := regexp.MustCompile(pattern).MatchString
	return slices.ContainsFunc(p.rows, func(e effects.Effect) bool {
		return e.Line != nil && !isTrial(e) && isAbout(&e, c) && matches(e.Kind+" "+e.Text)
	})
}

func (p *preview) droppedOpening(requests []*effects.Compared) string {
	const covering = `^opens (LETS ANYBODY IN|.*\| who: now (anybody|any credential \(was))`
	// These lines list callers by their names.
	listed := func(names string) string {
		return `|^opens .*\| who.*(, for |lack of a balance: .*\(was: ).*(everybody|callers|` + names + `)`
	}
	for _, c := range requests {
		checked := map[string]bool{}
		for _, who := range c.Callers {
			if who.Admitted[0] || !who.Admitted[1] {
				continue
			}
			isNew := func(alike func(effects.Fate) bool) bool {
				return !slices.ContainsFunc(c.Callers, func(other effects.Fate) bool { return other.Admitted[0] && alike(other) })
			}
			ofAccount := func(f effects.Fate) bool { return strings.HasPrefix(f.Kind, "account_") }
			patterns := []string{`^opens .*\| who`}
			if who.Kind == "visitor" {
				patterns = append(patterns, `^opens LETS ANYBODY IN`+listed("visitors"))
			}
			if ofAccount(who) && isNew(ofAccount) {
				patterns = append(patterns, `ordinary accounts: (now )?[A-Za-z ]+ gets? in`+listed("accounts|signed-in users|keys"))
			}
			if who.Role != "" && isNew(func(other effects.Fate) bool { return other.Role == who.Role }) {
				patterns = append(patterns, `roles of signed-in users: (now )?all`+listed("signed-in|ordinary accounts"))
			}
			if who.Issuer != "" && isNew(func(other effects.Fate) bool { return other.Issuer == who.Issuer }) {
				patterns = append(patterns, who.Issuer+`: (now )?accepted`+listed("issuers' tokens|"+who.Issuer))
			}
			for _, pattern := range patterns {
				if !checked[pattern] && !p.prints(c, pattern+"|"+covering) {
					return fmt.Sprintf("%s %s %s gets in at %+v, and no line matches %s", who.Kind, who.Role, who.Issuer, c.Request, pattern)
				}
				checked[pattern] = true
			}
		}
	}
	return ""
}

// falls returns the charges of a request that are lower under one version than under the other. lower is the index of the first.
func falls(c *effects.Compared, lower int) (list []effects.Charge) {
	found := map[effects.Charge]bool{}
	for _, who := range c.Callers {
		for charge, units := range who.Charges[1-lower] {
			if who.Admitted[lower] && who.Charges[lower][charge] < units {
				found[charge] = true
			}
		}
	}
	return slices.Collect(maps.Keys(found))
}

func (p *preview) falseHeading(requests []*effects.Compared) string {
	for _, row := range p.rows {
		for words, lower := range map[string]int{"COSTS LESS": 1, "costs more": 0, "COSTS LESS in part": 0} {
			agrees := func(c *effects.Compared) bool { return isAbout(&row, c) && falls(c, lower) != nil }
			if strings.HasPrefix(row.Heading, words) && !slices.ContainsFunc(requests, agrees) {
				return "no charge agrees with " + row.Text
			}
		}
	}
	return ""
}

func (p *preview) hiddenLowerCharge(requests []*effects.Compared) string {
	for _, c := range requests {
		for _, charge := range falls(c, 1) {
			if charge.Balance && !charge.Further && !p.prints(c, `^opens COSTS LESS.*\b`+charge.Policy+`\b`) {
				return fmt.Sprintf("%+v falls at %+v", charge, c.Request)
			}
		}
	}
	return ""
}

// hiddenUnspentBalance looks for a caller who spends no balance, although the plan or the route is new, and others spend one.
func (p *preview) hiddenUnspentBalance(requests []*effects.Compared) string {
	balances := func(who effects.Fate) (names []string) {
		for charge := range who.Charges[1] {
			if charge.Balance && !slices.Contains(names, charge.Policy) {
				names = append(names, charge.Policy)
			}
		}
		return names
	}
	for _, c := range requests {
		spent := map[string][]string{} // by the kind of caller, and by "" for all
		for _, who := range c.Callers {
			spent[who.Kind+who.Issuer] = append(spent[who.Kind+who.Issuer], balances(who)...)
			spent[""] = append(spent[""], balances(who)...)
		}
		unspent := map[string]bool{}
		for _, who := range c.Callers {
			if !who.Admitted[1] || who.Anonymous || c.Free || balances(who) != nil {
				continue
			}
			for _, b := range p.after.Limits.Policies {
				forRoutes := b.Rule.Algorithm == limiter.Balance && len(b.Routes) > 0 && b.Methods == nil
				_, oldPlan := p.before.Limits.Plans[who.Plan]
				byPlan := who.Plan != "" && !oldPlan && slices.Contains(spent[who.Kind+who.Issuer], b.Name)
				if byPlan || (c.NewRoute && forRoutes && spent[""] == nil && b.Plans == nil && b.Environments == nil) {
					unspent[b.Name] = true
				}
			}
		}
		for name := range unspent {
			if !p.prints(c, `^opens (FREE|COSTS LESS).*\b`+name+`\b|^still leaves out.*\b`+name+`\b`) {
				return fmt.Sprintf("some do not spend %s at %+v", name, c.Request)
			}
		}
	}
	return ""
}

// changedByName also renames a route that keeps its place, a policy, or a plan.
func (p *preview) changedByName(choice int) string {
	candidates := map[string]string{"pro": "plans.pro"} // with the text that both versions must have
	for _, policy := range p.after.Limits.Policies {
		candidates[policy.Name] = "name = '" + policy.Name + "'"
	}
	for _, now := range p.after.Routes {
		for _, old := range p.before.Routes {
			if old.Name == now.Name && old.Host == now.Host && old.PathPrefix == now.PathPrefix && old.Exact == now.Exact {
				candidates[now.Name] = "name = '" + now.Name + "'"
			}
		}
	}
	maps.DeleteFunc(candidates, func(_, text string) bool { return !strings.Contains(p.was, text) })
	name := slices.Sorted(maps.Keys(candidates))[choice%len(candidates)]
	renamed := regexp.MustCompile(`\b`+name+`\b`).ReplaceAllString(p.now, name+"z")
	switch original := "original_name = '" + name + "'"; {
	case name == "pro":
		renamed = strings.NewReplacer("plans.proz = { ", "plans.proz = { "+original+", ", "plans.proz.limit", "plans.proz."+original+"\nplans.proz.limit").Replace(renamed)
	case strings.HasPrefix(name, "p"):
		renamed = strings.Replace(renamed, "name = '"+name+"z'", "name = '"+name+"z'\n"+original, 1)
	}
	rows := p.of(p.was, renamed)
	if rows == nil {
		return "the renamed settings are invalid:\n" + renamed
	}
	printed := func(rows []effects.Effect) (list []string) {
		isRename := func(e effects.Effect) bool { return strings.HasSuffix(e.Text, "now named "+name+"z") }
		for _, line := range lines(slices.DeleteFunc(slices.Clone(rows), isRename)) {
			list = append(list, strings.ReplaceAll(line, name+"z", name))
		}
		return slices.Sorted(slices.Values(list))
	}
	if diff := cmp.Diff(printed(p.rows), printed(rows)); diff != "" {
		return name + " (-without +with a new name):\n" + diff
	}
	return ""
}

// wrongTrial compares the lines of shadow policies with those that they get if they are enforced.
func (p *preview) wrongTrial() string {
	var trial []string
	for _, e := range p.rows {
		switch {
		case !isTrial(e):
		case e.Kind != effects.Changes, e.Warns(), e.After != nil && len(e.After.Pays) > 0:
			return "a trial's row looks enforced: " + e.Kind + " " + e.Text
		case e.Line != nil:
			trial = append(trial, e.Line.Subject+": "+e.Line.Now)
		}
	}
	enforce := strings.NewReplacer("shadow = true", "").Replace
	for _, policy := range p.after.Limits.Policies {
		wasEnforced := slices.ContainsFunc(p.before.Limits.Policies, func(old policies.Policy) bool { return old.Name == policy.Name && !old.Shadow })
		if !policy.Shadow || wasEnforced {
			continue
		}
		about := regexp.MustCompile(`(^|, )` + policy.Name + `(,|$)`).MatchString
		for _, e := range p.rows {
			if e.Line != nil && about(e.Line.Subject) && !isTrial(e) {
				return "a shadow policy has the row " + e.Text
			}
		}
		for _, e := range p.of(enforce(p.was), enforce(p.now)) {
			if e.Line != nil && about(e.Line.Subject) && !slices.Contains(trial, e.Line.Subject+": "+e.Line.Now) {
				return "the trial lacks " + e.Text
			}
		}
	}
	return ""
}
