package config

import (
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"

	"github.com/pelletier/go-toml/v2"

	"sluice/authapi/policy/route"
	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
)

// Show writes the configuration as TOML, secrets masked. What it writes can be read again except for the secrets that were set as
// values.
func (c Config) Show(w io.Writer) error {
	// go-toml writes a text type as its bytes, whatever its MarshalText says.
	for _, hidden := range []*tomlfile.Secret{&c.Secrets.Cluster, &c.Secrets.PreviousCluster, &c.Secrets.Key, &c.Secrets.PreviousKey, &c.Admin.Token, &c.Admin.ReadToken, &c.GRPC.Token} {
		*hidden = tomlfile.Secret(hidden.String())
	}
	c.OAuth.Providers = maps.Clone(c.OAuth.Providers) // the caller's keep their secrets
	for _, p := range c.OAuth.All() {
		p.ClientSecret = tomlfile.Secret(p.ClientSecret.String())
		p.Put()
	}
	c.Mail.URL = c.Mail.shownURL()
	c.Webhooks = slices.Clone(c.Webhooks)
	for i, e := range c.Webhooks {
		if shown := e.ShownURL(); shown != e.URL {
			c.Webhooks[i].URL = shown + "?" + tomlfile.Secret(e.URL).String()
		}
	}
	for _, s := range c.impliedSettings() {
		if c.OnFailure == "refuse" && *s.value == s.serve {
			c.OnFailure = "" // an explicit "refuse" would conflict
		}
	}
	c.Routes = routes.WithPlaces(c.Routes) // an empty list would be read as no place
	var document any = c
	if slices.ContainsFunc(routes.API(c.Routes), func(r route.Route) bool { return r.Parent != "" || r.IncludeUsageByPath }) {
		document = struct {
			Routes []any `toml:"routes"` // the encoder takes the first field of a name
			Config
		}{routes.Tables(c.Routes), c}
	}
	encoder := toml.NewEncoder(w)
	encoder.SetIndentTables(false)
	if err := encoder.Encode(document); err != nil {
		return fmt.Errorf("encode configuration: %w", err)
	}
	return nil
}

// Equal reports whether two configurations have the same values, regardless of where they were set.
func (c Config) Equal(other Config) bool {
	c.origins, other.origins = nil, nil
	return reflect.DeepEqual(c, other)
}

// Differences returns the sorted keys, such as "http.listen", whose values differ between the configurations.
func (c Config) Differences(other Config) []string {
	var names []string
	var walk func(a, b reflect.Value, key string)
	walk = func(a, b reflect.Value, key string) {
		for i := range a.NumField() {
			field := a.Type().Field(i)
			tag, ok := field.Tag.Lookup("toml")
			switch {
			case field.Anonymous:
				walk(a.Field(i), b.Field(i), key)
			case !ok:
			case field.Type.Kind() == reflect.Struct:
				walk(a.Field(i), b.Field(i), tomlfile.Join(key, tag))
			case !reflect.DeepEqual(a.Field(i).Interface(), b.Field(i).Interface()):
				names = append(names, tomlfile.Join(key, tag))
			}
		}
	}
	walk(reflect.ValueOf(c), reflect.ValueOf(other), "")
	slices.Sort(names)
	return names
}
