package usage_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/billing/usage"
	"sluice/authapi/traffic/meter"
)

// startSeller returns a seller in a cluster with this time zone.
func startSeller(t *testing.T, zone string) *apitest.Metered {
	u := apitest.StartMetered(t, func(cfg *authapi.Config) { cfg.Usage.Zone, _ = meter.NewZone(zone) })
	if _, err := u.Server.Operator.SetSeller(t.Context(), apitest.Operator, u.Ada.Org, true, ""); err != nil {
		t.Fatal(err)
	}
	return u
}

func setZone(u *apitest.Metered, zone any) {
	u.T.Helper()
	u.Want(u.Send("PATCH", apitest.OrganizationsPath+u.Ada.Org+"/owners/acme", u.Ada.Token, object{"time_zone": zone}), 200, "")
}

// countIn counts a request of the owner acme, who had this zone at that time.
func countIn(u *apitest.Metered, zone string, at time.Time) {
	u.Meter.Record(&meter.Request{Who: meter.Who{Organization: u.Ada.Org, Owner: "acme", Subject: "key_a"}, TimeZone: zone, Units: 1}, at)
}

func foldHours(u *apitest.Metered) {
	u.T.Helper()
	read(u, "") // sends the counts
	if err := u.Server.Usage.Prune(u.T.Context()); err != nil || len(read(u, "by=hour&since=2025-03-01&until=2026-02-01").Data) > 0 {
		u.T.Fatalf("the hours are still kept: %v", err)
	}
}

// Each quarter of an hour has a request. Most of the days include a change of the owner's offset.
func TestUsage_DaysOfTheOwner(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		cluster, owner, midnight string
		quarters                 uint64 // of the day that begins then
	}{
		{"UTC", "America/Los_Angeles", "2025-11-02T00:00:00-07:00", 100},
		{"UTC", "Asia/Kolkata", "2025-10-26T00:00:00+05:30", 96},
		{"UTC", "Australia/Lord_Howe", "2025-10-05T00:00:00+10:30", 94},
		{"Asia/Kolkata", "UTC", "2025-10-26T00:00:00Z", 96},
		{"Asia/Kolkata", "Asia/Kolkata", "2025-10-26T00:00:00+05:30", 96},
		{"Asia/Kathmandu", "America/St_Johns", "2025-11-02T00:00:00-02:30", 100},
		{"Europe/Berlin", "Europe/London", "2025-03-30T00:00:00Z", 92},
	} {
		t.Run(c.owner+" in "+c.cluster, func(t *testing.T) {
			t.Parallel()
			u := startSeller(t, c.cluster)
			setZone(u, c.owner)
			midnight, _ := time.Parse(time.RFC3339, c.midnight)
			quarter := func(i uint64) time.Time { return midnight.Add(time.Duration(i) * 15 * time.Minute).UTC() }
			date := func(days int) string { return midnight.AddDate(0, 0, days).Format(time.DateOnly) }
			for i := range 96 + c.quarters + 96 {
				countIn(u, c.owner, quarter(i).Add(-24*time.Hour))
			}
			const all = "since=2025-03-01&until=2026-01-01&by=day&limit=2"
			ofCluster := read(u, all).Data
			for _, kept := range []string{"hours", "days"} {
				r, days := read(u, all+"&owner=acme"), map[string]uint64{}
				for _, row := range r.Data {
					days[row.Day] += row.Units
				}
				want := map[string]uint64{date(-1): 96, date(0): c.quarters, date(1): 96}
				if !maps.Equal(days, want) || r.TimeZone != c.owner || len(r.Gaps) > 0 {
					t.Errorf("with %s: %s, want %v", kept, apitest.Encode(r), want)
				}
				if got := units(read(u, "owner=acme&since="+date(0)+"&until="+date(1))); got != c.quarters {
					t.Errorf("with %s: one day has %d, want %d", kept, got, c.quarters)
				}
				for i := uint64(1); i < c.quarters; i++ {
					r := read(u, "owner=acme&by=owner&since="+date(0)+"&until="+quarter(i).Format(time.RFC3339))
					if units(r) != i && len(r.Gaps) == 0 {
						t.Errorf("with %s: %s, want %d units or a gap", kept, apitest.Encode(r), i)
					}
				}
				foldHours(u)
			}
			if got := read(u, all).Data; !slices.Equal(got, ofCluster) {
				t.Errorf("the cluster's days are %v, and were %v", got, ofCluster)
			}
			setZone(u, nil)
			r := read(u, "owner=acme&by=route&since="+quarter(0).Format(time.RFC3339)+"&until="+quarter(c.quarters).Format(time.RFC3339))
			if units(r) != c.quarters || len(r.Gaps) > 0 {
				t.Errorf("a day of the previous zone: %s, want %d units", apitest.Encode(r), c.quarters)
			}
		})
	}
}

func TestUsage_SaysWhereItIsNotExact(t *testing.T) {
	t.Parallel()
	u := startSeller(t, "UTC")
	countIn(u, "", time.Date(2026, 1, 1, 3, 0, 0, 0, time.UTC))
	foldHours(u)
	setZone(u, "America/Los_Angeles")
	gap := func(from, until string) []usage.Gap {
		return []usage.Gap{{From: "2026-" + from + ":00Z", Until: "2026-" + until + ":00Z", Reason: "rounded"}}
	}
	for query, want := range map[string][]usage.Gap{
		"owner=acme&by=route&since=2026-01-01": gap("01-01T08:00", "01-02T00:00"),
		"owner=acme&by=route&until=2026-01-01": gap("01-01T00:00", "01-01T08:00"),
		"owner=acme&by=day&since=2025-12-01":   gap("01-01T00:00", "01-02T00:00"),
		"owner=acme&by=route&since=2025-12-01": nil,
		"since=2026-01-01T08:00:00Z":           gap("01-01T00:00", "01-01T08:00"),
		"since=2026-03-02T18:30:00Z":           gap("03-02T18:00", "03-02T18:30"),
		"until=2026-03-31T18:30:00Z":           nil, // that hour is still to come
	} {
		if got := read(u, query).Gaps; !slices.Equal(got, want) {
			t.Errorf("%s: the gaps are %v, want %v", query, got, want)
		}
	}
	u.WantCSV("?owner=acme&by=day&since=2025-12-01", "2026-01-01,1,0,0,1,0,0")
}
