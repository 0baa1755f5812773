package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"sluice/raftfsm/state"
)

// mayBeNumbers lists the constants that are rightly defined as a number.
var mayBeNumbers = []string{
	// The limiter may not import package state. TestLevels_OfTheLimiterAgree in that package checks these values.
	"limiter/quota.TermsLevel",
	"limiter/quota.AdvancesLevel", "limiter/quota.LossesLevel", "limiter/quota.RenewalsLevel", "limiter/quota.PeriodEndLevel",
	"limiter/quota.WholeCostLevel", "limiter/quota.ErasLevel", "limiter/quota.TakenFromLevel", "limiter/quota.DatesLevel",
	"limiter/quota.NoticesLevel", "limiter/quota.StrictLevel", "limiter/quota.LateSettlementLevel", "limiter/quota.RefundLevel",
	"raftfsm/state.TypeRaiseLevel", "raftfsm/state.TypeForceLevel", // the numbers of commands
}

// TestSource_NamesItsLevels checks that a search for a constant such as state.Level3 finds the code that depends on that level.
func TestSource_NamesItsLevels(t *testing.T) {
	t.Parallel()
	for dir, files := range modulePackages(t) {
		for _, file := range files {
			for _, bare := range bareLevels(file.syntax) {
				if !slices.Contains(mayBeNumbers, dir+"."+bare) {
					t.Errorf("%s: %s is compared with a number or set to one: use a constant of raftfsm/state/level.go", file.name, bare)
				}
			}
		}
	}
}

// stateMachine lists the folders that apply old logs, or read old snapshots and backups.
var stateMachine = []string{"raftfsm", "limiter/quota"}

// TestSource_NamesNoOldLevel keeps the fallbacks for older releases from coming back. A node serves only from state.Floor on.
func TestSource_NamesNoOldLevel(t *testing.T) {
	t.Parallel()
	packages := modulePackages(t)
	old := oldLevelNames(packages)
	if !old["state.Level15"] || !old["state.OwnerLevel"] || !old["quota.DatesLevel"] || old["state.Level16"] || old["state.Floor"] {
		t.Fatalf("the names of old levels are %v", old)
	}
	for dir, files := range packages {
		if slices.ContainsFunc(stateMachine, func(root string) bool { return strings.HasPrefix(dir+"/", root+"/") }) {
			continue
		}
		for _, file := range files {
			for node := range ast.Preorder(file.syntax) {
				if name, ok := node.(*ast.SelectorExpr); ok && old[types.ExprString(name)] {
					t.Errorf("%s names %s: every node that serves has that level", file.name, types.ExprString(name))
				} else if ok && name.Sel.Name == "ErrNoSuchCall" {
					t.Errorf("%s expects a peer that lacks a call: the previous release has all calls but the new ones", file.name)
				}
			}
		}
	}
}

// oldLevelNames returns the constants for the levels up to the floor, each with its package.
func oldLevelNames(packages map[string][]goFile) map[string]bool {
	old := map[string]bool{}
	for _, dir := range []string{"raftfsm/state", "limiter/quota"} {
		for _, file := range packages[dir] {
			for node := range ast.Preorder(file.syntax) {
				spec, ok := node.(*ast.ValueSpec)
				if !ok || len(spec.Values) != 1 || !levelName.MatchString(spec.Names[0].Name) {
					continue
				}
				level, err := strconv.ParseUint(strings.TrimPrefix(types.ExprString(spec.Values[0]), "Level"), 10, 64)
				old[path.Base(dir)+"."+spec.Names[0].Name] = err == nil && level <= state.Floor
			}
		}
	}
	return old
}

var levelName = regexp.MustCompile(`Level\d*$`)

func TestBareLevels_FindsEachKind(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ code, want string }{
		{"_ = b.Level() >= 3", "Level"},
		{"_ = 4 < level", "level"},
		{"const size, patchLevel = 1, 5", "patchLevel"},
		{"c.Level = 2", "Level"},
		{"_ = RaiseLevel{Level: 7}", "Level"},
		{"_ = b.Level() >= state.Level3", ""},
		{"_ = level == 0", ""},
		{"_ = level + 1", ""},
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "a.go", "package a; func f() {"+tt.code+"}", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(bareLevels(file), "; "); got != tt.want {
			t.Errorf("%s: found %q, want %q", tt.code, got, tt.want)
		}
	}
}

// bareLevels returns the names that end with "level" and are compared with a number, or set to one. 0 is not a level.
func bareLevels(file *ast.File) (found []string) {
	check := func(named, value ast.Expr) {
		number, ok := value.(*ast.BasicLit)
		if !ok || number.Kind != token.INT || number.Value == "0" {
			return
		}
		if name := lastName(named); strings.HasSuffix(strings.ToLower(name), "level") {
			found = append(found, name)
		}
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BinaryExpr:
			if n.Op.Precedence() == token.EQL.Precedence() { // all comparisons, and nothing else
				check(n.X, n.Y)
				check(n.Y, n.X)
			}
		case *ast.ValueSpec:
			for i, value := range n.Values {
				check(n.Names[i], value)
			}
		case *ast.AssignStmt:
			for i, value := range n.Rhs {
				check(n.Lhs[i], value)
			}
		case *ast.KeyValueExpr:
			check(n.Key, n.Value)
		}
		return true
	})
	return found
}

// lastName returns the name of the variable, field or called function that e stands for, or "".
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.CallExpr:
		return lastName(e.Fun)
	case *ast.StarExpr:
		return lastName(e.X)
	}
	return ""
}
