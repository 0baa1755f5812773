package adminapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"sluice/docs/docstest"
)

// inputs returns the names of a call's query parameters, or of the fields of its body.
func (c Call[Request, Answer]) inputs() (names []string) {
	body := reflect.TypeFor[Request]()
	if body.Kind() != reflect.Struct {
		return c.Query
	}
	for _, field := range reflect.VisibleFields(body) {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" && name != "-" {
			names = append(names, name)
		}
	}
	return names
}

func TestCalls_AsDocumented(t *testing.T) {
	t.Parallel()
	inputs := map[string][]string{}
	for _, call := range declared {
		inputs[call.endpoint().Pattern] = call.(interface{ inputs() []string }).inputs()
	}
	endpoints := Endpoints()
	slices.SortFunc(endpoints, func(a, b Endpoint) int {
		return cmp.Or(strings.Compare(a.Path(), b.Path()), strings.Compare(a.Method(), b.Method()))
	})
	lists := map[Role]string{}
	for _, e := range endpoints {
		if !strings.Contains(e.Pattern, " /v1/") {
			continue
		}
		line := "- `" + e.Pattern + "`"
		if names := inputs[e.Pattern]; len(names) > 0 {
			line += ": " + strings.Join(names, ", ")
		}
		lists[e.Role] += line + "\n"
	}
	if open := lists[Open]; open != "" {
		t.Errorf("calls that require no role:\n%s", open)
	}
	docstest.Check(t, "../../docs/commands.md", "calls",
		fmt.Sprintf("### Role `read`\n\n%s\n### Role `operate`\n\n%s", lists[Read], lists[Operate]))
}

func TestCall_ForEscapesTheValue(t *testing.T) {
	t.Parallel()
	call := DisableUser.For("a/b?{c}")
	if got, want := call.Method()+" "+call.Path(), "POST /v1/users/a%2Fb%3F%7Bc%7D/disable"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := DisableUser.Path(); got != "/v1/users/{user}/disable" {
		t.Errorf("the declaration became %q", got)
	}
	if method, path := Unknown.Method(), Unknown.Path(); method != "" || path != "/v1/" {
		t.Errorf("an endpoint for every method has the method %q and the path %q", method, path)
	}
}

func TestUnits_AsJSON(t *testing.T) {
	t.Parallel()
	for units, want := range map[Units]string{0: "0", 1: "0.001", 1500: "1.5", 10_000: "10", -250: "-0.25"} {
		text, err := json.Marshal(units)
		if err != nil || string(text) != want {
			t.Errorf("%d thousandths: got %s, %v; want %s", int64(units), text, err, want)
		}
		var back Units
		if err := json.Unmarshal(text, &back); err != nil || back != units {
			t.Errorf("%s: got %d thousandths, %v", text, int64(back), err)
		}
	}
}

// A value must not become a wildcard for the next call of For, or lead to another path.
func TestFor_FillsWildcardsInOrder(t *testing.T) {
	t.Parallel()
	if got, want := DeleteOwner.For("{a/b}").For("..").Path(), "/v1/organizations/%7Ba%2Fb%7D/owners/%2E%2E/delete"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
