package operator_test

import (
	"fmt"
	"net/url"
	"slices"
	"testing"

	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

func TestSearch_GoesOnAfterAnEmptyPage(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	all := make([]string, 10_500) // one call reads 10,000 records
	for i := range all {
		all[i] = fmt.Sprintf("Name-%05d", i)
		e.Cluster.PutOrganization(state.Organization{ID: fmt.Sprintf("org_1%05d", i), Name: all[i]})
	}
	var got []string
	query := url.Values{"search": {" nAME-1040"}, "limit": {"5"}}
	for i, want := range []int{0, 5, 5} {
		page, err := e.Server.Operator.ListOrganizations(query.Get)
		isLast := i == 2
		if err != nil || len(page.Data) != want || (page.NextCursor == nil) != isLast {
			t.Fatalf("page %d: %+v, %v; want %d organizations, and a cursor unless it is the last", i, page, err, want)
		}
		for _, org := range page.Data {
			got = append(got, org.Name)
		}
		if page.NextCursor != nil {
			query.Set("cursor", *page.NextCursor)
		}
	}
	if !slices.Equal(got, all[10400:10410]) {
		t.Errorf("found %q", got)
	}
}
