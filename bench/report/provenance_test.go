package report

import (
	"slices"
	"testing"
)

func TestWithoutSecrets(t *testing.T) {
	t.Parallel()
	got := WithoutSecrets([]string{"sluice", "--key", "sk_live_a", "--token=eyJ", "--keys", "5", "--key"})
	if want := []string{"sluice", "--key", "***", "--token=***", "--keys", "5", "--key"}; !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
