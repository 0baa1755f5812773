package sluice

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const exampleProgram = `package main

import ("fmt"; "log"; "net/http"; "net/http/httptest"; "os"; sluice "example.com/sluice")

func main() {
	nodes, key := os.Args[1:], os.Getenv("SERVICE_KEY")
	%s
	for _, credential := range []string{os.Getenv("KEY"), "wrong"} {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/events", nil)
		r.Header.Set("X-API-Key", credential)
		http.DefaultServeMux.ServeHTTP(w, r)
		fmt.Println(w.Code, w.Body)
	}
}
`

// TestManual_ExampleRuns builds the example of docs/clients.md in another module, which knows this one by another path.
func TestManual_ExampleRuns(t *testing.T) {
	var example []byte
	for _, fence := range regexp.MustCompile("(?s)```go\n(.*?)```").FindAllSubmatch(must(os.ReadFile("../../../docs/clients.md")), -1) {
		example = append(example, fence[1]...)
	}
	dir := t.TempDir()
	const module = "module shop\ngo 1.24\nrequire example.com/sluice v0.0.0\nreplace example.com/sluice => %q\n"
	must(0, os.WriteFile(filepath.Join(dir, "go.mod"), fmt.Appendf(nil, module, must(os.Getwd())), 0o600))
	must(0, os.WriteFile(filepath.Join(dir, "main.go"), fmt.Appendf(nil, exampleProgram, example), 0o600))
	cmd := exec.Command("go", "-C", dir, "run", ".", dev.nodes[0])
	cmd.Env = append(os.Environ(), "GOPROXY=off", "SERVICE_KEY="+dev.key, "KEY="+newKey(t, KeyCreation{Owner: "cus_1"}).Key)
	cmd.Stderr = os.Stderr
	if out, err := cmd.Output(); err != nil || !strings.HasPrefix(string(out), "200 cus_1\n401 ") {
		t.Errorf("got %v, want the owner and then a 401:\n%s", err, out)
	}
}
