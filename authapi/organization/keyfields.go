package organization

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const (
	maxOwner         = 200 // characters
	maxNetworks      = 50
	maxPairs         = 50
	maxMetadataName  = 40  // characters
	maxMetadataValue = 500 // characters
	// maxMetadataJSON is in bytes. A command must have room for the metadata and for the stored answer that repeats it.
	maxMetadataJSON = 27 << 10
	// fieldsLevel is the cluster's level from which every node knows these fields.
	fieldsLevel = 4
)

// NeedLevel returns a 409 if some node of a cluster at this level may not know KeyFields, organizations' metadata or operators as
// actors.
func NeedLevel(level uint64) error {
	if level < fieldsLevel {
		return web.NewProblem(http.StatusConflict, "conflict", "the cluster is being upgraded; try again ten minutes after all nodes run this version")
	}
	return nil
}

// KeyFields are the fields of a request that say whose a key is and where it works. They tell absent (empty) from null.
type KeyFields struct {
	Owner           json.RawMessage `json:"owner,omitempty"`
	Metadata        json.RawMessage `json:"metadata,omitempty"`
	Enabled         json.RawMessage `json:"enabled,omitempty"`
	AllowedNetworks json.RawMessage `json:"allowed_networks,omitempty"`
}

// Given reports whether any field is present.
func (f *KeyFields) Given() bool {
	return f.Owner != nil || f.Metadata != nil || f.Enabled != nil || f.AllowedNetworks != nil
}

// read puts the fields that are present into cmd. It calls note for each of them, with its mistake or "".
func (f *KeyFields) read(cmd *state.UpdateKey, note func(field, detail string)) {
	if f.Owner != nil {
		owner, detail := readOwner(f.Owner)
		cmd.Owner = &owner
		note("owner", detail)
	}
	if f.Metadata != nil {
		metadata, detail := ReadMetadata(f.Metadata)
		cmd.Metadata = &metadata
		note("metadata", detail)
	}
	if f.Enabled != nil {
		detail := ""
		if json.Unmarshal(f.Enabled, &cmd.Enabled) != nil || cmd.Enabled == nil {
			detail = "must be true or false" + web.QuotesHint(f.Enabled, reflect.Bool)
		}
		note("enabled", detail)
	}
	if f.AllowedNetworks != nil {
		networks, detail := readNetworks(f.AllowedNetworks)
		cmd.Networks = &networks
		note("allowed_networks", detail)
	}
}

// Fill copies the fields into a new key and returns their mistakes. A field that is absent, null or empty leaves the key's value.
func (f *KeyFields) Fill(key *state.APIKey) (wrong []web.FieldError) {
	var given state.UpdateKey
	f.read(&given, func(field, detail string) {
		if detail != "" {
			wrong = append(wrong, web.FieldError{Field: field, Detail: detail})
		}
	})
	setGiven(&key.Owner, given.Owner)
	setGiven(&key.Metadata, given.Metadata)
	setGiven(&key.Networks, given.Networks)
	if given.Enabled != nil && !*given.Enabled {
		key.DisabledBy = state.ByOrganization
	}
	return wrong
}

func setGiven[T ~string](to, given *T) {
	if given != nil && *given != "" {
		*to = *given
	}
}

// NeedLevelFor is NeedLevel for a new key. A key that uses none of KeyFields can be made at any level.
func NeedLevelFor(key *state.APIKey, level uint64) error {
	if key.Owner == "" && key.Metadata == "" && key.Networks == "" && key.DisabledBy == "" {
		return nil
	}
	return NeedLevel(level)
}

func readOwner(raw json.RawMessage) (owner, wrong string) {
	if bytes.Equal(raw, jsonNull) {
		return "", ""
	}
	if json.Unmarshal(raw, &owner) != nil {
		return "", "must be a string or null"
	}
	return owner, CheckOwner(owner)
}

// CheckOwner returns what is wrong with an owner, or "". An owner must pass through a header unchanged. An empty one is refused,
// because a script's unset variable would otherwise make a key that sees all owners.
func CheckOwner(owner string) string {
	switch {
	case owner == "" || utf8.RuneCountInString(owner) > maxOwner:
		return fmt.Sprintf("must have 1 to %d characters", maxOwner)
	case !utf8.ValidString(owner) || strings.ContainsFunc(owner, unprintable):
		return "must have printable characters only"
	case strings.TrimSpace(owner) != owner:
		return "must not begin or end with a space"
	}
	return ""
}

func unprintable(r rune) bool {
	return unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp, unicode.Bidi_Control)
}

// ReadMetadata reads the JSON value of a field "metadata", which may be absent or null. wrong is its first mistake, or "".
func ReadMetadata(raw json.RawMessage) (m state.Metadata, wrong string) {
	var given map[string]*string
	if raw != nil && json.Unmarshal(raw, &given) != nil {
		return "", "must be null or an object whose values are strings"
	}
	if len(given) > maxPairs {
		return "", fmt.Sprintf("must have at most %d pairs", maxPairs)
	}
	pairs := make(map[string]string, len(given))
	for _, name := range slices.Sorted(maps.Keys(given)) {
		switch value := given[name]; {
		case name == "" || utf8.RuneCountInString(name) > maxMetadataName || strings.ContainsFunc(name, unprintable):
			return "", fmt.Sprintf("must have names of 1 to %d printable characters", maxMetadataName)
		case value == nil:
			return "", fmt.Sprintf("has null for %q: metadata is replaced as a whole, so leave the pair out", name)
		case utf8.RuneCountInString(*value) > maxMetadataValue || strings.IndexByte(*value, 0) >= 0:
			return "", fmt.Sprintf("must have at most %d characters for %q, and no U+0000", maxMetadataValue, name)
		default:
			pairs[name] = *value
		}
	}
	m = state.NewMetadata(pairs)
	if text, err := m.MarshalJSON(); err != nil || len(text) > maxMetadataJSON {
		return "", fmt.Sprintf("must take at most %d KiB as JSON", maxMetadataJSON>>10)
	}
	return m, ""
}

// metadataFilter selects by one pair, written "name:value". The empty filter selects all.
type metadataFilter string

func (f metadataFilter) check() string {
	if f != "" && !strings.Contains(string(f), ":") {
		return "must be a name and a value with a colon between them, like plan:pro"
	}
	return ""
}

func (f metadataFilter) selects(m state.Metadata) bool {
	for name, value := range m.All() {
		if name+":"+value == string(f) {
			return true
		}
	}
	return f == ""
}

func readNetworks(raw json.RawMessage) (networks state.Networks, wrong string) {
	var given, list []string
	if json.Unmarshal(raw, &given) != nil {
		return "", "must be null or an array of strings"
	}
	if len(given) > maxNetworks {
		return "", fmt.Sprintf("must have at most %d entries", maxNetworks)
	}
	for i, text := range given {
		if addr, err := netip.ParseAddr(text); err == nil {
			text += "/" + strconv.Itoa(addr.BitLen())
		}
		prefix, err := netip.ParsePrefix(text)
		switch {
		case err != nil:
			return "", fmt.Sprintf("must hold addresses or networks, like 203.0.113.0/24; entry %d is neither", i+1)
		case prefix != prefix.Masked():
			return "", fmt.Sprintf("has %s: write %s for the network or %s for the address", prefix, prefix.Masked(), prefix.Addr())
		case prefix.Addr().Is4In6(): // clients' addresses are compared as IPv4
			prefix = netip.PrefixFrom(prefix.Addr().Unmap(), prefix.Bits()-96)
		}
		if !slices.Contains(list, prefix.String()) {
			list = append(list, prefix.String())
		}
	}
	return state.Networks(strings.Join(list, " ")), ""
}

// KeyFieldsBody is how answers and exports show KeyFields.
type KeyFieldsBody struct {
	Owner           *string        `json:"owner"`
	Metadata        state.Metadata `json:"metadata"`
	Enabled         bool           `json:"enabled"`
	DisabledBy      *string        `json:"disabled_by"`
	AllowedNetworks []string       `json:"allowed_networks"`
}

// NewKeyFieldsBody returns these fields of a key.
func NewKeyFieldsBody(k *state.APIKey) KeyFieldsBody {
	return KeyFieldsBody{
		Owner: web.TextOrNull(k.Owner), Metadata: k.Metadata, Enabled: k.DisabledBy == "", DisabledBy: web.TextOrNull(k.DisabledBy),
		AllowedNetworks: strings.Fields(string(k.Networks)),
	}
}

// CreatedDetail returns the details of the event api_key.created. Events never hold metadata, which may be personal data.
func CreatedDetail(k *state.APIKey) []string {
	detail := []string{"name", k.Name, "scopes", strings.Join(k.Scopes, " ")}
	if k.Owner != "" {
		detail = append(detail, "owner", k.Owner)
	}
	if k.Networks != "" {
		detail = append(detail, "allowed_networks", string(k.Networks))
	}
	if k.DisabledBy != "" {
		detail = append(detail, "enabled", "false")
	}
	return detail
}

// updatedDetail returns the details of the event api_key.updated.
func updatedDetail(cmd *state.UpdateKey, changed []string) []string {
	detail := []string{"changed", strings.Join(changed, " ")}
	if cmd.Owner != nil {
		detail = append(detail, "owner", *cmd.Owner)
	}
	if cmd.Networks != nil {
		detail = append(detail, "allowed_networks", string(*cmd.Networks))
	}
	if cmd.Enabled != nil {
		detail = append(detail, "enabled", strconv.FormatBool(*cmd.Enabled))
	}
	return detail
}

// bounds returns what limits the caller's changes of keys.
func (s *Service) bounds(c *edge.Call) (state.KeyBounds, error) {
	if c.Principal.Method != credential.MethodAPIKey {
		return state.KeyBounds{}, nil
	}
	key, err := s.state.Key(c.Principal.KeyID)
	if err != nil || key == nil { // the rules refuse an actor that is gone
		return state.KeyBounds{}, err
	}
	return key.Bounds(), nil
}

// withinBounds returns a 403 if check, given the caller's bounds, names a reason.
func (s *Service) withinBounds(c *edge.Call, check func(state.KeyBounds) string) error {
	bounds, err := s.bounds(c)
	if err != nil {
		return err
	}
	if why := check(bounds); why != "" {
		return errBeyond(why)
	}
	return nil
}
