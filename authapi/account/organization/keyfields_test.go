package organization_test

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/account/organization"
	"sluice/raftfsm/state"
)

// A field without a row would be accepted and ignored.
func TestKeyFields_EachHasItsRow(t *testing.T) {
	t.Parallel()
	var req organization.KeyFields
	fields := reflect.ValueOf(&req).Elem()
	for i := range fields.NumField() {
		name, _, _ := strings.Cut(fields.Type().Field(i).Tag.Get("json"), ",")
		fields.SetZero()
		fields.Field(i).SetBytes([]byte("true"))
		var read []string
		req.Update(new(state.UpdateKey), func(row, _ string) { read = append(read, row) })
		if !slices.Equal(read, []string{name}) {
			t.Errorf("the field %s is read by the rows %v, want only by its own", name, read)
		}
	}
}

// A field of the command without a row could be set by no request, and the tests that walk the rows would miss it.
func TestKeyFields_CoverTheCommand(t *testing.T) {
	t.Parallel()
	withoutRow := []string{
		"KeyID", "Actor", "Audit", "IfMatch", "ForOrganization", // not values of the key
		"Name", "Scopes", "ExpiresAt", "SetRateLimit", "RateLimit", "RateWindow", "MetadataPatch", // keyUpdate reads them itself
	}
	var req organization.KeyFields
	for _, field := range reflect.ValueOf(&req).Elem().Fields() {
		field.SetBytes([]byte("true")) // even a wrong text sets its field of the command
	}
	var cmd state.UpdateKey
	req.Update(&cmd, func(_, _ string) {})
	for field, value := range reflect.ValueOf(cmd).Fields() {
		if value.IsZero() && !slices.Contains(withoutRow, field.Name) {
			t.Errorf("UpdateKey.%s needs a field in KeyFields and a row in keyFields", field.Name)
		}
	}
}

// Creation and update refuse the same fields below their level, and tell the audit log the same values.
func TestKeyFields_LevelAndAudit(t *testing.T) {
	t.Parallel()
	for body, want := range map[string][]string{
		`{"owner":"a"}`:                {"owner", "a"},
		`{"metadata":{"a":"b"}}`:       nil,
		`{"enabled":false}`:            {"enabled", "false"},
		`{"allowed_networks":["::1"]}`: {"allowed_networks", "::1/128"},
	} {
		var req organization.KeyFields
		var key state.APIKey
		if err := json.Unmarshal([]byte(body), &req); err != nil || req.Fill(&key) != nil {
			t.Fatalf("%s is refused: %v", body, err)
		}
		created, updated := organization.CreatedDetail(&key)[4:], req.Update(new(state.UpdateKey), func(_, _ string) {})
		if !slices.Equal(created, want) || !slices.Equal(updated, want) {
			t.Errorf("%s: got the details %q and %q, want %q", body, created, updated, want)
		}
	}
}

// FuzzKeyFields checks that accepted fields are safe in a header, and that an answer can be sent back unchanged.
func FuzzKeyFields(f *testing.F) {
	f.Add([]byte(`{"owner":"ü","metadata":{"a":"\n","b":""},"enabled":false,"allowed_networks":["::ffff:10.0.0.0/104","::1"]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		read := func(text []byte) (key state.APIKey, ok bool) {
			var fields organization.KeyFields
			ok = json.Unmarshal(text, &fields) == nil && fields.Fill(&key) == nil
			return key, ok
		}
		key, ok := read(text)
		if !ok {
			return
		}
		shown, err := json.Marshal(organization.NewKeyFieldsBody(&key))
		again, ok := read(shown)
		if err != nil || !ok || again.Bounds() != key.Bounds() || !key.Networks.Covers(key.Networks) || strings.ContainsAny(key.Owner, "\x00\r\n") {
			t.Errorf("%s is shown as %s, %v", text, shown, err)
		}
	})
}
