package apitest

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/billing/usage"
	"sluice/authapi/traffic/meter"
	"sluice/raftfsm/state"
)

// Metered is a server with one user, and the server's meter.
type Metered struct {
	*API
	Ada   Person
	Meter *meter.Meter
}

// StartMetered is [StartAccounts] with a registered user.
func StartMetered(t *testing.T, change func(*authapi.Config)) *Metered {
	u := new(Metered)
	u.API = StartAccounts(t, func(cfg *authapi.Config) {
		if u.Meter = cfg.Usage.Meter; change != nil {
			change(cfg)
		}
	})
	u.Ada = u.Register()
	return u
}

// Used counts an admitted request of the past. The hour has the form 2006-01-02T15.
func (u *Metered) Used(owner, key, hour string) {
	at, err := time.Parse("2006-01-02T15", hour)
	if err != nil {
		u.T.Fatal(err)
	}
	u.Meter.Count(meter.Who{Organization: u.Ada.Org, Owner: owner, Subject: key}, state.UsageAdmitted, at, meter.Use{})
}

// Get asks for the usage of the user's organization.
func (u *Metered) Get(query string, headers ...string) Answer {
	u.T.Helper()
	return u.Send("GET", OrganizationsPath+u.Ada.Org+"/usage"+query, u.Ada.Token, nil, headers...)
}

// Report is [Metered.Get] that requires success and decodes the report.
func (u *Metered) Report(query string) (r usage.Report) {
	u.T.Helper()
	a := u.Get(query)
	if err := json.Unmarshal([]byte(a.Body), &r); err != nil || a.Status != 200 {
		u.T.Fatalf("%s: %d %s", query, a.Status, a.Body)
	}
	return r
}

// WantCSV checks the lines of the report as CSV, without its header.
func (u *Metered) WantCSV(query string, want ...string) {
	u.T.Helper()
	a := u.Get(query, "Accept", "text/csv")
	if got := strings.Split(strings.TrimSpace(a.Body), "\n")[1:]; a.Status != 200 || !slices.Equal(got, want) {
		u.T.Errorf("%s: %d\n%s\nwant %q", query, a.Status, a.Body, want)
	}
}
