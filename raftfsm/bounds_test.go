package raftfsm_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/record"
)

// TestEveryRecordHasABound makes whoever adds a kind of record say what bounds it and what frees it.
func TestEveryRecordHasABound(t *testing.T) {
	t.Parallel()
	const page = "../docs/reference/bounds.md"
	read := func(path string) string { return string(fsmtest.Get[[]byte](t)(os.ReadFile(path))) }
	listed := map[string]bool{}
	for _, row := range regexp.MustCompile("(?m)^(?:\\| [^|\n]+ ){3}\\| `([^`\n]+)` \\|$").FindAllStringSubmatch(read(page), -1) {
		for prefix := range strings.FieldsSeq(row[1]) {
			listed[prefix] = true
		}
	}
	var prefixes []string
	for kind := range 256 {
		key := []byte{byte(kind), 'c'}
		// No node can restore a snapshot with a kind that Check does not know.
		if err := record.Check(key, nil); record.KindOf(key) != record.Quota && (err == nil || err.Error() != "unknown kind") {
			prefixes = append(prefixes, string(key[:1]))
		}
	}
	for _, match := range regexp.MustCompile(`Prefix\s+= '(.)'`).FindAllStringSubmatch(read("../limiter/quota/quota.go"), -1) {
		prefixes = append(prefixes, string(record.Quota)+match[1])
	}
	for _, prefix := range append(prefixes, string(record.Meta)) {
		if !listed[prefix] {
			t.Errorf("%s has no row for the records with the prefix %q: say what bounds them and what frees them", page, prefix)
		}
		delete(listed, prefix)
	}
	for prefix := range listed {
		t.Errorf("%s lists the prefix %q, which no record has", page, prefix)
	}
}
