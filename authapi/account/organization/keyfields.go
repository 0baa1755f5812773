package organization

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"sluice/authapi/base/distinct"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const (
	maxOwner         = 200 // characters
	maxNetworks      = 50
	maxMetadataName  = 40  // characters
	maxMetadataValue = 500 // characters
)

// KeyFields are the fields of a request that say whose a key is and where it works. An absent field is nil, unlike one that is null.
// Each field has a row in keyFields.
type KeyFields struct {
	Owner           json.RawMessage `json:"owner,omitempty"`
	Metadata        json.RawMessage `json:"metadata,omitempty"`
	Enabled         json.RawMessage `json:"enabled,omitempty"`
	AllowedNetworks json.RawMessage `json:"allowed_networks,omitempty"`
}

// keyField is the row of one of KeyFields. Creation, update and import all read these rows. The rows do not say who may set a
// value: see [state.KeyBounds].
type keyField struct {
	name  string // in requests, error messages and audit events
	audit bool   // audit events show the value
	sent  json.RawMessage
	value keyValue
}

// keyFields returns the rows, bound to a request, a command and a key. An argument that the caller does not need may be nil.
func keyFields(req *KeyFields, cmd *state.UpdateKey, key *state.APIKey) []keyField {
	req, cmd, key = cmp.Or(req, new(KeyFields)), cmp.Or(cmd, new(state.UpdateKey)), cmp.Or(key, new(state.APIKey))
	return []keyField{
		{"owner", true, req.Owner, newText(readOwner, &cmd.Owner, &key.Owner)},
		{"metadata", false, req.Metadata, newText(ReadMetadata, &cmd.Metadata, &key.Metadata)}, // may be personal data
		{"enabled", true, req.Enabled, enabledValue{&cmd.Enabled, &key.DisabledBy}},
		{"allowed_networks", true, req.AllowedNetworks, newText(readNetworks, &cmd.Networks, &key.Networks)},
	}
}

// keyValue is a field's value in a command and in a key.
type keyValue interface {
	// parse puts the value of a request into the command. It returns what is wrong with the value, or "".
	parse(sent json.RawMessage) (wrong string)
	// fill copies the parsed value into a new key, unless it is the default. So the key keeps what it has inherited.
	fill()
	// commandText returns the parsed value as text.
	commandText() string
	// keyText returns the key's value as text, or "" if it is the default.
	keyText() string
}

// textValue is a value that is stored as text. Its default is "".
type textValue[T ~string] struct {
	read    func(json.RawMessage) (value T, wrong string)
	command **T
	key     *T
}

func newText[T ~string](read func(json.RawMessage) (T, string), command **T, key *T) keyValue {
	return textValue[T]{read, command, key}
}

func (v textValue[T]) parse(sent json.RawMessage) string {
	value, wrong := v.read(sent)
	*v.command = &value
	return wrong
}

func (v textValue[T]) fill()               { *v.key = cmp.Or(**v.command, *v.key) }
func (v textValue[T]) commandText() string { return string(**v.command) }
func (v textValue[T]) keyText() string     { return string(*v.key) }

// enabledValue is a boolean in a command. A key stores who has disabled it instead. Its default is true.
type enabledValue struct {
	command    **bool
	disabledBy *string
}

func (v enabledValue) parse(sent json.RawMessage) string {
	if json.Unmarshal(sent, v.command) != nil || *v.command == nil {
		return "must be true or false" + web.QuotesHint(sent, reflect.Bool)
	}
	return ""
}

func (v enabledValue) fill() {
	if !**v.command {
		*v.disabledBy = state.ByOrganization
	}
}

func (v enabledValue) commandText() string { return strconv.FormatBool(**v.command) }

func (v enabledValue) keyText() string {
	if *v.disabledBy != "" {
		return "false"
	}
	return ""
}

// Fill copies the fields into a new key and returns their mistakes. A field that is absent, null or empty leaves the key's value.
func (f *KeyFields) Fill(key *state.APIKey) (wrong []web.FieldError) {
	for _, row := range keyFields(f, nil, key) {
		if row.sent == nil {
			continue
		}
		if detail := row.value.parse(row.sent); detail != "" {
			wrong = append(wrong, web.FieldError{Field: row.name, Detail: detail})
		} else {
			row.value.fill()
		}
	}
	return wrong
}

// emptiedIn returns the first field that the request gives as empty, although key has a value for it. It returns "" if there is none.
//
// null is the same as leaving the field out: released versions of `sluice key create` send it for each flag that is not given.
func (f *KeyFields) emptiedIn(key *state.APIKey) string {
	for _, row := range keyFields(f, nil, key) {
		if row.sent == nil || bytes.Equal(row.sent, jsonNull) {
			continue
		}
		wrong := row.value.parse(row.sent)
		if wrong == "" && row.value.commandText() == "" && row.value.keyText() != "" {
			return row.name
		}
	}
	return ""
}

// Update puts the fields that are present into cmd. It calls note for each of them, with its mistake or "". It returns their
// details for the event api_key.updated.
func (f *KeyFields) Update(cmd *state.UpdateKey, note func(field, wrong string)) (detail []string) {
	for _, row := range keyFields(f, cmd, nil) {
		if row.sent == nil {
			continue
		}
		wrong := row.value.parse(row.sent)
		note(row.name, wrong)
		if wrong == "" && row.audit {
			detail = append(detail, row.name, row.value.commandText())
		}
	}
	return detail
}

// CreatedDetail returns the details of the event api_key.created.
func CreatedDetail(k *state.APIKey) []string {
	detail := []string{"name", k.Name, "scopes", strings.Join(k.Scopes, " ")}
	for _, row := range keyFields(nil, nil, k) {
		if text := row.value.keyText(); text != "" && row.audit {
			detail = append(detail, row.name, text)
		}
	}
	return detail
}

// KeyFieldNames returns the names that KeyFields have in requests.
func KeyFieldNames() (names []string) {
	for _, row := range keyFields(nil, nil, nil) {
		names = append(names, row.name)
	}
	return names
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
	return checkMetadata(given)
}

func checkMetadata(given map[string]*string) (m state.Metadata, wrong string) {
	if len(given) > state.MaxMetadataPairs {
		return "", fmt.Sprintf("must have at most %d pairs", state.MaxMetadataPairs)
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
	if text, err := m.MarshalJSON(); err != nil || len(text) > state.MaxMetadataJSON {
		return "", fmt.Sprintf("must take at most %d KiB as JSON", state.MaxMetadataJSON>>10)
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
		prefix, err := web.ParseAllowedNetwork(text)
		switch {
		case errors.Is(err, web.ErrNoNetwork):
			return "", fmt.Sprintf("must contain addresses or networks, like 203.0.113.0/24; entry %d is neither", i+1)
		case err != nil:
			return "", err.Error()
		}
		list = distinct.Append(list, prefix.String())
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

// bounds returns what limits the caller's changes of keys.
func (s *Service) bounds(c *edge.Call) (state.KeyBounds, error) {
	if c.Principal.Method != credential.MethodAPIKey {
		return state.KeyBounds{}, nil
	}
	key, err := s.cfg.State.Key(c.Principal.KeyID)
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
