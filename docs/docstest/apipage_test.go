package docstest

import "testing"

func TestPublicAPI_AsDocumented(t *testing.T) {
	t.Parallel()
	Check(t, "../../docs/reference/api/README.md", "calls", APIPage(t, ReadJSON(t, "../../authapi/openapi/*.json")))
}

func TestRow_KeepsTextInItsCell(t *testing.T) {
	t.Parallel()
	got := Row("a|b\n<c> `<d>*` *", "See docs/identify/keys.md.")
	if want := "| a\\|b &lt;c> `<d>*` \\* | See [identify/keys.md](/docs/identify/keys.md). |\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
