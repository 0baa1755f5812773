package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// mayUseUnsafe lists the files and folders that may import unsafe, or make a system call by its number.
var mayUseUnsafe = []string{
	"authapi/traffic/meter/entry.go",      // atomic counters in a mapped file
	"limiter/internal/",                   // records in mapped files, and the clock that counts suspension
	"raftfsm/logstore/letgo_linux.go",     // madvise on bbolt's mapped file
	"node/nodetest/clock.go",              // only tests use it: package time cannot move a wall time alone
	"cmd/sluice/sluicetest/disk_linux.go", // only tests use it: package unix has no functions for seccomp
}

var (
	raceConstraint = regexp.MustCompile(`^//go:build .*\brace\b`)
	testHelper     = regexp.MustCompile(`(test|/sim)/[^/]+$`) // a file of a package that only tests import
	numberedCall   = regexp.MustCompile(`^(syscall|unix)\.(Raw)?Syscall`)
	socketCall     = regexp.MustCompile(`^(syscall|unix)\.(Socket$|Accept|Connect$|Recv|Send|Readv?$|Writev?$|SYS_(SOCKET|ACCEPT|CONNECT|RECV|SEND|READ|WRITE))`)
	// Signatures can be checked by hand with these packages, or with these methods of math/big and crypto/elliptic.
	arithmeticPackage = regexp.MustCompile(`/(bigmod|edwards25519|nistec)\b`)
	arithmeticMethod  = regexp.MustCompile(`^(Exp|ModInverse|ScalarMult|ScalarBaseMult)$`)
)

// TestSource_HasNoTricks checks that all modules of the repository use Go and their libraries through public interfaces. Each
// of the forbidden things gains a few percent at most, and hides code from the race detector or from a library's own tests.
func TestSource_HasNoTricks(t *testing.T) {
	t.Parallel()
	root, checked := os.DirFS("../.."), 0
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && name != "." && (entry.Name()[0] == '.' || entry.Name() == "node_modules") {
			return fs.SkipDir
		}
		switch path.Ext(name) {
		case ".s", ".S", ".syso":
			t.Errorf("%s: assembly", name)
		case ".go":
			text, err := fs.ReadFile(root, name)
			if err != nil {
				return err
			}
			checked++
			for _, trick := range tricksIn(t, name, string(text)) {
				t.Error(trick)
			}
		}
		return nil
	})
	if err != nil || checked == 0 {
		t.Fatalf("checked %d files: %v", checked, err)
	}
}

func TestTricksIn_FindsEachKind(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ file, text, want string }{
		{"a_test.go", "package a\n//go:linkname f b.f\nfunc f()", "go:linkname"},
		{"a.go", "//go:build !race\n\npackage a", "race detector"},
		{"a.go", `package a; import "unsafe"`, "unsafe"},
		{"a.go", `package a; import "filippo.io/bigmod"`, "signature"},
		{"a.go", `package a; import "math/big"; var _ = new(big.Int).Exp`, "signature"},
		{"a.go", `package a; import r "runtime"; var _ = r.Gosched`, "runtime.Gosched"},
		{"a.go", `package a; import "syscall"; var _ = syscall.RawSyscall6`, "by its number"},
		{"limiter/internal/a.go", `package a; import "golang.org/x/sys/unix"; var _ = unix.SYS_RECVMSG`, "socket"},
	} {
		if got := tricksIn(t, tt.file, tt.text); len(got) != 1 || !strings.Contains(got[0], tt.want) {
			t.Errorf("%q: found %q, want one finding with %q", tt.text, got, tt.want)
		}
	}
}

// tricksIn describes the forbidden things in a Go file. Tests and generated files are checked only for go:linkname.
func tricksIn(t *testing.T, name, text string) (found []string) {
	t.Helper()
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	report := func(at ast.Node, what string) {
		found = append(found, fmt.Sprintf("%s: %s", positions.Position(at.Pos()), what))
	}
	exempt := strings.HasSuffix(name, "_test.go") || ast.IsGenerated(file)
	for _, group := range file.Comments {
		for _, comment := range group.List {
			switch {
			case strings.HasPrefix(comment.Text, "//go:linkname"):
				report(comment, "go:linkname")
			case !exempt && !testHelper.MatchString(name) && raceConstraint.MatchString(comment.Text):
				report(comment, "the race detector must see the code that ships")
			}
		}
	}
	if exempt {
		return found
	}
	listed := slices.ContainsFunc(mayUseUnsafe, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	packages := map[string]string{} // from the name in this file to the usual name
	for _, spec := range file.Imports {
		imported, _ := strconv.Unquote(spec.Path.Value)
		local := path.Base(imported)
		if spec.Name != nil {
			local = spec.Name.Name
		}
		packages[local] = path.Base(imported)
		switch {
		case imported == "unsafe" && !listed:
			report(spec, "unsafe is only for mapped files")
		case arithmeticPackage.MatchString(imported):
			report(spec, "leave signature arithmetic to a library")
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		selector, ok := n.(*ast.SelectorExpr)
		if !ok {
			return true
		}
		qualified := "" // stays empty for a method or a field
		if id, ok := selector.X.(*ast.Ident); ok && packages[id.Name] != "" {
			qualified = packages[id.Name] + "." + selector.Sel.Name
		}
		switch {
		case qualified == "runtime.Gosched":
			report(n, qualified)
		case socketCall.MatchString(qualified):
			report(n, qualified+": use a socket through package net")
		case numberedCall.MatchString(qualified) && !listed:
			report(n, qualified+": a system call by its number")
		case qualified == "" && arithmeticMethod.MatchString(selector.Sel.Name):
			report(n, selector.Sel.Name+": leave signature arithmetic to a library")
		}
		return true
	})
	return found
}
