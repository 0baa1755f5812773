package issuer

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestValues_OfAnObject(t *testing.T) {
	t.Parallel()
	kinds := []struct {
		value            string
		counts, complete bool
	}{
		{`true`, true, true}, {`{}`, true, true}, {`{"1": "acme.example"}`, true, true}, {`["read"]`, true, true}, {`[ 0 ]`, true, true},
		{`false`, false, true}, {`null`, false, true}, {`[]`, false, true}, {"[ \n]", false, true},
		{`0`, false, false}, {`1`, false, false}, {`""`, false, false}, {`"false"`, false, false}, {`"acme"`, false, false},
	}
	random := rand.New(rand.NewPCG(1, 0))
	for range 200 {
		var members, want []string
		wantComplete := true
		for i := range 1 + random.IntN(3) {
			name, kind := fmt.Sprint("name", i), kinds[random.IntN(len(kinds))]
			members, wantComplete = append(members, fmt.Sprintf("%q: %s ", name, kind.value)), wantComplete && kind.complete
			if kind.counts {
				want = append(want, name)
			}
		}
		claim := "{" + strings.Join(members, ",") + "}"
		got, complete := value(claim).values()
		if !cmp.Equal(got, want) || complete != wantComplete {
			t.Fatalf("%s has the values %q, complete: %v; want %q, %v", claim, got, complete, want, wantComplete)
		}
	}
}
