package config

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/node/internal/finding"
)

func TestAbridged_CountsTheRestOfEachCheck(t *testing.T) {
	t.Parallel()
	var found []Finding
	var want []string
	for _, n := range []int{1, 25, 20, 21} {
		title := fmt.Sprint("check of ", n)
		for i := range n {
			found = append(found, Finding{Cause: fmt.Sprint(n, i), Check: title})
			if i < 20 {
				want = append(want, fmt.Sprint(n, i))
			}
		}
		if n > 20 {
			want = append(want, fmt.Sprintf("%s in %d more cases", title, n-20))
		}
	}
	if diff := cmp.Diff(want, finding.Texts(Abridged(found))); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
