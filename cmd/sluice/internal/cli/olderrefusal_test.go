package cli_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"sluice/authapi/web"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
)

// This file tests the commands that recognize an older node by its refusal of an input.

func refuseInput(t *testing.T, w http.ResponseWriter, status int, code, detail string) {
	t.Helper()
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	if err := json.NewEncoder(w).Encode(web.NewAdminProblem(status, code, detail)); err != nil {
		t.Error(err)
	}
}

func TestSettingsEffects_TellsAnOlderNodeFromWrongInput(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name, detail, want string
		code               int
	}{
		{"a node of 0.12.0", `unknown field "all"`, "the node runs an earlier release", cli.ExitFailed},
		{"another refusal", "unexpected EOF", "sluice: invalid_json: unexpected EOF\n", cli.ExitUsage},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			address := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) {
				refuseInput(t, w, http.StatusBadRequest, "invalid_json", test.detail)
			})
			_, stderr, code := clitest.Run(t, nil, "settings", "effects", "--admin", address)
			if code != test.code || !strings.Contains(stderr, test.want) {
				t.Errorf("got code %d and %q, want %d and %q", code, stderr, test.code, test.want)
			}
		})
	}
}

// At a terminal, the command first asks for the user's keys in sellers. A node of 0.11.0 refuses that.
func TestUserDisable_AtAnOlderNode(t *testing.T) {
	t.Parallel()
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("expand") {
			refuseInput(t, w, http.StatusUnprocessableEntity, "invalid_input", "expand is unknown")
			return
		}
		w.Write([]byte(`{"id": "usr_1", "username": "ada"}`))
	})
	if stderr, code := runTyping(t.Context(), address, "user disable ada", strings.NewReader("")); code != cli.ExitDone {
		t.Errorf("got code %d and %q, want success", code, stderr)
	}
}
