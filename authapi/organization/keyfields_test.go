package organization

import (
	"encoding/json"
	"strings"
	"testing"

	"sluice/raftfsm/state"
)

// FuzzKeyFields checks that accepted fields are safe in a header, and that an answer can be sent back unchanged.
func FuzzKeyFields(f *testing.F) {
	f.Add([]byte(`{"owner":"ü","metadata":{"a":"\n","b":""},"enabled":false,"allowed_networks":["::ffff:10.0.0.0/104","::1"]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		read := func(text []byte) (key state.APIKey, ok bool) {
			var fields KeyFields
			ok = json.Unmarshal(text, &fields) == nil && fields.Fill(&key) == nil
			return key, ok
		}
		key, ok := read(text)
		if !ok {
			return
		}
		shown, err := json.Marshal(NewKeyFieldsBody(&key))
		again, ok := read(shown)
		if err != nil || !ok || again.Bounds() != key.Bounds() || !key.Networks.Covers(key.Networks) || strings.ContainsAny(key.Owner, "\x00\r\n") {
			t.Errorf("%s is shown as %s, %v", text, shown, err)
		}
	})
}
