package operator

import (
	"fmt"
	"slices"
	"testing"
)

func TestSearch_GoesOnAfterAnEmptyPage(t *testing.T) {
	t.Parallel()
	all := make([]string, maxSearched+500)
	for i := range all {
		all[i] = fmt.Sprintf("Name-%05d", i)
	}
	read := func(after string, limit int) ([]string, error) {
		from, _ := slices.BinarySearch(all, after+"\x00")
		return all[from:min(from+limit, len(all))], nil
	}
	var got []string
	after := ""
	for _, want := range []int{0, 5, 5} {
		found, next, err := search(" nAME-1040", after, 5, read, func(s *string) string { return *s }, func(s *string) []string { return []string{*s} })
		if err != nil || len(found) != want {
			t.Fatalf("after %q: %q, %v; want %d", after, found, err, want)
		}
		got, after = append(got, found...), next
	}
	if after != "" || !slices.Equal(got, all[10400:10410]) {
		t.Errorf("found %q, next %q", got, after)
	}
}
