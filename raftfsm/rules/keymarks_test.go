package rules_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/record"
	"sluice/raftfsm/recordtest"
	"sluice/raftfsm/rules"
	"sluice/raftfsm/state"
)

// Several rules list the fields of keys by hand, because old log entries must keep their results. The tests in this file fail until
// a new field has its marks here, and until each rule agrees with them.

const (
	// Whether PruneEnded erases the field from a revoked key. Erase whatever may be personal data.
	erased, kept = true, false
	// Whether the change can take access away, so that an organization without room may still make it.
	narrowing, notNarrowing = true, false
	// Whether the change gives the key another ETag. If it does not, If-Match and changed_since miss it.
	inETag, notInETag = true, false
	// Whether the change makes the nodes drop the key from their caches.
	evicts, staysCached = true, false
)

// storedKeyMarks has each field of state.APIKey.
var storedKeyMarks = map[string]bool{
	"Name": erased, "Metadata": erased, "HasMetadata": erased, "Networks": erased,

	"ID": kept, "OrganizationID": kept, "CreatedBy": kept, "Hash": kept, "Prefix": kept, "Scopes": kept, "Environment": kept,
	"RateLimit": kept, "RateWindow": kept, "CreatedAt": kept, "ExpiresAt": kept, "RevokedAt": kept, "RotatedAt": kept,
	"PreviousHash": kept, "PreviousUntil": kept, "Binds": kept, "OwnScopes": kept, "OwnEnd": kept, "Made": kept, "RateCapped": kept,
	"Owner": kept, "DisabledBy": kept, "Inherits": kept, "RestoredFrom": kept, "RotatesItself": kept, "DescendantRotatedAt": kept,
	"ChangedAt": kept, "GotSecrets": kept, "RevocableFrom": kept, "RotatedBy": kept,
	"InterruptedAt": kept, "SuspensionID": kept,
}

// updateKeyMarks has each field of state.UpdateKey that holds a value of the key.
var updateKeyMarks = map[string]struct {
	stored                  string          // the field of state.APIKey that changes
	change                  state.UpdateKey // for a key with the scope * and a limit of 10 in 60 seconds
	narrowing, etag, evicts bool
}{
	"Name":       {"Name", state.UpdateKey{Name: new("other")}, notNarrowing, inETag, staysCached},
	"Scopes":     {"Scopes", state.UpdateKey{Scopes: &[]string{"events:read"}}, narrowing, inETag, evicts},
	"ExpiresAt":  {"ExpiresAt", state.UpdateKey{ExpiresAt: new(int64(1 << 50))}, narrowing, inETag, evicts},
	"RateLimit":  {"RateLimit", state.UpdateKey{SetRateLimit: true, RateLimit: 5, RateWindow: 60}, notNarrowing, inETag, evicts},
	"RateWindow": {"RateWindow", state.UpdateKey{SetRateLimit: true, RateLimit: 10, RateWindow: 3600}, notNarrowing, inETag, evicts},
	"Owner":      {"Owner", state.UpdateKey{Owner: new("acme")}, notNarrowing, inETag, evicts},
	"Metadata":   {"Metadata", state.UpdateKey{Metadata: &onePair}, notNarrowing, inETag, evicts},
	"Enabled":    {"DisabledBy", state.UpdateKey{Enabled: new(false)}, narrowing, inETag, evicts},
	"Networks":   {"Networks", state.UpdateKey{Networks: new(state.Networks("10.0.0.0/8"))}, narrowing, inETag, evicts},

	"MetadataPatch": {"Metadata", state.UpdateKey{MetadataPatch: &state.MetadataPatch{Set: onePair}}, notNarrowing, inETag, evicts},
}

var onePair = state.NewMetadata(map[string]string{"plan": "pro"})

func fieldOf(structPointer any, name string) reflect.Value {
	return reflect.ValueOf(structPointer).Elem().FieldByName(name)
}

func TestKeyFields_UpdatesAgreeWithTheirMarks(t *testing.T) {
	t.Parallel()
	notValues := []string{"KeyID", "Actor", "Audit", "SetRateLimit", "IfMatch", "ForOrganization"}
	for field := range reflect.TypeFor[state.UpdateKey]().Fields() {
		if !slices.Contains(notValues, field.Name) {
			t.Run(field.Name, func(t *testing.T) { checkUpdateMarks(t, field.Name) })
		}
	}
}

func checkUpdateMarks(t *testing.T, name string) {
	marks, ok := updateKeyMarks[name]
	if !ok || fieldOf(&marks.change, name).IsZero() {
		t.Fatalf("UpdateKey.%s needs a row in updateKeyMarks, with a change that sets it", name)
	}
	f := newTenants(t, state.Level)
	for _, id := range []string{"key_1", "key_2"} {
		key := fsmtest.NewKey(id, "org_a", f.Now, "*")
		key.RateLimit, key.RateWindow = 10, 60
		f.Must(state.CreateKey{Key: key, Actor: fsmtest.Owner("a")})
	}
	update := func(id string, c state.UpdateKey) (refused string) {
		c.KeyID, c.Actor = id, fsmtest.Owner("a")
		c.Audit = []state.AuditEvent{fsmtest.Event("evt_"+id, "org_a", "api_key.updated", f.Now)} // so that every change needs room
		return f.Do(c).Refused
	}

	before, epoch := fsmtest.Get[*state.APIKey](t)(f.View.Key("key_1")), f.FSM.Epoch()
	if refused := update("key_1", marks.change); refused != "" {
		t.Fatalf("the change is refused as %s", refused)
	}
	after := fsmtest.Get[*state.APIKey](t)(f.View.Key("key_1"))
	if reflect.DeepEqual(fieldOf(before, marks.stored).Interface(), fieldOf(after, marks.stored).Interface()) {
		t.Fatalf("APIKey.%s has not changed: see changeKeyFields in keyfields.go, and run `go generate ./raftfsm/state`", marks.stored)
	}
	if got := before.ETag() != after.ETag(); got != marks.etag {
		t.Errorf("in the ETag: %t, want %t: see APIKey.ETag, which must stay the same for a key without the field", got, marks.etag)
	}
	if got := f.FSM.Epoch() > epoch; got != marks.evicts {
		t.Errorf("evicts the key: %t, want %t: see the end of changeKeyFields in keyfields.go, and APIKey.Bounds", got, marks.evicts)
	}

	f.Must(f.key("org_a", "", fsmtest.Owner("a")))
	f.Must(state.PruneEnded{MaxTenantBytes: 16 << 10}) // less than that key takes, but the reserve is still open
	want := state.CodeStorageLimit
	if marks.narrowing {
		want = ""
	}
	if got := update("key_2", marks.change); got != want {
		t.Errorf("without room the change is refused as %q, want %q: see restrictsKey in storage/storage.go", got, want)
	}

	kind := fieldOf(&marks.change, name).Type()
	if kind.Kind() == reflect.Pointer && kind.Elem().Kind() == reflect.String {
		var huge state.UpdateKey
		text := reflect.New(kind.Elem())
		text.Elem().SetString(strings.Repeat("x", 40<<10))
		fieldOf(&huge, name).Set(text)
		if got := update("key_2", huge); got != state.CodeInvalid {
			t.Errorf("a text of 40 KiB is refused as %q, want %q: see validKeyFields in keyfields.go", got, state.CodeInvalid)
		}
	}
}

func TestKeyFields_EndedKeysAgreeWithTheirMarks(t *testing.T) {
	t.Parallel()
	notInTheRecord := []string{"LastUsedAt", "Makers"}
	var whole state.APIKey
	var names []string
	for field, value := range reflect.ValueOf(&whole).Elem().Fields() {
		if !slices.Contains(notInTheRecord, field.Name) {
			setSample(t, field.Name, value)
			names = append(names, field.Name)
		}
	}
	whole.CreatedBy = "usr_a" // with the sample, the key would be its own maker
	ended := afterPruning(t, whole)
	for _, name := range names {
		mark, ok := storedKeyMarks[name]
		if !ok {
			t.Errorf("APIKey.%s needs a mark in storedKeyMarks", name)
			continue
		}
		if got := fieldOf(ended, name).IsZero(); got != mark {
			t.Errorf("APIKey.%s is erased: %t, want %t: see eraseTexts in ended.go, and run `go generate ./raftfsm/state`", name, got, mark)
		}
		if mark == kept {
			continue
		}
		alone := state.APIKey{ID: whole.ID, OrganizationID: whole.OrganizationID, Hash: whole.Hash, RevokedAt: whole.RevokedAt}
		fieldOf(&alone, name).Set(fieldOf(&whole, name))
		if !fieldOf(afterPruning(t, alone), name).IsZero() {
			t.Errorf("APIKey.%s stays if the key has nothing else to erase: see hasTexts in ended.go", name)
		}
	}
}

// setSample gives a field a value that is not zero.
func setSample(t *testing.T, name string, field reflect.Value) {
	switch {
	case field.Kind() == reflect.String:
		field.SetString("x")
	case field.Kind() == reflect.Bool:
		field.SetBool(true)
	case field.Kind() == reflect.Slice:
		field.Set(reflect.MakeSlice(field.Type(), 1, 1))
	case field.CanInt():
		field.SetInt(1)
	case field.CanUint():
		field.SetUint(1)
	default:
		t.Fatalf("setSample needs a case for APIKey.%s, a %s", name, field.Type())
	}
}

// afterPruning stores a revoked key, and returns what PruneEnded leaves of it.
func afterPruning(t *testing.T, key state.APIKey) (left *state.APIKey) {
	t.Helper()
	store := recordtest.New()
	store.Edit(func(b *batch.Batch) { rules.PutKey(b, &key) })
	for i, c := range []state.Command{state.RaiseLevel{Level: state.Level}, state.PruneEnded{Before: key.RevokedAt + 1}} {
		result, err := store.Apply(uint64(i+1), fsmtest.Get[[]byte](t)(state.Encode(state.Envelope{Command: c})))
		if err != nil || result.Refused != "" {
			t.Fatalf("%T is refused: %q, %v", c, result.Refused, err)
		}
	}
	store.Edit(func(b *batch.Batch) {
		left = batch.LoadOrZero[state.APIKey](b, record.APIKey.Key(key.ID))
		left.Metadata = state.Metadata(b.Get(record.Metadata.Key(key.ID)))
	})
	return left
}
