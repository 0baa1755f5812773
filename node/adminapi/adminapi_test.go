package adminapi

import (
	"encoding/json"
	"testing"
)

func TestCall_ForEscapesTheValue(t *testing.T) {
	t.Parallel()
	call := DisableUser.For("a/b?{c}")
	if got, want := call.Endpoint.Method()+" "+call.Endpoint.Path(), "POST /v1/users/a%2Fb%3F%7Bc%7D/disable"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := DisableUser.Endpoint.Path(); got != "/v1/users/{user}/disable" {
		t.Errorf("the declaration became %q", got)
	}
	if method, path := Unknown.Endpoint.Method(), Unknown.Endpoint.Path(); method != "" || path != "/v1/" {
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
	if got, want := DeleteOwner.For("{a/b}").For("..").Endpoint.Path(), "/v1/organizations/%7Ba%2Fb%7D/owners/%2E%2E/delete"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
