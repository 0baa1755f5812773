package consequence_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest"
	"sluice/authapi/operator/consequence"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

const million = 1_000_000

// crowded is a state in which one key has created a million others.
type crowded struct {
	*authtest.Cluster
	parent state.APIKey
	reads  int
}

func (s *crowded) child(n int) state.APIKey {
	return state.APIKey{ID: fmt.Sprintf("key_%07d", n), OrganizationID: "org_1", CreatedBy: s.parent.ID, ExpiresAt: 2_000_000}
}

func number(id string) int {
	n, _ := strconv.Atoi(strings.TrimPrefix(id, "key_")) // 0 for the first page
	return n
}

func (s *crowded) Key(id string) (*state.APIKey, error) {
	s.reads++
	switch {
	case id == s.parent.ID:
		return new(s.parent), nil
	case strings.HasPrefix(id, "key_"):
		return new(s.child(number(id))), nil
	}
	return nil, nil
}

func (s *crowded) Keys(_, after string, limit int) (page []state.APIKey, err error) {
	for n := number(after) + 1; n <= million && len(page) < limit; n++ {
		page = append(page, s.child(n))
	}
	s.reads += len(page)
	return page, nil
}

type noSettings struct{ policy.InForce }

func (noSettings) Live() *policy.Settings { return new(policy.Settings) }

func TestWatch_ReadsLittleOfAMillionKeys(t *testing.T) {
	t.Parallel()
	s := &crowded{Cluster: authtest.NewCluster()}
	s.parent = state.APIKey{ID: "key_0000000", OrganizationID: "org_1", CreatedBy: "usr_1", Owner: "acme", ExpiresAt: 2_000_000, Made: million}
	s.PutOrganization(state.Organization{ID: "org_1"})
	s.PutUser(state.User{ID: "usr_1", Username: "ada", Email: "ada@example.com"})
	var warnings strings.Builder
	source := consequence.Source{State: s, Settings: noSettings{}, Clock: func() time.Time { return time.UnixMilli(1000) }}
	watch := source.Watch(nil, func(warning string) { fmt.Fprintln(&warnings, warning) })

	applied := watch(state.UpdateKey{KeyID: s.parent.ID})
	s.parent.ExpiresAt = 0
	applied()
	for range 100 { // as when a user is deleted, who belongs to many organizations
		watch(state.RemoveMember{OrganizationID: "org_1", UserID: "usr_1"})()
	}

	if s.reads > 20_000 {
		t.Errorf("got %d reads of keys, want at most 20,000", s.reads)
	}
	for _, want := range []string{
		"keep the expiry 1970-01-01T00:33:20Z: up to 1000000 (key_0000001, key_0000002, key_0000003 and 4997 more)",
		"keys that descend from the user's keys still work", "further keys of the user may still work",
	} {
		if !strings.Contains(warnings.String(), want) {
			t.Errorf("the warnings lack %q:\n%.2000s", want, warnings.String())
		}
	}
}
