package transfer

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/account/organization"
)

// lineFields lists the fields that each type of line takes, besides type.
var lineFields = map[string][]string{
	"user": {
		"id", "username", "email", "email_verified", "password_hash", "disabled_at", "created_at", "metadata", "personal_organization_id",
		"has_password", "keep_seller_keys",
	},
	"api_key": append(organization.KeyFieldNames(),
		"id", "name", "organization_id", "sha256", "key", "prefix", "scopes", "environment", "expires_at", "revoked_at",
		"rate_limit", "created_at", "disabled_by", "created_by", "rotated_at", "rate_limit_by_operator",
	),
	"owner":         {"organization_id", "owner", "name", "plan", "enabled", "anchor_day", "time_zone", "metadata", "overrides", "spent"},
	"organization":  {"id", "organization_id", "name", "personal", "plan", "created_at", "metadata", "seller", "overrides", "disabled_at"},
	"refused_owner": {"organization_id", "owner"},
	"member":        {"organization_id", "user_id", "role", "invited_email", "created_at"},
}

// fieldCures says what to do about a field that is often put on the wrong type of line.
var fieldCures = map[[2]string]string{
	{"api_key", "plan"}:    `put it on a line of type "owner", or use ` + "`sluice org set-plan`",
	{"api_key", "user_id"}: "name the user in owner",
	{"user", "plan"}:       "use `sluice org set-plan` for the user's personal organization",
	{"user", "enabled"}:    "use disabled_at",
}

// restrictions are the fields of a key without which it has more rights. The API refuses them if they are empty, and so does an import.
var restrictions = []string{"environment", "expires_at", "owner"}

// readFields returns the names of the fields in the text of a line, or what is wrong with them. A field of another type of line may
// only be empty, as the cell of a table is.
func readFields(kind string, text []byte) (names []string, wrong string) {
	taken, known := lineFields[kind]
	switch {
	case kind == "":
		return nil, `type: is missing: "user", "owner" or "api_key"`
	case !known:
		return nil, fmt.Sprintf(`type: %.40q cannot be imported: only "user", "owner" and "api_key"`, kind)
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(text, &fields) != nil {
		return nil, "want a JSON object in UTF-8"
	}
	var foreign, empty []string
	for name, value := range fields {
		name = strings.ToLower(name) // as package json matches names
		if slices.Contains(taken, name) {
			names = append(names, name)
			if kind == "api_key" && string(value) == `""` && slices.Contains(restrictions, name) {
				empty = append(empty, name)
			}
		} else if name != "type" && string(value) != "null" && string(value) != `""` {
			foreign = append(foreign, name)
		}
	}
	if empty != nil {
		return nil, slices.Min(empty) + ": is empty; give its value, or null if the key is meant to have none"
	}
	if foreign == nil {
		return names, ""
	}
	name := slices.Min(foreign)
	cure, ok := fieldCures[[2]string{kind, name}]
	if !ok {
		cure = "remove it"
	}
	return nil, fmt.Sprintf("%s: a line of type %q does not take this field; %s", name, kind, cure)
}
