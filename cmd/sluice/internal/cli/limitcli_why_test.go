package cli_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/authapi/explain"
	"sluice/authapi/refusal"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
)

func TestWhy_BeginsWithTheBalanceThatRefused(t *testing.T) {
	t.Parallel()
	now := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	answer := explain.Answer{
		At: now, Subject: explain.Subject{Kind: "api_key", ID: "key_1"},
		Limits: []explain.Limit{
			{Policy: "month", Limit: 50, Used: 49, Remaining: 1, Cost: 7, NextPass: new(now.AddDate(0, 1, 0))},
			{Policy: "api_key", Limit: 100, Remaining: 100, Cost: 1, NextPass: &now},
		},
		Balances: []explain.Balance{
			{Policy: "credits", ID: "bal_1", Remaining: 59000, Cost: 60000, Refusing: "insufficient_balance"},
			{Policy: "pictures", Cost: 1, Refusing: "insufficient_balance"},
		},
		Refusals: []refusal.Refusal{{Policy: "credits", Status: 402}, {Policy: "month", Status: 429}},
	}
	address := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(answer) })
	want := `api_key key_1
policy credits: a balance with 59000 left; at a cost of 60000, the next request is refused
policy month: 49 of 50 used, 1 left; at a cost of 7, the next request passes at 2030-02-02 03:04:05
policy api_key: 0 of 100 used, 100 left; this limit has room
policy pictures: no balance exists; requests that spend it are refused
`
	stdout, stderr, code := clitest.Run(t, nil, "why", "key_1", "--admin", address)
	if code != cli.ExitDone || !strings.HasPrefix(stdout, want) {
		t.Errorf("code %d, %s\n got:\n%s\nwant:\n%s", code, stderr, stdout, want)
	}
}
