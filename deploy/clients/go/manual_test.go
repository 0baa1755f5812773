package sluice

import (
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

const exampleProgram = `package main

import ("cmp"; "context"; "errors"; "fmt"; "io"; "log"; "net/http"; "net/http/httptest"; "os"; "strings"; sluice "sluice/deploy/clients/go")

func main() {
	nodes, key, ctx, secret := os.Args[1:], os.Getenv("SERVICE_KEY"), context.Background(), "whsec_c2VjcmV0"
	%s
	show := func(credential string, requests ...string) {
		for _, request := range requests {
			method, path, _ := strings.Cut(request, " ")
			w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, nil)
			r.Header.Set("X-API-Key", credential)
			if http.DefaultServeMux.ServeHTTP(w, r); w.Code == 200 {
				fmt.Println(w.Body)
			} else {
				fmt.Println(w.Code)
			}
		}
	}
	made, err := subscribe(ctx, "cus_2", "pay_1")
	if errors.Is(err, sluice.ErrUnavailable) {
		show(key, "GET /events", "GET /export", "GET /preview", "GET /picture")
		return
	}
	subscriber, _ := client.GetOwner(ctx, "cus_2")
	fmt.Println(subscriber.Plan)
	show(made, "GET /events")
	show("wrong", "GET /events", "GET /export", "GET /export", "GET /export", "POST /webhook")

	limited, _ := client.CreateKey(ctx, sluice.KeyCreation{Name: "limited", Owner: "cus_3", Scopes: []string{"events:read"}, RateLimit: &sluice.RateLimit{Limit: 1, WindowSeconds: 3600}})
	balance, _ := client.CreateBalance(ctx, sluice.BalanceRequest{Policy: "credits", Owner: "cus_3"})
	client.CreateGrant(ctx, balance.ID, sluice.GrantRequest{Amount: 1000, Reference: "pay_2"})
	for _, credential := range []string{"", "wrong", made, limited.Key, limited.Key} {
		show(credential, "GET /picture")
	}
}
`

// blocks returns the code of docs/protect/from-code.md in one language.
func blocks(language string) (code string) {
	for _, fence := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllSubmatch(must(os.ReadFile("../../../docs/protect/from-code.md")), -1) {
		code += string(fence[1])
	}
	return code
}

// TestManual_ExampleRuns installs the client in another module as docs/protect/from-code.md says, and runs the page's examples there.
func TestManual_ExampleRuns(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "shop")
	must(0, os.Mkdir(dir, 0o700))
	must(0, os.Symlink(must(filepath.Abs("../../..")), filepath.Join(dir, "../sluice")))
	must(0, os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module shop\ngo 1.27.0\n"), 0o600))
	must(0, os.WriteFile(filepath.Join(dir, "main.go"), fmt.Appendf(nil, exampleProgram, blocks("go")), 0o600))
	closed := httptest.NewServer(nil)
	closed.Close()
	cmd := exec.Command(must(filepath.Abs("../run-example")), dev.dir+"/../sluice", "sh", "-ec", blocks("sh")+`go run . "$0" && go run . "$CLOSED"`)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), "GOPROXY=off", "CLOSED="+closed.URL), os.Stderr
	out, err := cmd.Output()
	const usual, holds, outage = "pro\ncus_2\n401\nstarted\nstarted\n429\n400\n", "401\n401\n402\npicture\n429\n", "503\n503\n503\n503\n"
	equal(t, "output", list{string(out), err}, list{usual + holds + outage, nil})
}
