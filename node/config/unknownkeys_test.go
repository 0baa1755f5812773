package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"sluice/node/base/tomlfile"
)

// An unknown key is put into each table of the configuration, as a line and as a variable.
func TestUnknownKey_ListsTheKeysOfItsTable(t *testing.T) {
	t.Parallel()
	tables := 0
	var walk func(typ reflect.Type, key string, inline func(string) string)
	walk = func(typ reflect.Type, key string, inline func(string) string) {
		switch typ.Kind() {
		case reflect.Slice:
			walk(typ.Elem(), key+"[0]", func(value string) string { return inline("[" + value + "]") })
		case reflect.Map:
			walk(typ.Elem(), key+".a", func(value string) string { return inline("{ a = " + value + " }") })
		case reflect.Struct:
			tables++
			names := slices.Sorted(slices.Values(tomlfile.FieldNames(typ)))
			list := strings.Join(names, ", ") + ")"
			text, variable := inline("{ zzz = 1 }"), tomlfile.EnvironmentName(tomlfile.Join(key, "zzz"))
			_, inFile := Load(write(t, text), nil)
			_, inVariable := Load("", []string{variable + "=1"})
			wantInError(t, text, inFile, " (known keys: "+list)
			wantInError(t, variable, inVariable, " (known after "+strings.TrimSuffix(variable, "ZZZ")+": "+strings.ToUpper(list))
			if inSections(key, liveKeys()) {
				_, live := Default().WithSettings("s", text)
				wantInError(t, text, live, " (known keys: "+list)
			}
			for _, name := range names {
				field, _ := tomlfile.FieldNamed(reflect.New(typ).Elem(), name)
				walk(field.Type(), tomlfile.Join(key, name), func(value string) string { return inline("{ " + name + " = " + value + " }") })
			}
		}
	}
	walk(reflect.TypeFor[Config](), "", func(table string) string { return table[2 : len(table)-2] })
	if tables < 30 {
		t.Errorf("found only %d tables", tables)
	}

	const route = "[[routes]]\npath = '/'\n"
	for text, want := range map[string]string{
		"zzz = 1":               "zzz: unknown key (known keys: auth.issuers, auth.registration, limits.anonymous, ",
		"auth.zzz = 1":          "auth.zzz: unknown key (known keys: issuers, registration)",
		route + "public = true": "anonymous = true }] in the route, and give it an anonymous_limit (known keys: allowed_networks, ",
		route + "auth = false":  "routes[0].auth: unknown key: to admit requests without a credential",
	} {
		_, err := Default().WithSettings("s", text)
		wantInError(t, text, err, want)
	}
}

func wantInError(t *testing.T, input string, err error, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%s: got %v, want %q", input, err, want)
	}
}
