package adminhttp

import (
	"net/http"
	"net/url"
	"testing"
)

func TestCheckQuery(t *testing.T) {
	t.Parallel()
	for query, good := range map[string]bool{
		"": true, "organization_id=org_a&cursor=": true,
		"organization_id=": false, "organization_id=%zz": false, "organization_id=a;b=1": false, "organisation_id=a": false, "cursor=a&cursor=b": false,
	} {
		if p := CheckQuery(&http.Request{URL: &url.URL{RawQuery: query}}, []string{"organization_id", "cursor"}); (p == nil) != good {
			t.Errorf("%q: got %v", query, p)
		}
	}
}
