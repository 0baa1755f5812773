package config

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"sluice/authapi/account/oauth"
	"sluice/authapi/web"
	"sluice/limiter/base/durable"
	"sluice/node/base/finding"
	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
	"sluice/raftfsm/state"
)

// maxConfigBytes bounds a configuration file; the largest sensible one is a hundred times smaller.
const maxConfigBytes = 4 << 20

// ConfigError lists every problem in a configuration, in the order of the file.
type ConfigError = tomlfile.Error

// Load reads the file, applies the overrides of environ (as os.Environ gives them) and checks the result. path ""
// reads no file. Relative paths in the file are taken from the file's directory, those from the environment from the
// working directory; the Config has them absolute.
//
// A problem in the configuration is a *ConfigError with every problem that can be told; any other error means that the
// file could not be read.
func Load(path string, environ []string) (Config, error) {
	cfg, problems, err := readConfig(path, environ)
	if err != nil {
		return Config{}, err
	}
	if err := cfg.resolve(path); err != nil {
		return Config{}, err
	}
	problems = addUnrelated(problems, cfg.problems())
	if len(problems) > 0 {
		slices.SortStableFunc(problems, func(a, b tomlfile.Problem) int {
			return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Column, b.Column), cmp.Compare(a.Source, b.Source))
		})
		return Config{}, &ConfigError{Mistakes: problems}
	}
	return cfg, nil
}

// LoadUnchecked is Load for commands that only need to find the node. It checks only the names and types of settings. It does not
// read secrets, which may be available to the node alone.
func LoadUnchecked(path string, environ []string) (Config, error) {
	cfg, err := readUnchecked(path, environ)
	if err != nil {
		return Config{}, err
	}
	return cfg, cfg.resolve(path)
}

// LoadIdentity returns the cluster's name and the data directory, which are needed to issue a node's certificate. It validates
// nothing else, because other settings may name files that do not exist yet.
func LoadIdentity(path string, environ []string) (cluster, dataDirectory string, err error) {
	cfg, err := LoadUnchecked(path, environ)
	if err != nil {
		return "", "", err
	}
	if cfg.DataDir == "" {
		return "", "", &ConfigError{Mistakes: []tomlfile.Problem{cfg.origins.Problem("data_dir", "is missing")}}
	}
	return cfg.Cluster, cfg.DataDir, nil
}

// readConfig is Load without the check of what the values mean.
func readConfig(path string, environ []string) (Config, []tomlfile.Problem, error) {
	cfg := Default()
	cfg.origins = tomlfile.NewOrigins(path)
	var problems []tomlfile.Problem
	if path != "" {
		data, err := os.ReadFile(path)
		if err != nil {
			return Config{}, nil, fmt.Errorf("read configuration: %w", err)
		}
		var readable bool
		if problems, readable = cfg.decode(path, data); !readable {
			// The file could not be parsed, so further checks would report false problems.
			return Config{}, nil, &ConfigError{Mistakes: problems}
		}
	}
	problems = append(problems, cfg.override(environ)...)
	problems = append(problems, cfg.pathProblems()...)
	routes.Inherit(cfg.Routes, cfg.origins)
	cfg.fillEntries()
	cfg.ApplyOnFailure()
	if cfg.Mail.URL != "" && !cfg.explicit("auth.require_verified_email") {
		cfg.Auth.RequireVerifiedEmail = true
	}
	return cfg, problems, nil
}

// decode applies the TOML document in data. readable is false if the document cannot be parsed.
func (c *Config) decode(path string, data []byte) (problems []tomlfile.Problem, readable bool) {
	if len(data) > maxConfigBytes {
		return []tomlfile.Problem{{Source: path, Message: fmt.Sprintf("the file is larger than %d MiB", maxConfigBytes>>20)}}, false
	}
	// The first pass takes the text apart, with TOML's rules about repeated keys and tables; the second finds the place
	// of every key; then reflection sets the values and can tell every problem instead of the first.
	document, text, problem := parse(path, data)
	if problem != nil {
		return []tomlfile.Problem{*problem}, false
	}
	c.origins.Add(path, tomlfile.Locate(text))
	s := c.newSetter(false)
	s.SetDocument(document)
	return s.Problems(), true
}

// resolve makes the paths absolute and derives the addresses that follow from others.
func (c *Config) resolve(path string) error {
	base, err := filepath.Abs(filepath.Dir(path))
	if err != nil {
		return fmt.Errorf("find the configuration's directory: %w", err)
	}
	var failed error
	c.eachPath(func(key string, path *string) {
		if *path == "" || filepath.IsAbs(*path) {
			return
		}
		if p, ok := c.origins.At(key); ok && !p.Environment {
			*path = filepath.Join(base, *path)
			return
		}
		absolute, err := filepath.Abs(*path)
		if err != nil {
			failed = fmt.Errorf("resolve %s: %w", key, err)
			return
		}
		*path = absolute
	})
	if failed != nil {
		return failed
	}
	if c.Name == "" {
		if c.Name, err = os.Hostname(); err != nil {
			return fmt.Errorf("find a name for the node: %w", err)
		}
	}
	c.PublicURL = strings.TrimRight(c.PublicURL, "/")
	c.Peer.Advertise = netname.WithPort(c.Peer.Advertise, c.Peer.Listen)
	c.Gossip.Advertise = netname.WithPort(c.Gossip.Advertise, c.Gossip.Listen)
	if c.Peer.Advertise == "" && !netname.Wildcard(c.Peer.Listen) {
		c.Peer.Advertise = c.Peer.Listen
	}
	if c.Gossip.Advertise == "" {
		c.Gossip.Advertise = c.Gossip.Listen
		if netname.Wildcard(c.Gossip.Listen) {
			c.Gossip.Advertise = netname.SameHost(c.Peer.Advertise, c.Gossip.Listen)
		}
	}
	return nil
}

// fillEntries gives the entries of lists their defaults, and replaces each 0 that means a default. If another package replaced such a 0,
// the configuration would show a value that is not in force.
func (c *Config) fillEntries() {
	defer c.fillTimeouts() // they depend on the policies
	c.CORS.MaxAge = cmp.Or(c.CORS.MaxAge, tomlfile.Duration(web.DefaultCORSMaxAge))
	c.Usage.MaxRowsPerDay = cmp.Or(c.Usage.MaxRowsPerDay, defaultUsage.MaxRowsPerDay)
	c.Auth.MaxAccountBytes = cmp.Or(c.Auth.MaxAccountBytes, state.DefaultMaxTenantBytes)
	c.fillIssuers()
	for i, e := range c.Webhooks {
		c.Webhooks[i].Organizations = append([]string{}, e.Organizations...)
	}
	for i := range c.Routes {
		c.Routes[i].Fill(routes.Key(i), c.origins)
	}
	for i := range c.Limits.Policies {
		p := &c.Limits.Policies[i]
		for _, list := range []*[]string{&p.By, &p.Layers, &p.Routes, &p.Plans} {
			*list = append([]string{}, *list...)
		}
		p.Prices = copyPrices(p.Prices)
		p.CostPerMillion = append([]int64(nil), p.CostPerMillion...)
		p.CostFields, p.Environments = append([]string(nil), p.CostFields...), append([]string(nil), p.Environments...) // empty is nil
		p.Methods, p.Refund, p.NotifyAt = append([]string(nil), p.Methods...), append([]string(nil), p.Refund...), append([]int64(nil), p.NotifyAt...)
		if p.When = maps.Clone(p.When); len(p.When) == 0 {
			p.When = nil
		}
		if p.PlanLimits = maps.Clone(p.PlanLimits); len(p.PlanLimits) == 0 {
			p.PlanLimits = nil
		}
		p.Algorithm = cmp.Or(p.Algorithm, "sliding_window")
		c.fillRule(fmt.Sprintf("limits.policies[%d]", i), &p.RuleConfig)
	}
	for i := range c.Admin.Tokens {
		if t := &c.Admin.Tokens[i]; t.Calls == nil {
			t.Calls = []string{}
		}
	}
	for i := range c.Limits.Descriptors {
		if d := &c.Limits.Descriptors[i]; d.Entries == nil {
			d.Entries = []DescriptorEntryConfig{}
		}
	}
	for name, r := range map[string]*RuleConfig{
		"anonymous": &c.Limits.Anonymous, "api_key": &c.Limits.APIKey, "user": &c.Limits.User, "documents": &c.Limits.Documents, "sign_in": &c.Limits.SignIn,
	} {
		c.fillRule("limits."+name, r)
	}
	c.fillSignIn()
	c.fillRegistration()
	for name, p := range c.OAuth.Providers {
		p.Kind = cmp.Or(p.Kind, oauth.KindOIDC)
		p.Scopes = append([]string{}, p.Scopes...)
		c.OAuth.Providers[name] = p
	}
	for name, plan := range c.Plans {
		if plan.Window == 0 && !c.origins.Named("plans."+name+".window") {
			plan.Window = c.Limits.APIKey.Window
			plan.TimeZone, plan.AnchorDay = cmp.Or(plan.TimeZone, c.Limits.APIKey.TimeZone), cmp.Or(plan.AnchorDay, c.Limits.APIKey.AnchorDay)
		}
		plan.Algorithm = cmp.Or(plan.Algorithm, c.Limits.APIKey.Algorithm)
		c.fillRule("plans."+name, &plan)
		c.Plans[name] = plan
	}
}

// fillSignIn sets limits.sign_in, unless it is configured, to its default or the anonymous limit, whichever is more generous.
// Operators raise the anonymous limit for a proxy or an office in which many people share one address.
func (c *Config) fillSignIn() {
	if c.origins.HasPrefix("limits.sign_in") {
		return
	}
	l := &c.Limits
	l.SignIn = defaultLimits().SignIn
	if float64(l.Anonymous.Limit)*l.SignIn.seconds() > float64(l.SignIn.Limit)*l.Anonymous.seconds() {
		l.SignIn = l.Anonymous
	}
}

// RaiseSignIn raises a default or zero Limits.SignIn to Limits.Anonymous, if that is more generous. Load already does this.
// RaiseSignIn is for configurations that a program builds.
func (c *Config) RaiseSignIn() {
	if s := c.Limits.SignIn; s == defaultLimits().SignIn || s == (RuleConfig{}) {
		c.fillSignIn()
	}
}

// fillBurst sets a token bucket's missing burst to its limit.
func (r *RuleConfig) fillBurst() {
	if r.Algorithm == "token_bucket" && r.Burst == 0 {
		r.Burst = max(r.Limit, 1)
	}
}

// override applies the environment's settings, outer ones first so that an inner one can correct a part of an outer.
func (c *Config) override(environ []string) []tomlfile.Problem {
	type variable struct {
		name, value string
		path        []string
	}
	var variables []variable
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if rest, ok := strings.CutPrefix(name, tomlfile.EnvironmentPrefix); ok {
			variables = append(variables, variable{name, value, strings.Split(strings.ToLower(rest), "__")})
		}
	}
	slices.SortStableFunc(variables, func(a, b variable) int {
		return slices.CompareFunc(a.path, b.path, func(a, b string) int {
			if m, err := strconv.Atoi(a); err == nil {
				if n, err := strconv.Atoi(b); err == nil {
					return cmp.Compare(m, n)
				}
			}
			return cmp.Compare(a, b)
		})
	})
	s := c.newSetter(false)
	fromFile := c.origins.Clone()
	s.SkipEmpty = func(variable, key string, typ reflect.Type) bool { return c.skipEmpty(fromFile, variable, key, typ) }
	for _, v := range variables {
		s.SetVariable(v.name, v.path, v.value)
	}
	// A secret from the environment overrides the configuration file, even if one is a value and the other a path.
	type pair struct {
		value, file string
		clearValue  *tomlfile.Secret
		clearFile   *string
	}
	pairs := []pair{
		{"secrets.cluster", "secrets.cluster_file", &c.Secrets.Cluster, &c.Secrets.ClusterFile},
		{"secrets.key", "secrets.key_file", &c.Secrets.Key, &c.Secrets.KeyFile},
		{"secrets.previous_key", "secrets.previous_key_file", &c.Secrets.PreviousKey, &c.Secrets.PreviousKeyFile},
		{"secrets.previous_cluster", "secrets.previous_cluster_file", &c.Secrets.PreviousCluster, &c.Secrets.PreviousClusterFile},
		{"admin.token", "admin.token_file", &c.Admin.Token, &c.Admin.TokenFile},
		{"grpc.token", "grpc.token_file", &c.GRPC.Token, &c.GRPC.TokenFile},
		{"admin.read_token", "admin.read_token_file", &c.Admin.ReadToken, &c.Admin.ReadTokenFile},
	}
	for _, p := range c.OAuth.All() {
		pairs = append(pairs, pair{p.Key + ".client_secret", p.Key + ".client_secret_file", &p.ClientSecret, &p.ClientSecretFile})
		defer p.Put()
	}
	for _, pair := range pairs {
		value, file := c.origins.Of(pair.value), c.origins.Of(pair.file)
		if value.Environment && !file.Environment {
			*pair.clearFile = ""
		}
		if file.Environment && !value.Environment {
			*pair.clearValue = ""
		}
	}
	return s.Problems()
}

// DefaultsWith returns the default configuration with the environment's overrides. The result is incomplete and not validated.
func DefaultsWith(environ []string) (Config, error) { return readUnchecked("", environ) }

// readUnchecked is readConfig with the problems as an error.
func readUnchecked(path string, environ []string) (Config, error) {
	cfg, problems, err := readConfig(path, environ)
	if err != nil {
		return Config{}, err
	}
	if problems = withoutServiceLinks(problems); len(problems) > 0 {
		return Config{}, &ConfigError{Mistakes: problems}
	}
	return cfg, nil
}

// SetListen changes http.listen in a configuration file and leaves every other line as it is.
func SetListen(path, address string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read configuration: %w", err)
	}
	changed, err := tomlfile.Put(path, data, "http.listen", strconv.Quote(address))
	if err != nil || bytes.Equal(changed, data) {
		return err
	}
	if err := durable.WriteFile(path, ".partial", changed); err != nil {
		return fmt.Errorf("write configuration: %w", err)
	}
	return nil
}

// This part decides what an empty environment variable does. Compose and shells pass one if a ${NAME} is not set, so it must not
// turn off a protection that the file asks for.

// emptyVariableFindings names each empty variable, and says whether it took effect.
func (c *Config) emptyVariableFindings() []Finding { return slices.Clone(c.emptyVariables) }

// skipEmpty reports whether an empty variable leaves the setting key alone, and notes the decision. file has what the file sets.
func (c *Config) skipEmpty(file *tomlfile.Origins, variable, key string, typ reflect.Type) bool {
	// A variable for a secret also replaces the secret's file, and the other way round.
	value := strings.TrimSuffix(key, "_file")
	inFile := !file.Omitted(value) || !file.Omitted(value+"_file")
	skip := inFile && c.protects(key, typ)

	effect, cure := "so "+key+" is empty too", ""
	switch {
	case skip && typ.Kind() == reflect.Slice:
		effect, cure = "and is ignored: "+key+" stays as the file has it.", "To empty the list, set the variable to []"
	case skip:
		effect = "and is ignored: it cannot remove what the file gives for " + key
	}
	c.emptyVariables = append(c.emptyVariables, finding.New(key, variable+" is empty, "+effect, cure))
	return skip
}

// protects reports whether a node could be less safe without this setting.
func (c *Config) protects(key string, typ reflect.Type) bool {
	switch key {
	case "initial_members", "join", "data_dir", "admin.listen": // lists and paths whose absence opens nothing
		return false
	}
	isPath := false
	c.eachPath(func(other string, _ *string) { isPath = isPath || other == key })
	return isPath || typ.Kind() == reflect.Slice || typ == reflect.TypeFor[tomlfile.Secret]()
}
