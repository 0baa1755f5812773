// Package clitest runs Sluice's commands inside a test's process, against listeners that the test provides.
package clitest

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/shell"
)

// Version is the version of the program that [Run] runs.
const Version = "0.0.0-test"

// Run runs a command line with these environment variables and without standard input. It returns what a shell would see.
func Run(t *testing.T, variables []string, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	var out, errs bytes.Buffer
	code = cli.Run(t.Context(), args, shell.Env{Variables: variables, Stdout: &out, Stderr: &errs, Build: shell.Build{Version: Version}})
	return out.String(), errs.String(), code
}

// Listener serves answer in place of a node until the test ends. It returns host:port.
func Listener(t *testing.T, answer http.HandlerFunc) (address string) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("X-Request-Id", "1")
		answer(w, r)
	}))
	t.Cleanup(server.Close)
	return strings.TrimPrefix(server.URL, "http://")
}

// Exchange is a command line with the admin call that it must make, and with what it must print.
type Exchange struct {
	Args           []string
	Call           string // method, path, query and body that the listener must get; "" for no call
	Answer         string // of the listener; it is sent as a problem if it begins with {"status":
	Code           int
	Stdout, Stderr string // a part of each
}

// CheckExchanges runs each command line against a listener that records its call.
func CheckExchanges(t *testing.T, list []Exchange) {
	t.Helper()
	for _, test := range list {
		got := ""
		address := Listener(t, func(w http.ResponseWriter, r *http.Request) {
			body, err := io.ReadAll(r.Body)
			if err != nil {
				t.Error(err)
			}
			got = r.Method + " " + r.RequestURI + " " + string(body)
			if strings.HasPrefix(test.Answer, `{"status":`) {
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusTeapot)
			}
			fmt.Fprint(w, test.Answer)
		})
		stdout, stderr, code := Run(t, nil, append(test.Args, "--admin", address)...)
		if got != test.Call || code != test.Code || !strings.Contains(stdout, test.Stdout) || !strings.Contains(stderr, test.Stderr) {
			t.Errorf("%v: called %q, want %q; code %d, want %d; standard output %q, want %q; standard error %q, want %q",
				test.Args, got, test.Call, code, test.Code, stdout, test.Stdout, stderr, test.Stderr)
		}
	}
}
