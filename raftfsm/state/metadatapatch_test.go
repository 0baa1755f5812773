package state_test

import (
	"strings"
	"testing"

	"sluice/raftfsm/state"
)

// What a patch leaves must pass the bound of an import, which measures JSON.
func TestMetadataPatch_FitsAsJSON(t *testing.T) {
	t.Parallel()
	const odd = "é\"\\\n\b\x01<\u2028"
	empty, err := state.NewMetadata(map[string]string{"odd": odd, "fill": ""}).MarshalJSON()
	if err != nil {
		t.Fatal(err)
	}
	for over := range 2 {
		patch := state.MetadataPatch{Set: state.NewMetadata(map[string]string{"fill": strings.Repeat("x", state.MaxMetadataJSON-len(empty)+over)})}
		if _, fits := patch.Apply(state.NewMetadata(map[string]string{"odd": odd})); fits != (over == 0) {
			t.Errorf("%d bytes over the bound: fits is %v", over, fits)
		}
	}
}

func TestAPIKey_ETagNeverChanges(t *testing.T) {
	t.Parallel()
	k := state.APIKey{ID: "a", Name: "b", Owner: "c", Metadata: "d", DisabledBy: "e", Networks: "f", Scopes: []string{"g"}, ExpiresAt: 1, RateLimit: 2, RateWindow: 3}
	if got, want := k.ETag(), `"a28c8ac33f2787b520170795"`; got != want {
		t.Errorf("ETag = %s, want %s", got, want)
	}
}
