package sluice

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

const exampleProgram = `package main

import ("context"; "fmt"; "io"; "log"; "net/http"; "net/http/httptest"; "os"; "strings"; sluice "sluice/deploy/clients/go")

func main() {
	nodes, key, ctx, orderNonce, secret := os.Args[1:], os.Getenv("SERVICE_KEY"), context.Background(), "pay_1", "whsec_c2VjcmV0"
	%s
	for _, request := range []string{"GET /events " + made.Key, "GET /events wrong", "GET /export -", "GET /export -", "GET /export -", "POST /webhook -"} {
		words := strings.Fields(request)
		w, r := httptest.NewRecorder(), httptest.NewRequest(words[0], words[1], nil)
		r.Header.Set("X-API-Key", words[2])
		if http.DefaultServeMux.ServeHTTP(w, r); w.Code == 200 {
			fmt.Println(w.Body)
		} else {
			fmt.Println(w.Code)
		}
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
	must(0, os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module shop\ngo 1.24\n"), 0o600))
	must(0, os.WriteFile(filepath.Join(dir, "main.go"), fmt.Appendf(nil, exampleProgram, blocks("go")), 0o600))
	cmd := exec.Command(must(filepath.Abs("../run-example")), dev.dir+"/../sluice", "sh", "-ec", blocks("sh")+`go run . "$0"`)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), "GOPROXY=off"), os.Stderr
	out, err := cmd.Output()
	equal(t, "output", list{string(out), err}, list{"pro\ncus_2\n401\nstarted\nstarted\n429\n400\n", nil})
}
