package webhook

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"sluice/node/base/logging"
	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
	"sluice/node/secret"
	"sluice/raftfsm/base/textfile"
	"sluice/raftfsm/state"
)

// Entry is one [[webhooks]] entry of the configuration.
type Entry struct {
	Name          string   `toml:"name"` // identifies the queue; "": derived from URL
	URL           string   `toml:"url"`
	SecretFile    string   `toml:"secret_file"`
	Events        []string `toml:"events"`
	Organizations []string `toml:"organizations"` // ids, or only "*"; empty: the sellers
}

// Key returns the key of the entry with this index, as messages name it.
func Key(i int) string { return fmt.Sprintf("webhooks[%d]", i) }

func (e *Entry) name() string {
	if e.Name != "" {
		return e.Name
	}
	sum := sha256.Sum256([]byte(e.URL))
	return fmt.Sprintf("wh_%x", sum[:4])
}

// isUnnamed matches the name that an entry without one gets.
var isUnnamed = regexp.MustCompile(`^wh_[0-9a-f]{8}$`)

// ShownURL returns the URL without its query, which may hold a token.
func (e *Entry) ShownURL() string {
	shown, _, _ := strings.Cut(e.URL, "?")
	return shown
}

// SelectsAll reports whether the entry asks for the events of all organizations.
func (e *Entry) SelectsAll() bool { return slices.Contains(e.Organizations, state.AllOrganizations) }

func (e *Entry) filter() state.Webhook {
	return state.Webhook{Name: e.name(), Events: e.Events, Organizations: e.Organizations}
}

const (
	minKeyBytes = 24 // as Standard Webhooks requires
	maxKeys     = 4
)

// keys reads the secret file. The error never quotes a secret.
func (e *Entry) keys() ([][]byte, error) {
	text, err := textfile.ReadFile(e.SecretFile)
	if err != nil {
		return nil, fmt.Errorf("read the secret: %w", err)
	}
	return parseKeys(string(text))
}

var errSecret = fmt.Errorf("want 1 to %d lines, each with whsec_ and at least %d random bytes in base64: `echo whsec_$(openssl rand -base64 32)` makes one",
	maxKeys, minKeyBytes)

func parseKeys(text string) (keys [][]byte, err error) {
	for line := range strings.FieldsSeq(text) {
		encoded, ok := strings.CutPrefix(line, "whsec_")
		key, err := base64.StdEncoding.DecodeString(encoded)
		if !ok || err != nil || len(key) < minKeyBytes {
			return nil, errSecret
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 || len(keys) > maxKeys {
		return nil, errSecret
	}
	return keys, nil
}

// Check calls fail for each mistake, except in the form of organizations' ids. It reads the secret files.
func Check(entries []Entry, fail func(key, format string, args ...any)) {
	if len(entries) > state.MaxWebhooks {
		fail("webhooks", "has %d entries and may have %d", len(entries), state.MaxWebhooks)
		return
	}
	for i, e := range entries {
		key := Key(i)
		if e.Name != "" && !secret.ValidName(e.Name) {
			fail(key+".name", "want up to 63 letters, digits, dots, dashes and underscores, not %s", logging.Quote(e.Name))
		}
		if first := slices.IndexFunc(entries, func(other Entry) bool { return other.name() == e.name() }); first < i {
			fail(key+".name", "cannot be told from %s: give each a different name", Key(first))
		}
		if problem := e.urlProblem(); problem != "" {
			fail(key+".url", "%s", problem)
		}
		if e.SecretFile == "" {
			fail(key+".secret_file", "is missing")
		} else if _, err := e.keys(); err != nil {
			fail(key+".secret_file", "%v", err)
		}
		e.checkFilter(key, fail)
	}
}

func (e *Entry) urlProblem() string {
	if problem := tomlfile.WordProblem(e.URL); problem != "" {
		return problem
	}
	if strings.Contains(e.URL, "#") {
		return "must have no fragment"
	}
	return netname.URLProblem(e.ShownURL(), false)
}

var eventPattern = regexp.MustCompile(`^(\*|[a-z_]{1,31}\.(\*|[a-z_]{1,32}))$`)

func (e *Entry) checkFilter(key string, fail func(key, format string, args ...any)) {
	if n := len(e.Events); n == 0 || n > state.MaxWebhookFilter {
		fail(key+".events", `want 1 to %d events, as in ["quota.*", "api_key.leaked"]`, state.MaxWebhookFilter)
	}
	for i, event := range e.Events {
		if !eventPattern.MatchString(event) {
			fail(fmt.Sprintf("%s.events[%d]", key, i), `want an event's name, a group as in "quota.*", or "*", not %s`, logging.Quote(event))
		}
	}
	if e.SelectsAll() && len(e.Organizations) > 1 {
		fail(key+".organizations", `"*" selects all organizations: remove either it or the other entries`)
	}
	if n := len(e.Organizations); n > state.MaxWebhookFilter {
		fail(key+".organizations", "has %d entries and may have %d", n, state.MaxWebhookFilter)
	}
}
