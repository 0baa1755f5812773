package usage_test

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/billing/usage"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/meter"
	"sluice/raftfsm/state"
)

// read asks as an operator does, so that the call itself is not counted. It joins all pages.
func read(u *apitest.Metered, text string) *usage.Report {
	u.T.Helper()
	query, _ := url.ParseQuery(text)
	var rows []usage.Row
	for {
		r, _, err := u.Server.Usage.Report(u.T.Context(), usage.Request{Organization: u.Ada.Org, Query: query.Get, Has: query.Has})
		if err != nil {
			u.T.Fatalf("%s: %v", text, err)
		}
		if rows = append(rows, r.Data...); r.NextCursor == nil {
			r.Data = rows
			return r
		}
		query.Set("cursor", *r.NextCursor)
	}
}

func units(r *usage.Report) (sum uint64) {
	for _, row := range r.Data {
		sum += row.Units
	}
	return sum
}

func TestUsage_UnitsByRouteAndTag(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, func(cfg *authapi.Config) {
		upstream := apitest.RawUpstream(t, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
		cfg.Routes = []route.Route{
			{Name: "map", PathPrefix: "/map", Upstream: upstream, Rules: []route.RouteRule{{Methods: []string{"GET"}, Cost: 5}}},
			{Name: "page", PathPrefix: "/page", Upstream: upstream, Rules: []route.RouteRule{{Methods: []string{"GET"}}}},
		}
		cfg.Limit.Policies = []policy.Policy{{Name: "maps", Rule: apitest.Rule(15), By: []policy.Dimension{"owner"}, Routes: []string{"map"}}}
	})
	key := apitest.SecretOf(u.KeyWith(u.Ada.Token, u.Ada.Org, object{"owner": "acme"}))
	backend := apitest.SecretOf(u.CreateKey(u.Ada.Token, u.Ada.Org, "*"))
	u.Want(u.Send("POST", "/api/v1/keys/verify", backend, object{"credential": key, "route": "map", "method": "GET", "tag": "large"}), 200, "")
	for _, path := range []string{"/map", "/map", "/map", "/page", "/api/v1/auth/me"} {
		u.Send("GET", path, key, nil)
	}
	u.WantCSV("?owner=acme&by=route,tag", ",,1,0,0,0,0,0", "map,,2,1,0,10,0,0", "map,large,1,0,0,5,0,0", "page,,1,0,0,1,0,0")
	u.WantCSV("?owner=acme&by=environment,route&policy=maps", "live,,1,0,0,0,0,0", "live,map,3,1,0,15,0,0", "live,page,1,0,0,0,0,0")
	u.WantCSV("?by=owner&route=map&tag=large", "acme,1,0,0,5,0,0")
	if got := u.Get("?by=key_id&format=csv&tag=none").Body; got != "key_id,admitted,refused,failed,units,unstated,unstated_units\n" {
		t.Errorf("by key_id: %s", got)
	}
}

func TestUsage_Unstated(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, nil)
	request := func(owner string, charges ...meter.Charge) *meter.Request {
		return &meter.Request{Who: meter.Who{Organization: u.Ada.Org, Owner: owner, Subject: "key_a"}, Units: 1, Charges: charges}
	}
	noon := time.Date(2026, 1, 5, 12, 0, 0, 0, time.UTC)
	fee := meter.Charge{Policy: "fees", Units: 2}
	u.Meter.Record(request("acme", fee, meter.Charge{Policy: "tokens", Units: 30}), noon)
	u.Meter.Record(request("acme", fee, meter.Charge{Policy: "tokens", Units: 400, Unstated: true}), noon)
	u.Meter.Record(request("waived", meter.Charge{Policy: "fees", Unstated: true}, meter.Charge{Policy: "tokens", Unstated: true}), noon)

	// This answer breaks off on the next day. Its whole cost is on the first day's invoice, and so is its refund.
	next := noon.Add(24 * time.Hour)
	late := request("late", meter.Charge{Policy: "tokens", Units: 700, Unstated: true, At: next.UnixMilli()})
	draft := u.Meter.NewDraft(noon)
	draft.Write(late)
	draft.Commit(late, next)

	for range 2 { // with hours, and with the sums of days
		const query = "?since=2026-01-05&until=2026-01-07&by="
		u.WantCSV(query+"owner", "acme,2,0,0,2,1,1", "late,1,0,0,1,1,1", "waived,1,0,0,1,1,1")
		u.WantCSV(query+"owner&policy=tokens", "acme,2,0,0,430,1,400", "late,1,0,0,700,1,700", "waived,1,0,0,0,1,0")
		u.WantCSV(query+"owner&policy=fees", "acme,2,0,0,4,0,0", "late,1,0,0,0,0,0", "waived,1,0,0,0,1,0")
		u.WantCSV(query+"day&policy=tokens&owner=late", "2026-01-05,1,0,0,700,1,700")
		rows := u.Report(query + "owner&policy=tokens&owner=acme").Data
		if len(rows) != 1 || rows[0].Unstated != 1 || rows[0].UnstatedUnits != 400 {
			t.Errorf("the JSON has the rows %+v, want one with 1 unstated request and 400 unstated units", rows)
		}
		if err := u.Server.Usage.Prune(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// Each quarter of an hour has a request. Most of the ranges include a change of the zone's offset.
func TestUsage_DaysOfTheZone(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		midnight string
		quarters uint64 // of the day that begins then
	}{
		"UTC":                 {"2025-10-26T00:00:00Z", 96},
		"Europe/Berlin":       {"2025-10-26T00:00:00+02:00", 100},
		"Europe/London":       {"2025-03-30T00:00:00Z", 92},
		"Asia/Kathmandu":      {"2025-10-26T00:00:00+05:45", 96},
		"America/St_Johns":    {"2025-11-02T00:00:00-02:30", 100},
		"Australia/Lord_Howe": {"2025-10-05T00:00:00+10:30", 94},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u := apitest.StartMetered(t, func(cfg *authapi.Config) { cfg.Usage.Zone, _ = meter.NewZone(name) })
			midnight, _ := time.Parse(time.RFC3339, c.midnight)
			date := func(days int) string { return midnight.AddDate(0, 0, days).Format(time.DateOnly) }
			all := 96 + c.quarters + 96
			for i := range all {
				at := midnight.Add(time.Duration(i)*15*time.Minute - 24*time.Hour)
				u.Meter.Count(meter.Who{Organization: u.Ada.Org, Subject: fmt.Sprint("key_", i%3)}, state.UsageAdmitted, at, meter.Use{})
			}
			if first := read(u, "by=hour&since="+date(0)).Data[0]; first.Hour != midnight.UTC().Format(time.RFC3339) || first.Units != 4 {
				t.Errorf("the first hour is %+v", first)
			}
			for _, kept := range []string{"hours", "days"} {
				days := map[string]uint64{}
				for _, row := range read(u, "limit=2&since=2025-03-01").Data {
					days[row.Day] += row.Units
				}
				if want := map[string]uint64{date(-1): 96, date(0): c.quarters, date(1): 96}; !maps.Equal(days, want) {
					t.Errorf("with %s: %v, want %v", kept, days, want)
				}
				if got := units(read(u, "since="+date(0)+"&until="+date(1))); got != c.quarters {
					t.Errorf("with %s: one day has %d, want %d", kept, got, c.quarters)
				}
				for minutes := -1500; minutes < 3000; minutes += 125 {
					at := midnight.Add(time.Duration(minutes) * time.Minute).UTC().Format(time.RFC3339)
					if before, after := read(u, "since=2025-03-01&until="+at), read(u, "since="+at); units(before)+units(after) != all || before.Until != after.Since {
						t.Errorf("with %s, at %s: %d + %d, want %d", kept, at, units(before), units(after), all)
					}
				}
				if err := u.Server.Usage.Prune(t.Context()); err != nil || len(read(u, "by=hour&since="+date(0)).Data) > 0 {
					t.Fatalf("the hours are still kept: %v", err)
				}
			}
		})
	}
}

func TestUsage_BoundedRowsKeepTheSums(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, func(cfg *authapi.Config) { cfg.Usage.MaxRows = 120 })
	send := func(org, owner, key, tag string) {
		who := meter.Who{Organization: org, Owner: owner, Subject: key}
		u.Meter.Record(&meter.Request{Who: who, Tag: tag, Units: 2, Charges: []meter.Charge{{Policy: "removed", Units: 7}}}, apitest.Epoch)
	}
	check := func(query string, requests uint64, gaps int) {
		t.Helper()
		if err := u.Server.Usage.Flush(t.Context()); err != nil { // a report waits only briefly for so many counts
			t.Fatal(err)
		}
		r := read(u, query)
		if len(r.Data) > 60 || units(r) != 2*requests || units(read(u, query+"&policy=removed")) != 7*requests || len(r.Gaps) != gaps ||
			strings.Count(apitest.Encode(r.Data[0])+apitest.Encode(r.Data[1]), `"(other)"`) == 0 {
			t.Errorf("%s: %s", query, apitest.Encode(r))
		}
	}
	for i := range 1000 {
		send(u.Ada.Org, "acme", "key_a", fmt.Sprint(i))
	}
	check("by=tag&owner=acme", 1000, 0)
	for i := range 1000 {
		send(u.Ada.Org, "acme", fmt.Sprint("key_", i), "")
	}
	check("by=key&owner=acme", 2000, 1)
	for i := range 1000 {
		send(u.Ada.Org, fmt.Sprint(i, strings.Repeat("𝄞", 196)), "key_a", "")
	}
	check("by=owner", 3000, 1)
	if extent, err := u.Cluster.UsageExtent(); err != nil || extent.Bytes > 180*48 {
		t.Errorf("%d bytes are stored: %v", extent.Bytes, err)
	}
	u.Ada = u.Register()
	send(u.Ada.Org, "acme", "key_z", "small")
	if u.WantCSV("?by=owner,key,tag", "acme,key_z,small,1,0,0,2,0,0"); len(read(u, "").Gaps) > 0 {
		t.Error("another organization has a gap")
	}
}

func TestUsage_ShowsGaps(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, func(cfg *authapi.Config) {
		cfg.Usage.AskOthers = func(context.Context, usage.Question) []*usage.Answer { return []*usage.Answer{nil} }
	})
	day := func(n int) int64 { return time.Date(2026, 3, n, 0, 0, 0, 0, time.UTC).UnixMilli() }
	for _, node := range []string{"nod_a", "nod_b"} {
		note := state.NoteUsage{Progress: state.UsageProgress{Node: node, Until: day(3)}, Gaps: []state.UsageGap{{From: day(1) - 1500, Until: day(1) + 1, Reason: state.GapPowerLoss}}}
		if _, err := u.Cluster.Propose(t.Context(), [16]byte{}, note); err != nil {
			t.Fatal(err)
		}
	}
	for query, want := range map[string]string{
		"until=2026-03-01":                  `[{"from":"2026-02-28T23:59:58Z","until":"2026-03-01T00:00:00Z","reason":"power_loss"}]`,
		"since=2026-03-02&until=2026-03-03": `[]`,
		"since=2026-03-02&until=2026-03-04": `[{"from":"2026-03-03T00:00:00Z","until":"2026-03-04T00:00:00Z","reason":"node_unreachable"}]`,
	} {
		if body, header := u.Get("?"+query).Body, u.Get("?format=csv&"+query).Header.Get("X-Usage-Gaps"); header != want || !strings.Contains(body, `"gaps":`+want) {
			t.Errorf("%s: %s and the header %s, want %s", query, body, header, want)
		}
	}
}

func TestUsage_OfTheCallersOwner(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, nil)
	var keys []object
	for _, k := range [][2]string{{"acme", "live"}, {"acme", "test"}, {"acme2", "live"}, {"", "live"}, {"", "live"}} {
		fields := object{"environment": k[1], "scopes": []string{"events:read"}}
		if k[0] != "" {
			fields["owner"] = k[0]
		}
		keys = append(keys, u.KeyWith(u.Ada.Token, u.Ada.Org, fields))
		u.Used(k[0], keys[len(keys)-1]["id"].(string), "2026-03-02T05")
	}
	u.Server.Usage.Flush(t.Context())
	const path = "/api/v1/auth/usage?"
	for caller, sees := range [][]int{{0, 1}, {1}, {2}, {3}} {
		secret := apitest.SecretOf(keys[caller])
		for i, key := range keys {
			id, visible := key["id"].(string), slices.Contains(sees, i)
			for _, format := range []string{"json", "csv", "ndjson"} {
				if a := u.Send("GET", path+"format="+format, secret, nil); a.Status != 200 || strings.Contains(a.Body, id) != visible {
					t.Errorf("key %d about key %d: %d %s", caller, i, a.Status, a.Body)
				}
			}
			if a := u.Send("GET", path+"key_id="+id, secret, nil); (a.Status == 404) == visible {
				t.Errorf("key %d asks for key %d: %d %s", caller, i, a.Status, a.Body)
			}
		}
		u.Want(u.Send("GET", path+"owner=globex", secret, nil), 404, "not_found")
	}
	u.Want(u.Send("GET", path, u.Ada.Token, nil), 403, "forbidden")
}
