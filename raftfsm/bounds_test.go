package raftfsm_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/record"
)

// recordKinds returns all kinds of records. No node can restore a snapshot with a kind that Check does not know.
func recordKinds() []record.Kind {
	var kinds []record.Kind
	for i := range 256 {
		kind := record.Kind(i)
		err := record.Check(kind.Key("c"), nil)
		if kind == record.Meta || kind == record.Quota || err == nil || err.Error() != "unknown kind" {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}

// TestEveryRecordHasABound makes whoever adds a kind of record say what bounds it and what frees it.
func TestEveryRecordHasABound(t *testing.T) {
	t.Parallel()
	const page, manual = "record/README.md", "../docs/reference/bounds.md"
	read := func(path string) string { return string(fsmtest.Get[[]byte](t)(os.ReadFile(path))) }
	listed := map[string]bool{}
	for _, row := range regexp.MustCompile("(?m)^(\\| [^|\n]+ \\|) `([^`\n]+)` \\|$").FindAllStringSubmatch(read(page), -1) {
		if !strings.Contains(read(manual), "\n"+row[1]) {
			t.Errorf("%s has no row that begins with %q", manual, row[1])
		}
		for prefix := range strings.FieldsSeq(row[2]) {
			listed[prefix] = true
		}
	}
	var prefixes []string
	for _, kind := range recordKinds() {
		if kind != record.Quota {
			prefixes = append(prefixes, string(kind))
		}
	}
	for _, match := range regexp.MustCompile(`Prefix\s+= '(.)'`).FindAllStringSubmatch(read("../limiter/quota/quota.go"), -1) {
		prefixes = append(prefixes, string(record.Quota)+match[1])
	}
	for _, prefix := range prefixes {
		if !listed[prefix] {
			t.Errorf("%s has no row for the records with the prefix %q: say what bounds them and what frees them", page, prefix)
		}
		delete(listed, prefix)
	}
	for prefix := range listed {
		t.Errorf("%s lists the prefix %q, which no record has", page, prefix)
	}
}
