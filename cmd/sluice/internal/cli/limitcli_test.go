package cli_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/authapi/operator/explain"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

func TestLimitsExplain_Text(t *testing.T) {
	t.Parallel()
	now := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	next := now.Add(21 * time.Second)
	refusal := &adminapi.RefusalExplained{Node: "nod_a", At: now.Add(-2 * time.Second), Cost: 1, Reason: "used_up", Detail: "all is used up"}
	answer := adminapi.LimitsExplained{
		AnsweredBy: "nod_a", At: now,
		Subject: adminapi.LimitsSubject{Kind: "api_key", ID: "key_1", OrganizationID: "org_1", Note: "the key has expired", Others: []string{"by-both"}},
		Policies: []adminapi.PolicyExplained{
			{
				Policy: "api_key", Bucket: "0a0b", Limit: 10, WindowSeconds: 60, Algorithm: "sliding_window", Generation: 7, Source: "plan gold",
				WindowBegin: now.Truncate(time.Minute), WindowEnd: now.Truncate(time.Minute).Add(time.Minute),
				Used: 9500, UsedBefore: 3000, Remaining: 0, NextPass: &next, LastRefusal: refusal,
				Nodes: []adminapi.NodeExplained{
					{Node: "nod_a", Name: "one", Answered: true, Share: 4000, Used: 5000, Received: 1000, Charge: 500, Room: 0, Lost: true,
						Ask:     &adminapi.AskExplained{Peer: "nod_b", AgeMillis: 3, Waiting: 2, Units: 2000},
						Beliefs: []adminapi.BeliefExplained{{Peer: "nod_c", Silent: true}, {Peer: "nod_b"}}},
					{Node: "nod_b", Name: "two", Answered: true, Share: 3000, Used: 1000, Given: 1000, Overflow: true, Undecided: "beyond_horizon",
						Transfers: []adminapi.TransferExplained{{Peer: "nod_a", Direction: "to", Units: 1000}}},
					{Node: "nod_c", Error: "connection refused"},
				},
			},
			{Policy: "day", Route: "orders", Shadow: true, Shared: true, Bucket: "0c", Limit: 5, WindowSeconds: 86_400, Algorithm: "fixed_window", NextPass: &now,
				WindowBegin: now.Truncate(24 * time.Hour), WindowEnd: now.Truncate(24 * time.Hour).Add(24 * time.Hour), Complete: true},
		},
	}
	address := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			t.Error(err)
		}
	})
	stdout, stderr, code := clitest.Run(t, nil, "limits", "explain", "key_1", "--admin", address)
	want := `api_key key_1 of org_1
! the key has expired

policy api_key: 10 in 1m, sliding_window (plan gold)
bucket 0a0b, reset at log entry 7
window 03:04:00 to 03:05:00: 9.5 used, 0 left (3 used in the window before), on the nodes that answered
the next request passes at 03:04:26.000, in 21s
last refused 2s ago by one: all is used up (used_up)
NODE   NAME  SHARE  SPENT  GIVEN  RECEIVED  CHARGE  ROOM
nod_a  one   4      5      0      1         0.5     0
nod_b  two   3      1      1      0         0       0
nod_c  -     ?      ?      ?      ?         ?       ?
! one holds no share in this window: what it did before its last start is not known
one asked two 3 ms ago; 2 requests wait for 2
! one gets no answers from nod_c
! two cannot decide requests now: beyond_horizon
! two counts other buckets together with this one: its memory for counters is full
two lent 1 to one
! nod_c does not answer: connection refused

policy day on route orders: 5 in 24h, fixed_window; shadow, never enforced; shared with other callers
bucket 0c
window 2030-01-02 00:00:00 to 2030-01-03 00:00:00: 0 used, 0 left
the next request passes now
NODE  NAME  SHARE  SPENT  GIVEN  RECEIVED  CHARGE  ROOM

not shown, because their counters also depend on something else: by-both
`
	if code != cli.ExitDone || stdout != want {
		t.Errorf("code %d, %s\n got:\n%s\nwant:\n%s", code, stderr, stdout, want)
	}
	stdout, _, code = clitest.Run(t, nil, "limits", "explain", "key_1", "--admin", address, "--output", "json")
	var back adminapi.LimitsExplained
	if err := json.Unmarshal([]byte(stdout), &back); err != nil || code != cli.ExitDone || back.Policies[0].Used != 9500 {
		t.Errorf("code %d, %v\n%s", code, err, stdout)
	}
}

func TestLimitsExplain_Quota(t *testing.T) {
	t.Parallel()
	begin := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for rejected, next := range map[bool]string{
		false: "no request passes now: nodes that do not answer hold the last units",
		true:  "no request passes: the credential is not accepted",
	} {
		answer := adminapi.LimitsExplained{At: begin, Subject: adminapi.LimitsSubject{Kind: "api_key", ID: "key_1", Rejected: rejected}, Policies: []adminapi.PolicyExplained{{
			Policy: "month", Bucket: "0a", Limit: 300, WindowSeconds: 31 * 86_400, Calendar: "month", WindowBegin: begin, WindowEnd: begin.AddDate(0, 1, 0), Used: 297_000,
			Nodes: []adminapi.NodeExplained{{Node: "nod_a", Name: "one", Answered: true, Used: 2000, Share: 2000}, {Node: "nod_b", Name: "two", Error: "connection refused"}},
			Quota: &explain.Quota{InDoubt: 3, Refusing: explain.Silent, Doubts: []explain.Doubt{{Node: "two", Units: 3, Cause: explain.Silent, Detail: "two does not answer"}}},
		}}}
		address := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) {
			if err := json.NewEncoder(w).Encode(answer); err != nil {
				t.Error(err)
			}
		})
		want := `api_key key_1

policy month: 300 a month
bucket 0a
window 2030-01-01 00:00:00 to 2030-02-01 00:00:00: 297 used, 0 left, 3 in doubt, on the nodes that answered
` + next + `
NODE   NAME  ALLOWANCE  UNREPORTED
nod_a  one   0          2
nod_b  two   ?          ?
! two does not answer: connection refused
! 3 in doubt: two does not answer (nodes_silent)
`
		if stdout, stderr, code := clitest.Run(t, nil, "limits", "explain", "key_1", "--admin", address); code != cli.ExitDone || stdout != want {
			t.Errorf("code %d, %s\n got:\n%s\nwant:\n%s", code, stderr, stdout, want)
		}
	}
}

// A key itself never leaves this process, and an id goes as it is.
func TestLimits_WhatIsSent(t *testing.T) {
	t.Parallel()
	secret := "sk_live_" + strings.Repeat("x", 38)
	hash := sha256.Sum256([]byte(secret))
	sent := make(chan string, 1)
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		sent <- r.Method + " " + r.URL.String() + " " + string(body)
		if err := json.NewEncoder(w).Encode(adminapi.LimitsReset{
			Subject: adminapi.LimitsSubject{Kind: "api_key", ID: "key_1"},
			Reset:   []adminapi.BucketReset{{Policy: "api_key", Bucket: "0a", Limit: 3, WindowSeconds: 1, Algorithm: "fixed_window"}},
		}); err != nil {
			t.Error(err)
		}
	})
	hashed := `{"key_sha256":"` + hex.EncodeToString(hash[:]) + `"}`
	for _, test := range []struct {
		stdin string
		args  []string
		want  string
	}{
		{"", []string{"reset", "key_1"}, `POST /v1/limits/reset {"subject":"key_1"}`},
		{"", []string{"reset", "key_1", "--policy", "day"}, `POST /v1/limits/reset {"subject":"key_1","policy":"day"}`},
		{"", []string{"reset", "key_1", "--route", "orders"}, `POST /v1/limits/reset {"subject":"key_1","route":"orders"}`},
		{"", []string{"explain", secret}, `POST /v1/limits/explain ` + hashed},
		{secret + "\n", []string{"explain", "-"}, `POST /v1/limits/explain ` + hashed},
		{"192.0.2.1", []string{"explain", "-"}, `POST /v1/limits/explain {"subject":"192.0.2.1"}`},
	} {
		var out, errs bytes.Buffer
		args := append(append([]string{"limits"}, test.args...), "--admin", address)
		code := cli.Run(context.Background(), args, shell.Env{Stdin: strings.NewReader(test.stdin), Stdout: &out, Stderr: &errs})
		if got := <-sent; got != test.want || code != cli.ExitDone || strings.Contains(out.String()+errs.String(), secret) {
			t.Errorf("%v: code %d, sent %s, want %s\n%s%s", test.args, code, got, test.want, &out, &errs)
		}
		if test.args[0] == "reset" && out.String() != "api_key key_1\nreset: api_key, 3 in 1s, fixed_window; bucket 0a\n" {
			t.Errorf("reset says %s", &out)
		}
	}
	if _, stderr, code := clitest.Run(t, nil, "limits", "explain", "-"); code != cli.ExitUsage || !strings.Contains(stderr, "no standard input") {
		t.Errorf("without standard input: code %d, %s", code, stderr)
	}
}
