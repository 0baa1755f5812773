package admin

import (
	"maps"
	"net/url"
	"testing"

	"sluice/node/adminapi"
)

func TestRequestsCursor_SilentNodeKeepsItsPlace(t *testing.T) {
	t.Parallel()
	const now = 1e9
	before := requestsCursor{"answers": {"a", 1}, "silent": {"b", 1}, "unlisted": {"c", now - 1}, "long gone": {"c", 1}}
	text, err := before.next(map[string]string{"answers": "d", "silent": "", "new": ""}, now).encode()
	if err != nil {
		t.Fatal(err)
	}
	want := requestsCursor{"answers": {"d", now}, "silent": {"b", 1}, "unlisted": {"c", now - 1}, "new": {"", now}}
	if got, err := parseRequestsCursor(text); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}

func FuzzRequestsQuestion(f *testing.F) {
	f.Add("status=5xx&limit=3&after=oWFhogFhYgIB")
	f.Add("status=failed&key_id=key_1&limit=0")
	f.Fuzz(func(t *testing.T, text string) {
		query, _ := url.ParseQuery(text)
		q, err := parseRequestsQuestion(query)
		if err != nil {
			return
		}
		if q.Limit < 1 || q.Limit > adminapi.MaxRequests || q.Filter.StatusFrom > q.Filter.StatusTo {
			t.Errorf("%q is accepted as %+v", text, q)
		}
	})
}
