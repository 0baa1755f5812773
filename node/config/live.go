package config

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
	"sluice/raftfsm/state"
)

// liveSection is a part of the configuration that may be changed while the cluster runs. A document of settings sets it as a whole
// or leaves it to each node's own configuration.
type liveSection struct {
	key   string
	reset func(c, defaults *Config) // makes it what an empty file says
}

// liveSections in the order in which they are shown.
var liveSections = []liveSection{
	{"limits.exempt_networks", func(c, d *Config) { c.Limits.ExemptNetworks = d.Limits.ExemptNetworks }},
	{"limits.ipv6_prefix", func(c, d *Config) { c.Limits.IPv6Prefix = d.Limits.IPv6Prefix }},
	{"limits.anonymous", func(c, d *Config) { c.Limits.Anonymous = d.Limits.Anonymous }},
	{"limits.api_key", func(c, d *Config) { c.Limits.APIKey = d.Limits.APIKey }},
	{"limits.user", func(c, d *Config) { c.Limits.User = d.Limits.User }},
	{"limits.documents", func(c, d *Config) { c.Limits.Documents = d.Limits.Documents }},
	{"limits.sign_in", func(c, d *Config) { c.Limits.SignIn = d.Limits.SignIn }},
	{"limits.registration", func(c, d *Config) { c.Limits.Registration = d.Limits.Registration }},
	{"limits.key_ceiling", func(c, d *Config) { c.Limits.KeyCeiling = d.Limits.KeyCeiling }},
	{"plans", func(c, d *Config) { c.Plans = d.Plans }},
	{"limits.policies", func(c, d *Config) { c.Limits.Policies = d.Limits.Policies }},
	{"limits.descriptors", func(c, d *Config) { c.Limits.Descriptors = d.Limits.Descriptors }},
	{"routes", func(c, d *Config) { c.Routes = d.Routes }},
	{"scopes.resources", func(c, d *Config) { c.Scopes.Resources = d.Scopes.Resources }},
	{selfServiceKey, func(c, d *Config) { c.Scopes.SelfService = d.Scopes.SelfService }},
	{"oauth.redirect_uris", func(c, d *Config) { c.OAuth.RedirectURIs = d.OAuth.RedirectURIs }},
	{"auth.registration", func(c, d *Config) { c.Auth.Registration = d.Auth.Registration }},
	{"auth.issuers", func(c, d *Config) { c.Auth.Issuers = d.Auth.Issuers }},
}

func liveKeys() []string {
	keys := make([]string, len(liveSections))
	for i, s := range liveSections {
		keys[i] = s.key
	}
	return keys
}

// inSections reports whether key is one of the sections, or lies inside one.
func inSections(key string, sections []string) bool {
	return slices.ContainsFunc(sections, func(section string) bool {
		return key == section || strings.HasPrefix(key, section+".") || strings.HasPrefix(key, section+"[")
	})
}

// LiveSettings is a configuration with a document of settings over it.
type LiveSettings struct {
	Config   Config
	Sections []string // that the document sets, in the order in which they are shown

	relativePaths []Finding // see pathFindings
}

// WithSettings returns a copy of c in which the TOML document text replaces the sections that it sets. source names the document
// in problems. The error is a *ConfigError. It lists the document's problems first, then the parts of c that conflict with the
// document.
func (c Config) WithSettings(source, text string) (LiveSettings, error) {
	return c.overlay(source, text, false, true)
}

// WithStored is WithSettings for a version that is stored in the log. It accepts what earlier releases accepted.
func (c Config) WithStored(s state.Settings) (LiveSettings, error) {
	return c.overlay(SettingsName(s.Version), s.Text, true, s.Templates)
}

// WithReported is WithStored in another process than the node's, for a version that the node has reported.
func (c Config) WithReported(s adminapi.Settings) (LiveSettings, error) {
	c.workDir = s.WorkingDirectory
	live, err := c.WithStored(state.Settings{Version: s.Version, Text: s.Text, Templates: true})
	if err != nil {
		// The report does not say whether the version is from before templates.
		if literal, err := c.WithKept(s.Version, s.Text); err == nil {
			return literal, nil
		}
	}
	return live, err
}

// ReadStored is WithStored for a version that may have problems. The result is for comparisons, and must not be put into force.
func (c Config) ReadStored(s state.Settings) LiveSettings {
	live, _ := c.readSettings(SettingsName(s.Version), s.Text, true, s.Templates)
	return live
}

// Templates returns the value of [state.Settings.Templates] for the document.
func (s *LiveSettings) Templates() bool {
	return slices.Contains(s.Sections, "routes") && slices.ContainsFunc(s.Config.Routes, func(r routes.Entry) bool { return r.IsTemplate() })
}

// WithKept is WithStored for a version without templates.
func (c Config) WithKept(version uint64, text string) (LiveSettings, error) {
	return c.WithStored(state.Settings{Version: version, Text: text})
}

func (c Config) overlay(source, text string, kept, templates bool) (LiveSettings, error) {
	live, problems := c.readSettings(source, text, kept, templates)
	if len(problems) > 0 {
		slices.SortStableFunc(problems, func(a, b tomlfile.Problem) int {
			// Those of the document first.
			return cmp.Or(compareBool(a.Source != source, b.Source != source), cmp.Compare(a.Line, b.Line), cmp.Compare(a.Column, b.Column))
		})
		return LiveSettings{}, &ConfigError{Mistakes: problems}
	}
	return live, nil
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

func (c Config) readSettings(source, text string, kept, templates bool) (live LiveSettings, problems []tomlfile.Problem) {
	if len(text) > state.MaxSettingsText {
		return live, []tomlfile.Problem{{Source: source, Message: fmt.Sprintf("the settings are longer than %d KiB", state.MaxSettingsText>>10)}}
	}
	document, plain, problem := parse(source, []byte(text))
	if problem != nil {
		return live, []tomlfile.Problem{*problem}
	}
	if at := bytes.Index(plain, []byte("\ufffd")); at >= 0 && !kept {
		// It comes as JSON, whose readers put this character in the place of what is not UTF-8.
		line := 1 + bytes.Count(plain[:at], []byte("\n"))
		return live, []tomlfile.Problem{{Source: source, Line: line, Column: at - tomlfile.LineStart(plain, line) + 1, Message: "U+FFFD replaces a character that was lost: send the text as UTF-8"}}
	}
	var sections []string
	next := c.forSettings()
	places := tomlfile.Locate(plain)
	defaults := Default()
	for _, s := range liveSections {
		if !has(document, s.key) {
			continue
		}
		sections = append(sections, s.key)
		s.reset(&next, &defaults)
		next.origins.Forget(s.key)
	}
	next.origins.Add(source, places)
	set := next.newSetter(kept)
	next.onlyLive(set, document)
	set.SetDocument(document)
	routes.Inherit(next.Routes, next.origins)
	next.fillEntries()
	live.relativePaths = next.resolveLive(sections)
	if !templates && slices.Contains(sections, "routes") {
		for i := range next.Routes {
			next.Routes[i].KeepLiteral()
		}
	}

	v := validator{c: &next, kept: kept}
	v.limits()
	if !kept && slices.Contains(sections, "plans") {
		v.planLimits()
	}
	v.trust().Redirects()
	v.scopes()
	v.registration()
	v.issuers(c.Auth.Issuers)
	if !kept && slices.Contains(sections, "auth.issuers") {
		v.issuerRoutes()
	}
	v.routes(c.Routes)
	if !kept && slices.Contains(sections, "routes") {
		v.mailLink()
	}
	if len(set.Problems()) == 0 {
		v.build()
		v.costs()
	}
	live.Config, live.Sections = next, sections
	return live, addUnrelated(set.Problems(), v.problems)
}

// forSettings returns a copy to which settings can be applied without changing c.
func (c Config) forSettings() Config {
	c.origins = c.origins.Clone()
	c.Limits.IPv6Prefix = cmp.Or(c.Limits.IPv6Prefix, web.DefaultIPv6Prefix) // a document cannot say 0
	c.Auth.Issuers = slices.Clone(c.Auth.Issuers)
	c.Plans, c.OAuth.Providers = maps.Clone(c.Plans), maps.Clone(c.OAuth.Providers)
	c.Limits.Policies, c.Routes = slices.Clone(c.Limits.Policies), slices.Clone(c.Routes)
	for i := range c.Routes {
		c.Routes[i].Rules = slices.Clone(c.Routes[i].Rules)
	}
	return c
}

// has reports whether a document has a value for a section, even if that value is not a table.
func has(document map[string]any, key string) bool {
	table, name, nested := strings.Cut(key, ".")
	value, ok := document[table]
	if !ok || !nested {
		return ok
	}
	inner, _ := value.(map[string]any)
	_, ok = inner[name]
	return ok
}

// onlyLive removes every key that cannot change live from the document, and records a problem for each.
func (c *Config) onlyLive(s *tomlfile.Setter, document map[string]any) {
	known := tomlfile.FieldNames(reflect.TypeFor[Config]())
	for _, name := range slices.Sorted(maps.Keys(document)) {
		var parts []string // of the table that change live; nil: all of it, or nothing
		whole := false
		for _, key := range liveKeys() {
			table, part, nested := strings.Cut(key, ".")
			if table == name && nested {
				parts = append(parts, part)
			}
			whole = whole || key == name
		}
		switch {
		case whole:
		case parts == nil:
			if slices.Contains(known, name) {
				s.Fail(name, "does not change live: it is in each node's configuration")
			} else {
				s.Fail(name, "%s", tomlfile.UnknownKey(name, liveKeys()))
			}
			delete(document, name)
		default:
			table, ok := document[name].(map[string]any)
			if !ok {
				continue // for the setter to refuse
			}
			field, _ := tomlfile.FieldNamed(reflect.ValueOf(c).Elem(), name)
			for _, part := range slices.Sorted(maps.Keys(table)) {
				switch {
				case slices.Contains(parts, part):
					continue
				case slices.Contains(tomlfile.FieldNames(field.Type()), part):
					s.Fail(tomlfile.Join(name, part), "does not change live: it is in each node's configuration")
				default:
					s.Fail(tomlfile.Join(name, part), "%s", tomlfile.UnknownKey(part, parts))
				}
				delete(table, part)
			}
		}
	}
}

// liveValues lists what is in force, in the order of liveSections. Entries go by their names, as in "plans.gold.limit".
func (c *Config) liveValues() (list []tomlfile.Value) {
	add := func(key, text string) { list = append(list, tomlfile.Value{Key: key, Text: text}) }
	rule := func(key string, r RuleConfig) {
		l := tomlfile.NewListing(key+".", r)
		listRule(l, r)
		list = append(list, l.Values()...)
	}
	if len(c.Limits.ExemptNetworks) > 0 {
		add("limits.exempt_networks", tomlfile.Text(c.Limits.ExemptNetworks))
	}
	add("limits.ipv6_prefix", tomlfile.Text(c.Limits.IPv6Prefix))
	rule("limits.anonymous", c.Limits.Anonymous)
	rule("limits.api_key", c.Limits.APIKey)
	rule("limits.user", c.Limits.User)
	rule("limits.documents", c.Limits.Documents)
	rule("limits.sign_in", c.Limits.SignIn)
	if c.Limits.countsRegistrations() {
		rule("limits.registration", c.Limits.Registration)
	}
	list = append(list, tomlfile.NewListing("limits.key_ceiling.", c.Limits.KeyCeiling).Values()...)
	for _, name := range slices.Sorted(maps.Keys(c.Plans)) {
		rule("plans."+name, c.Plans[name])
	}
	for _, p := range c.Limits.Policies {
		list = append(list, policyValues(p)...)
	}
	for i, d := range c.Limits.Descriptors {
		key := fmt.Sprintf("limits.descriptors[%d]", i)
		add(key+".domain", tomlfile.Text(d.Domain))
		for j, entry := range d.Entries {
			add(fmt.Sprintf("%s.entries[%d]", key, j), fmt.Sprintf("{ key = %q, value = %q }", entry.Key, entry.Value))
		}
		l := tomlfile.NewListing(key+".", d)
		l.Skip("domain")
		l.Always("policy", "unlimited")
		list = append(list, l.Values()...)
	}
	list = append(list, routes.Values(c.Routes)...)
	list = append(list, c.usageValues()...)
	add("scopes.resources", tomlfile.Text(c.Scopes.Resources))
	add(selfServiceKey, tomlfile.Text(c.Scopes.SelfService))
	add("oauth.redirect_uris", tomlfile.Text(c.OAuth.RedirectURIs))
	add("auth.registration", tomlfile.Text(c.Auth.Registration))
	return append(list, c.issuerValues()...)
}

// listRule lists the settings that apply to the rule's algorithm and window.
func listRule(l *tomlfile.Listing, r RuleConfig) {
	l.If(r.Algorithm != "balance", "limit")
	l.If(!r.windowless(), "window")
	l.If(r.Window.IsPeriod(), "time_zone", "anchor_day")
	l.Always("algorithm")
	l.If(r.Algorithm == "token_bucket", "burst")
}

func policyValues(p PolicyConfig) []tomlfile.Value {
	l := tomlfile.NewListing("limits.policies."+p.Name+".", p)
	l.Skip("name")
	l.Always("by")
	l.IfSet("layers", "routes", "plans", "environments", "methods")
	listRule(l, p.RuleConfig)
	l.IfSet("plan_limits", "refund", "notify_at")
	l.IfSet("token_prices")
	priced := p.CostHeader != "" || len(p.CostFields) > 0 || p.CostDefault != 0
	l.If(priced, "cost_header", "cost_fields", "cost_per_million", "cost_default")
	l.IfSet("cost_per_event", "hold", "hold_per_kib", "low_at", "charge")
	return append(l.Values(), priceValues(p)...)
}

// LiveChanges returns the live settings that differ in next: changed and removed ones in c's order, then new ones.
func (c *Config) LiveChanges(next *Config) []adminapi.SettingChange {
	changes := []adminapi.SettingChange{}
	after := map[string]string{}
	for _, v := range next.liveValues() {
		after[v.Key] = v.Text
	}
	before := map[string]bool{}
	for _, v := range c.liveValues() {
		before[v.Key] = true
		to, ok := after[v.Key]
		switch {
		case !ok:
			changes = append(changes, adminapi.SettingChange{Key: v.Key, From: &v.Text})
		case to != v.Text:
			changes = append(changes, adminapi.SettingChange{Key: v.Key, From: &v.Text, To: &to})
		}
	}
	for _, v := range next.liveValues() {
		if !before[v.Key] {
			changes = append(changes, adminapi.SettingChange{Key: v.Key, To: &v.Text})
		}
	}
	return changes
}

// Compile returns the routes and limits of a valid configuration, so that they can be examined. It reads no files.
func (c *Config) Compile() (*policy.Settings, error) {
	limits, err := c.apiLimits()
	if err != nil {
		return nil, err
	}
	set, err := policy.Compile(limits, routes.API(c.Routes), c.Scopes.Resources, nil)
	if err != nil {
		return nil, err
	}
	set.UseIssuers(c.issuerSettings())
	set.UseSelfService(&c.Scopes.SelfService)
	return set, nil
}

// SettingsName returns the name of a stored version of the settings, for use in problems.
func SettingsName(version uint64) string { return fmt.Sprintf("settings version %d", version) }

// Level returns the cluster's level from which every member can read the document. Only the sections that the document sets count:
// other members never see this node's own configuration.
func (s *LiveSettings) Level() uint64 {
	c, defaults := s.Config, Default()
	for _, section := range liveSections {
		if !slices.Contains(s.Sections, section.key) {
			section.reset(&c, &defaults)
		}
	}
	// An older member refuses a name that it does not know, even with an empty value. It never sees a default.
	level := tomlfile.Level(c, func(key string) bool { return inSections(key, s.Sections) && c.origins.Named(key) })
	if slices.ContainsFunc(c.Limits.Policies, hasValuesOfLevel16) {
		return max(level, state.Level16)
	}
	return max(level, state.Floor)
}

// hasValuesOfLevel16 reports whether a policy counts by a parameter, or has plan_limits for checks.
func hasValuesOfLevel16(p PolicyConfig) bool {
	byParameter := slices.ContainsFunc(p.By, func(d string) bool { return route.Choice(d).IsParameter() })
	return byParameter || (slices.Contains(p.By, string(policy.ByCheck)) && len(p.PlanLimits) > 0)
}
