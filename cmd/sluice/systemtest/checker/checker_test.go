package checker

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// at returns a time after midnight of the first of a month.
func at(seconds float64) time.Time {
	return time.Date(2027, 3, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(seconds * float64(time.Second)))
}

func span(call, answer float64) Span { return Span{at(call), at(answer)} }

// wantViolation fails unless h has violations of the kind if wrong is set, and none otherwise.
func wantViolation(t *testing.T, name string, h History, kind Kind, wrong bool) {
	t.Helper()
	h.Staleness, h.RefillDelay = 3*time.Second, 8*time.Second
	found := h.Check(time.Time{})
	if len(found) > 0 != wrong || wrong && found[0].Kind != kind {
		t.Errorf("%s: got %q, want %q: %v", name, found, kind, wrong)
	}
}

func admit(cost int64, call, answer float64) Request {
	return Request{Span: span(call, answer), Limit: "l", Cost: cost, Status: 200, Allowed: true}
}

func TestCheck_Limits(t *testing.T) {
	fixed, sliding := Limit{Algorithm: Fixed, Units: 60, Window: 16 * time.Second}, Limit{Algorithm: Sliding, Units: 60, Window: 16 * time.Second}
	tokens := Limit{Algorithm: TokenBucket, Units: 10, Window: 10 * time.Second, Burst: 5}
	month := Limit{Algorithm: Fixed, Units: 60, Window: Month, Quota: true}
	one := func(cost int64, second float64) Request { return admit(cost, second, second) }
	third := Restore{Span: span(8, 9), MaxPercent: 33, Refills: true}
	listed := Restore{Span: span(8, 9), MaxPercent: 100, Excess: []Excess{{Algorithm: Fixed, Seconds: 16, Percent: 33}, {Algorithm: Sliding, Seconds: 16, Percent: 50}}}
	for _, c := range []struct {
		name     string
		limit    Limit
		requests []Request
		restores []Restore
		wrong    bool
	}{
		{"the whole limit", fixed, []Request{one(59, 1), one(1, 15)}, nil, false},
		{"one unit more", fixed, []Request{one(59, 1), one(2, 15)}, nil, true},
		{"two windows", fixed, []Request{one(60, 15), one(60, 17)}, nil, false},
		{"two buckets", fixed, []Request{one(60, 1), {Span: span(2, 2), Limit: "l", Bucket: 1, Cost: 1, Status: 200, Allowed: true}}, nil, false},
		{"a slow answer fits either window", fixed, []Request{one(60, 1), admit(1, 15, 17)}, nil, false},
		{"no answer, and a refusal", fixed, []Request{one(60, 1), {Span: span(2, 3), Limit: "l", Cost: 1}, {Span: span(2, 3), Limit: "l", Cost: 1, Status: 200}}, nil, false},
		{"almost a window later", sliding, []Request{one(60, 5.5), one(1, 21.4)}, nil, true},
		{"a window later", sliding, []Request{one(60, 5.5), one(60, 21.5)}, nil, false},
		{"burst and refill", tokens, []Request{one(5, 1), one(3, 4)}, nil, false},
		{"a token too early", tokens, []Request{one(5, 1), one(3, 3.9)}, nil, true},
		{"a slow answer may have waited for tokens", tokens, []Request{one(5, 1), admit(3, 1, 4)}, nil, false},
		{"a pause saves no more than the burst", tokens, []Request{one(1, 1), one(5, 100), one(1, 100.5)}, nil, true},
		{"two months", month, []Request{one(60, -5), one(60, 5)}, nil, false},
		{"one month", month, []Request{one(60, 5), one(1, 30*86400)}, nil, true},
		{"the announced excess", fixed, []Request{one(60, 1), one(20, 10)}, []Restore{third}, false},
		{"more than announced", fixed, []Request{one(60, 1), one(21, 10)}, []Restore{third}, true},
		{"more than announced for this window", fixed, []Request{one(60, 1), one(21, 10)}, []Restore{listed}, true},
		{"a configured limit that is not listed", Limit{Algorithm: Fixed, Units: 60, Window: time.Minute, Configured: true}, []Request{one(60, 1), one(1, 10)}, []Restore{listed}, true},
		{"too much before the restore", fixed, []Request{one(61, 1), one(1, 10)}, []Restore{third}, true},
		{"two restores", fixed, []Request{one(60, 1), one(40, 10)}, []Restore{third, third}, false},
		{"a window after the restore", fixed, []Request{one(1, 1), one(61, 17)}, []Restore{third}, true},
		{"a window before the restore", fixed, []Request{one(61, -1)}, []Restore{third}, true},
		{"a bucket that is newer than the restore", fixed, []Request{one(61, 10)}, []Restore{third}, true},
		{"a sliding window over the restore", sliding, []Request{one(60, 7), one(30, 20)}, []Restore{listed}, false},
		{"a restore gives a quota nothing", month, []Request{one(60, 5), one(1, 10)}, []Restore{third}, true},
		{"a refilled bucket", tokens, []Request{one(5, 8), one(6, 9)}, []Restore{third}, false},
		{"no refill was announced", tokens, []Request{one(5, 8), one(2, 9)}, []Restore{listed}, true},
		{"a late refill", tokens, []Request{one(1, 1), one(5, 16), one(6, 17)}, []Restore{third}, false},
		{"a late refill of a new bucket", tokens, []Request{one(5, 10), one(6, 11)}, []Restore{third}, false},
		{"more than one late refill", tokens, []Request{one(5, 10), one(7, 11)}, []Restore{third}, true},
		{"a refill that is too late", tokens, []Request{one(5, 17.1), one(2, 18.1)}, []Restore{third}, true},
		{"long after the refill", tokens, []Request{one(5, 8), one(6, 30)}, []Restore{third}, true},
	} {
		c.limit.Name = "l"
		wantViolation(t, c.name, History{Limits: []Limit{c.limit}, Requests: c.requests, Restores: c.restores}, LimitExceeded, c.wrong)
	}
}

func keyCall(action Action, secret, status int, call float64) KeyCall {
	return KeyCall{Span: span(call, call+0.1), Key: "k", Action: action, Secret: secret, Status: status}
}

func TestCheck_Keys(t *testing.T) {
	revoke, rotate := keyCall(Revoke, 0, 204, 10), keyCall(Rotate, 1, 200, 10)
	use := func(secret, status int, call float64) KeyCall { return keyCall(Use, secret, status, call) }
	var busy []KeyCall
	for i := range 600 {
		busy = append(busy, use(0, 200+i%2*201, 10.2+float64(i)/250))
	}
	for _, c := range []struct {
		name  string
		calls []KeyCall
		wrong bool
	}{
		{"revoked at once", []KeyCall{use(0, 200, 9), revoke, use(0, 401, 11)}, false},
		{"one node is stale", []KeyCall{revoke, use(0, 401, 11), use(0, 200, 12.9)}, false},
		{"one node is too stale", []KeyCall{revoke, use(0, 401, 11), use(0, 200, 13.2)}, true},
		{"many overlapping uses", append(slices.Clone(busy), revoke), false},
		{"many overlapping uses, and one too stale", append(slices.Clone(busy), revoke, use(0, 200, 13.2)), true},
		{"a node that cannot decide", []KeyCall{use(0, 503, 1), revoke, use(0, 503, 20), use(0, Unknown, 20)}, false},
		{"a lost creation", []KeyCall{use(0, 200, 1), use(0, 401, 2), revoke}, true},
		{"a key that cannot be found", []KeyCall{keyCall(Revoke, 0, 404, 10)}, true},
		{"rotated", []KeyCall{rotate, use(1, 200, 10.2), use(0, 200, 11), use(0, 401, 11)}, false},
		{"the new secret works late", []KeyCall{rotate, use(1, 401, 10.2), use(1, 200, 11)}, true},
		{"the old secret returns", []KeyCall{rotate, use(0, 401, 11), use(0, 200, 20)}, true},
		{"a rotation of a revoked key", []KeyCall{revoke, keyCall(Rotate, 1, 200, 11)}, true},
		{"an unanswered revocation happens late", []KeyCall{keyCall(Revoke, 0, 503, 10), use(0, 200, 20), use(0, 401, 30), keyCall(Revoke, 0, 404, 31)}, false},
		{"an unanswered revocation is undone", []KeyCall{keyCall(Revoke, 0, Unknown, 10), use(0, 401, 20), use(0, 200, 30)}, true},
		{"a revocation that was not sent", []KeyCall{keyCall(Revoke, 0, Unsent, 10), use(0, 401, 20)}, true},
	} {
		wantViolation(t, c.name, History{KeyCalls: c.calls}, NotLinearizable, c.wrong)
	}
}

func TestCheck_Writes(t *testing.T) {
	writes := []Write{{Span: span(1, 2), ID: "a"}, {Span: span(9, 10), ID: "b"}}
	for _, c := range []struct {
		name    string
		listing Listing
		wrong   bool
	}{
		{"all, and one that was not acknowledged", Listing{Span: span(20, 21), IDs: []string{"c", "b", "a"}}, false},
		{"a stale node", Listing{Span: span(12, 21), IDs: []string{"a"}}, false},
		{"a lost write", Listing{Span: span(14, 21), IDs: []string{"a"}}, true},
	} {
		wantViolation(t, c.name, History{Writes: writes, Listings: []Listing{c.listing}}, WriteLost, c.wrong)
	}
}

func TestCheck_Usage(t *testing.T) {
	request := func(node string, status int, call float64) Request {
		return Request{Span: span(call, call), Node: node, Limit: "l", Key: "k", Status: status}
	}
	report := func(call float64, complete time.Time, c Counts) Report {
		return Report{Span: span(call, call), CompleteUntil: complete, Keys: map[string]Counts{"k": c}}
	}
	h := History{Limits: []Limit{{Name: "l"}}, Requests: []Request{
		request("a", 200, 1), request("a", 429, 2), request("a", 503, 3), request("a", Unknown, 4), request("a", Unsent, 5),
		request("a", 200, 11), request("b", 200, 12), request("b", 200, 31),
	}}
	for _, c := range []struct {
		name     string
		complete time.Time
		counts   Counts
		removed  string
		wrong    bool
	}{
		{"the known requests", at(20), Counts{3, 1, 0}, "", false},
		{"also the unknown one and the 503", at(20), Counts{4, 1, 1}, "", false},
		{"the unknown one twice", at(20), Counts{4, 2, 0}, "", true},
		{"one is missing", at(20), Counts{2, 1, 0}, "", true},
		{"a refusal is missing", at(20), Counts{3, 0, 0}, "", true},
		{"two are missing in the gap", at(10), Counts{1, 1, 0}, "", false},
		{"all is a gap", time.Time{}, Counts{}, "", false},
		{"too many despite a gap", time.Time{}, Counts{5, 1, 0}, "", true},
		{"a lost node's last request", at(20), Counts{2, 1, 0}, "a", false},
		{"a lost node's reported request", at(20), Counts{1, 1, 0}, "a", true},
	} {
		h.Reports, h.Removals = []Report{report(10, at(10), Counts{1, 1, 0}), report(30, c.complete, c.counts)}, []Removal{{c.removed, at(15)}}
		h.Reports[1].Gaps = []Gap{{at(0), at(15)}}
		wantViolation(t, c.name, h, UsageWrong, c.wrong)
	}
	for name, gaps := range map[string][]Gap{"no gap": nil, "an earlier gap": {{at(0), at(10)}}, "a later gap": {{at(13), at(15)}}} {
		h.Reports[1], h.Removals = report(30, at(20), Counts{2, 1, 0}), []Removal{{"a", at(15)}}
		h.Reports[1].Gaps = gaps
		wantViolation(t, "a lost node's last request with "+name, h, UsageWrong, true)
	}
}

func TestUnproven(t *testing.T) {
	first, refusal := admit(10, 1, 1), Request{Span: span(2, 2), Limit: "l", Cost: 1, Status: 429}
	full := History{
		Limits: []Limit{{Name: "l", Algorithm: Fixed, Units: 10, Window: time.Minute, Greedy: true}}, Requests: []Request{first, refusal},
		KeyCalls: []KeyCall{
			keyCall(Use, 0, 200, 1), keyCall(Rotate, 1, 200, 2), keyCall(Use, 0, 401, 3), keyCall(Use, 1, 200, 4), keyCall(Revoke, 0, 204, 5), keyCall(Use, 1, 401, 6),
		},
		Writes: []Write{{Span: span(1, 2), ID: "a"}}, Listings: []Listing{{Span: span(9, 9), IDs: []string{"a"}}},
		Reports:  []Report{{Span: span(9, 9), CompleteUntil: at(9), Keys: map[string]Counts{"k": {1, 1, 0}}}},
		Payments: []Payment{{Effect: Done}, {Effect: Done, Held: true}}, Statements: []Statement{{Granted: 1, Spent: 1, Complete: true}},
		Slots: 1, Streams: []Stream{{First: at(1), Last: at(2)}},
	}
	full.Members, full.Faults = three, []Fault{fault(Down, "a", 100, 200)}
	full.Kept = []KeptRequest{{Status: 200}, {Status: 503}}
	full.Probes = slices.Concat(probes(enoughProbes, time.Second, 200, 150), probes(enoughProbes, 0, 200, 150))
	if missing := full.Unproven(); len(missing) > 0 {
		t.Errorf("got %q, want nothing", missing)
	}
	for _, c := range []struct {
		want   string
		weaken func(*History)
	}{
		{"reached the limit", func(h *History) { h.Requests[0].Cost = 8 }},
		{"reached the limit", func(h *History) { h.Requests[1].Status = 503 }},
		{"admitted nothing", func(h *History) { h.Limits = append(h.Limits, Limit{Name: "steady"}) }},
		{"rotate", func(h *History) { h.KeyCalls[2].Status = 503 }},
		{"revoke", func(h *History) { h.KeyCalls[5].Status = 503 }},
		{"no write", func(h *History) { h.Writes = nil }},
		{"not read back", func(h *History) { h.Listings[0].Span = span(1, 1) }},
		{"is not complete", func(h *History) { h.Reports[0].CompleteUntil = at(2) }},
		{"no check has spent", func(h *History) { h.Payments[0].Effect = Maybe }},
		{"no hold", func(h *History) { h.Payments[1].Effect = None }},
		{"spent to its end", func(h *History) { h.Statements[0].Remaining = 1 }},
		{"slots", func(h *History) { h.Slots = 2 }},
		{"during a fault", func(h *History) { h.Faults = nil }},
		{"during a fault", func(h *History) { h.Grace = time.Minute }},
		{"0 under quotas", func(h *History) { h.Probes = h.Probes[:enoughProbes] }},
		{"without a majority", func(h *History) { h.Serve = true }},
		{"no kept connection", func(h *History) { h.Kept[1].Connection++ }},
		{"no usage", func(h *History) { h.Reports = nil }},
	} {
		h := full.Clone()
		c.weaken(h)
		if missing := h.Unproven(); len(missing) != 1 || !strings.Contains(missing[0], c.want) {
			t.Errorf("got %q, want only %q", missing, c.want)
		}
	}
}

func TestHistory_MostSpent(t *testing.T) {
	begin := time.Unix(1_700_000_000, 0)
	second := func(n time.Duration) time.Time { return begin.Add(n * time.Second) }
	l := Limit{Name: "l", Window: time.Minute}
	var h History
	for i, r := range []Request{
		{Span: Span{second(0), second(1)}, Status: 200, Allowed: true}, // has left the window
		{Span: Span{second(0), second(1)}, Status: Unknown},
		{Span: Span{second(50), second(51)}, Status: 200, Allowed: true},
		{Span: Span{second(50), second(51)}, Status: 429},
		{Span: Span{second(50), second(51)}, Status: Unsent},
	} {
		r.Limit, r.Cost = l.Name, 1<<i
		h.Requests = append(h.Requests, r)
	}
	if got := h.MostSpent(&l, 0, second(70)); got != 2+4 {
		t.Errorf("at most %d units are spent, want 6", got)
	}
}

func TestHistory_MostUnlisted(t *testing.T) {
	second := func(n time.Duration) time.Time { return time.Unix(1_700_000_000, 0).Add(n * time.Second) }
	fault := func(harm Harm, from time.Duration) Fault {
		return Fault{Harm: harm, Node: "a", From: second(from), Recovered: second(from + 10)}
	}
	const loans, third = 2 * 2 * (9 + 1), 101 // of 300 units on three nodes
	client := Span{second(400), second(500)}
	for name, c := range map[string]struct {
		faults         []Fault
		fixed, sliding int64
	}{
		"crashes":                    {[]Fault{fault(Down, 410), fault(Down, 450)}, 0, 0},
		"a loss before the client":   {[]Fault{fault(DataLost, 380)}, 0, 0},
		"a loss":                     {[]Fault{fault(DataLost, 450)}, loans, loans},
		"two losses":                 {[]Fault{fault(DataLost, 420), fault(DataLost, 450)}, 2 * loans, 2 * loans},
		"a loss after an outage":     {[]Fault{fault(Down, 300), fault(DataLost, 450)}, loans, loans + third},
		"a loss after an old outage": {[]Fault{fault(Down, 200), fault(DataLost, 450)}, loans, loans},
		"a loss after a slow disk":   {[]Fault{fault(SlowDisk, 300), fault(DataLost, 450)}, loans, loans},
		"a loss before an outage":    {[]Fault{fault(DataLost, 450), fault(Down, 451)}, loans, loans},
		"a full disk":                {[]Fault{fault(FullDisk, 450), fault(Paused, 451)}, loans, loans + 2*third},
		"a departure":                {[]Fault{fault(Leaving, 450)}, loans, loans + 2*third},
	} {
		h := History{Members: []Member{{Name: "a"}, {Name: "b"}, {Name: "c"}}, Faults: c.faults}
		if got := h.MostLostInCrashes(&Limit{Units: 300}, client); name == "crashes" && got != loans {
			t.Errorf("two crashes may cost %d units, want %d", got, loans)
		}
		for algorithm, want := range map[string]int64{Fixed: c.fixed, Sliding: c.sliding} {
			if got := h.MostUnlisted(&Limit{Algorithm: algorithm, Units: 300, Window: 4 * time.Minute}, client); got != want {
				t.Errorf("%s, %s: the bound is %d units, want %d", name, algorithm, got, want)
			}
		}
	}
}
