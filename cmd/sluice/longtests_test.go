package main

import (
	"io/fs"
	"regexp"
	"strings"
	"testing"
)

var (
	buildConstraint = regexp.MustCompile(`(?m)^//go:build (.*)$`)
	// These constraints say where a test can run. Any other would hide it from `go test ./...`.
	platformConstraint = regexp.MustCompile(`^(!?(linux|darwin|unix)|!race|[ ()&|])+$`)
	testBeginning      = regexp.MustCompile(`(?m)^func (Test\w*)\(t \*testing\.T\) \{.*\n(\tlongtest\.Skip\(t\)\n)?`)
)

// .ci/run finds long tests by their names, and a plain run skips them by their first call. So the two must agree.
func TestTests_AreNotHidden(t *testing.T) {
	t.Parallel()
	for _, files := range modulePackages(t) {
		for _, file := range files {
			if !file.test {
				continue
			}
			text, err := fs.ReadFile(repository, file.name)
			if err != nil {
				t.Fatal(err)
			}
			constraint := buildConstraint.FindSubmatch(text)
			if constraint != nil && !platformConstraint.Match(constraint[1]) {
				t.Errorf("%s: the build tag %q hides its tests: remove it, and make slow tests long ones", file.name, constraint[1])
			}
			for _, test := range testBeginning.FindAllStringSubmatch(string(text), -1) {
				name, skips := test[1], test[2] != ""
				if strings.HasSuffix(name, "_Long") != skips {
					t.Errorf("%s: %s must both end with _Long and begin with longtest.Skip(t), or do neither", file.name, name)
				}
			}
		}
	}
}
