package docstest

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/web/openapi"
)

func TestPublicAPI_AsDocumented(t *testing.T) {
	t.Parallel()
	CheckAPI(t, "../../docs/reference/api", ParseJSON(t, openapi.Document()))
}

func TestRow_KeepsTextInItsCell(t *testing.T) {
	t.Parallel()
	got := Row("a|b\n<c> `<d>*` *", "See docs/identify/keys.md.")
	if want := "| a\\|b &lt;c> `<d>*` \\* | See [identify/keys.md](/docs/identify/keys.md). |\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAPIPages_DescribeAnObjectOnce(t *testing.T) {
	t.Parallel()
	pages := apiPages(t, ParseJSON(t, openapi.Document()))
	all := strings.Join(slices.Collect(maps.Values(pages)), "")
	for _, row := range []string{"| `last_used_ip` ", "| `withdrawn` "} { // of a key and a balance, which many calls return
		if n := strings.Count(all, row); n != 1 || !strings.Contains(pages[objectsPage], row) {
			t.Errorf("the pages have %d rows %s, want one among the objects", n, row)
		}
	}
}

func TestCommonRows_KeepAnotherMeaningOfAName(t *testing.T) {
	t.Parallel()
	key, user, limit := Row("id", "a key"), Row("id", "a user"), Row("limit", "a number")
	own, names := CommonRows([]string{user, user, key, key, key, limit}, 2).Split([]string{key, user, limit})
	if own != user+limit || names != "id" {
		t.Errorf("got the rows %q and the names %q", own, names)
	}
}
