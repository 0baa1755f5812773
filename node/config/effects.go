package config

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"sluice/authapi/apiconfig"
	"sluice/node/adminapi"
	"sluice/node/config/routes"
	"sluice/node/effects"
)

// This part gives the settings to package effects, and prepares a short preview of a change.

// EffectsTimeout bounds the effects of a preview.
const EffectsTimeout = 2 * time.Second

// Sampled returns what decides requests under a valid configuration. It reads no files.
func Sampled(c *Config) (*effects.Settings, error) {
	limits, err := c.apiLimits()
	s := &effects.Settings{
		Limits: limits, Routes: routes.API(c.Routes), Resources: c.Scopes.Resources, SelfService: &c.Scopes.SelfService, Issuers: c.issuerSettings(),
		Auth: c.Auth.api(), Console: c.Console.api(),
		HTTP: apiconfig.HTTP{
			PublicURL: strings.TrimRight(c.PublicURL, "/"), APIHosts: c.servedAPIHosts(), RoutesDefaultAllow: c.RoutesDefault == "allow",
			Identity: c.IdentityHeaders.names(),
		},
	}
	s.Auth.RegistrationClosed = c.Auth.Registration == "closed"
	return s, err
}

// Effects returns the effects of the change from before to after. If before is nil, it returns the whole table of after. The result is
// never nil. After an error, rows are missing.
func Effects(ctx context.Context, before, after *Config) ([]effects.Effect, error) {
	next, err := Sampled(after)
	if err != nil {
		return []effects.Effect{}, err
	}
	if before == nil {
		return effects.Table(ctx, next)
	}
	last, err := Sampled(before)
	if err != nil {
		return []effects.Effect{}, err
	}
	rows, err := effects.Compare(ctx, last, next)
	return withUnseen(before, after, rows), err
}

// WithoutSecrets is [Config.WithSettings] on a machine that lacks the node's secrets and certificates. own may be the result of
// [LoadUnchecked]. The result must not be put into force.
func WithoutSecrets(own Config, source, text string) (LiveSettings, error) {
	own.withoutFiles = true
	return own.WithSettings(source, text)
}

// Running returns the settings that a node has reported to be in force. own is its configuration, which may have been edited since.
// The result is for comparisons, and must not be put into force.
func Running(own Config, reported adminapi.Settings) (LiveSettings, error) {
	own, defaults := own.forSettings(), Default()
	for _, s := range liveSections {
		s.reset(&own, &defaults)
		own.origins.Forget(s.key)
	}
	live, _ := own.readSettings(SettingsName(reported.Running), reported.InForce, true, true) // this machine may lack the files
	_, err := live.Config.Compile()
	return live, err
}

// MarkDefaults sets [adminapi.SettingChange.Default] in the result of before.LiveChanges(after).
func MarkDefaults(changes []adminapi.SettingChange, before, after *Config) {
	old, next := before.entryKeys(), after.entryKeys()
	for i := range changes {
		switch change := &changes[i]; {
		case change.From == nil:
			change.Default = after.isDefault(change.Key, next, old)
		case change.To == nil:
			change.Default = before.isDefault(change.Key, old, next)
		}
	}
}

// entryKeys returns the key of each route, policy, plan and issuer in the file, by its key in liveValues.
func (c *Config) entryKeys() map[string]string {
	keys := map[string]string{}
	for i, name := range routes.ValueNames(c.Routes) {
		keys["routes."+name] = routes.Key(i)
	}
	for i, p := range c.Limits.Policies {
		keys["limits.policies."+p.Name] = fmt.Sprintf("limits.policies[%d]", i)
	}
	for name := range c.Plans {
		keys["plans."+name] = "plans." + name
	}
	for i, e := range c.Auth.Issuers {
		keys[fmt.Sprintf("auth.issuers.%q", e.Issuer)] = issuerKey(i)
	}
	return keys
}

// isDefault reports whether a key of liveValues belongs to an entry that the other version lacks, and that does not write the value.
// own and other are results of entryKeys.
func (c *Config) isDefault(key string, own, other map[string]string) bool {
	for i, char := range slices.Backward([]byte(key)) { // a name may have dots
		if entry := own[key[:i]]; char == '.' && entry != "" {
			return other[key[:i]] == "" && (c.origins.Omitted(entry+key[i:]) || c.origins.Inherited(entry+key[i:]))
		}
	}
	return false
}

// This part names the changed settings that the effects do not show. Those are samples, so their silence proves nothing.

// neutralFields decide neither access nor price. Any other field is named unless a row shows it, so that a new one cannot be forgotten.
var neutralFields = strings.Fields(`upstream upstreams sticky upstream_ca_file strip_prefix preserve_host connect_timeout timeout idle_timeout
	max_body_bytes max_answer_bytes retries max_fails eject_time websocket_idle_timeout max_websockets errors bypasses
	notify_at low_at original_name refresh_interval`)

var (
	// twinNumber follows the name of a route that shares it with an earlier one.
	twinNumber = regexp.MustCompile(`#\d+`)
	// fieldName is the beginning of the rest of a key, without an index or an explanation.
	fieldName = regexp.MustCompile(`^[^\[ ]*`)
)

// uncardedLimits says what the limits count that are on no card, because their names suggest something else.
var uncardedLimits = []struct {
	keys         *regexp.Regexp
	name, counts string
}{
	{
		regexp.MustCompile(`^limits\.sign_in\.`), "limits.sign_in",
		"counts sign-ins at Sluice's own endpoints, for each address in the whole cluster. It counts nothing at your routes.",
	},
	{
		regexp.MustCompile(`^routes\..*\.max_requests$`), "max_requests",
		"counts the requests that run at once, for each upstream on each node. Three nodes admit three times as many.",
	},
}

// withUnseen adds the rows about changed settings that no row shows. They come first in the text, right below the changed values.
func withUnseen(before, after *Config, rows []effects.Effect) []effects.Effect {
	changes := changesBesideNames(before, after, rows)
	var texts []string
	for _, limit := range uncardedLimits {
		changesIt := func(c adminapi.SettingChange) bool { return limit.keys.MatchString(c.Key) && c.To != nil && !c.Default }
		if slices.ContainsFunc(changes, changesIt) {
			texts = append(texts, limit.name+" "+limit.counts)
		}
		changes = slices.DeleteFunc(changes, func(c adminapi.SettingChange) bool { return limit.keys.MatchString(c.Key) })
	}
	switch fields := unseenFields(before, after, changes, rows); len(fields) {
	case 0:
	case 1:
		texts = append(texts, fmt.Sprintf("The cards do not show the change of %s. Check its value above.", fields[0]))
	default:
		last := len(fields) - 1
		texts = append(texts, fmt.Sprintf("The cards do not show the changes of %s and %s. Check their values above.", strings.Join(fields[:last], ", "), fields[last]))
	}
	place := slices.IndexFunc(rows, func(e effects.Effect) bool { return e.Kind != effects.Opens && e.Kind != effects.Closes })
	if place < 0 {
		place = len(rows)
	}
	for i, text := range texts {
		row := effects.Effect{Kind: effects.Changes, Text: text, Heading: text, Line: &effects.Line{}, Requests: []effects.Request{}, Callers: []effects.Caller{}}
		rows = slices.Insert(rows, place+i, row)
	}
	return rows
}

// changesBesideNames returns the changes as they would be if the renamed routes, policies and plans had always had their new names.
func changesBesideNames(before, after *Config, rows []effects.Effect) (changes []adminapi.SettingChange) {
	var keys, values []string // pairs of an old text and a new one
	renamed := func(section, old, now string) {
		if old != now {
			keys = append(keys, section+old+".", section+now+".", ".plan_limits."+old+".", ".plan_limits."+now+".")
			values = append(values, `"`+old+`"`, `"`+now+`"`, " "+old+" = ", " "+now+" = ")
		}
	}
	for _, row := range rows {
		if row.Renames != nil {
			renamed("routes.", row.Renames[0], row.Renames[1])
		}
	}
	for _, old := range before.Limits.Policies {
		for _, now := range after.Limits.Policies {
			if cmp.Or(old.OriginalName, old.Name) == cmp.Or(now.OriginalName, now.Name) {
				renamed("limits.policies.", old.Name, now.Name)
			}
		}
	}
	for old, was := range before.Plans {
		for now, is := range after.Plans {
			if cmp.Or(was.OriginalName, old) == cmp.Or(is.OriginalName, now) {
				renamed("plans.", old, now)
			}
		}
	}
	written := before.LiveChanges(after)
	MarkDefaults(written, before, after)
	newKey, newValue, index := strings.NewReplacer(keys...), strings.NewReplacer(values...), map[string]int{}
	for _, change := range written {
		if change.From != nil {
			change.Key = strings.TrimSuffix(newKey.Replace(change.Key+"."), ".")
		}
		isRenamed := slices.ContainsFunc(keys, func(entry string) bool { return strings.HasPrefix(change.Key, entry) })
		change.Default = change.Default && !isRenamed
		if i, known := index[change.Key]; known {
			changes[i].To = cmp.Or(change.To, changes[i].To)
		} else {
			index[change.Key], changes = len(changes), append(changes, change)
		}
	}
	return slices.DeleteFunc(changes, func(c adminapi.SettingChange) bool {
		return c.From != nil && c.To != nil && (*c.From == *c.To || newValue.Replace(*c.From) == *c.To)
	})
}

// unseenFields returns the changed settings of access or price that no row shows. Those of an entry are named by their field.
func unseenFields(before, after *Config, changes []adminapi.SettingChange, rows []effects.Effect) (fields []string) {
	shown := map[string]bool{}
	for _, row := range rows {
		for _, key := range row.Shows {
			shown[key] = true
		}
	}
	old, next := before.entryKeys(), after.entryKeys()
	for _, change := range changes {
		key, field := twinNumber.ReplaceAllString(change.Key, ""), change.Key
		isShown := shown[key]
		for i, char := range []byte(key) {
			if !strings.ContainsRune(".[ ", rune(char)) {
				continue
			}
			isShown = isShown || shown[key[:i]]
			if old[key[:i]] != "" || next[key[:i]] != "" {
				field = key[i+1:]
			}
		}
		field = fieldName.FindString(field)
		if !isShown && !change.Default && !slices.Contains(neutralFields, field) && !slices.Contains(fields, field) {
			fields = append(fields, field)
		}
	}
	return fields
}
