package authapi

import (
	"reflect"
	"testing"

	"sluice/authapi/apiconfig"
)

// TestConfig_ListenerGetsEverySetting sets each of the listener's fields in Config, and expects exactly that change in the section.
func TestConfig_ListenerGetsEverySetting(t *testing.T) {
	t.Parallel()
	for f := range reflect.TypeFor[apiconfig.HTTP]().Fields() {
		var cfg Config
		from := reflect.ValueOf(&cfg).Elem().FieldByName(f.Name)
		if f.Name == "DebugHeader" {
			from = reflect.ValueOf(&cfg.Limit.DebugHeader).Elem()
		}
		setNonZero(from)
		want := apiconfig.HTTP{}.WithDefaults()
		reflect.ValueOf(&want).Elem().FieldByName(f.Name).Set(from)
		if got := cfg.listener(); !reflect.DeepEqual(got, want) {
			t.Errorf("with %s set:\n got %+v\nwant %+v", f.Name, got, want)
		}
	}
}

// setNonZero gives v and all its fields values that are neither zero nor a default.
func setNonZero(v reflect.Value) {
	switch {
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			setNonZero(field)
		}
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("text")
	default:
		v.SetInt(7)
	}
}
