package selling

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// sellersFiles returns each example that sells tokens, added to the reader's settings.toml.
func sellersFiles(t *testing.T) (files []harness.Fence) {
	t.Helper()
	first := harness.ReadPage(t, "docs/start/one-node.md").Blocks("toml")[0].Text
	for _, page := range []string{"docs/sell/charges.md", "docs/sell/prices.md"} {
		for _, f := range harness.ReadPage(t, page).Blocks("toml") {
			f.Text = first + f.Text
			files = append(files, f)
		}
	}
	return files
}

// An upstream may treat /summarize/x like /summarize. So if a paid route is exact, the reader's route for / must lead elsewhere.
func TestPrices_ExamplesLeaveNoPathBelowAPaidRouteFree(t *testing.T) {
	t.Parallel()
	for _, f := range sellersFiles(t) {
		var settings struct {
			Routes []struct {
				Name, Upstream string
				Exact          bool
			}
			Limits struct{ Policies []struct{ Routes []string } }
		}
		if err := toml.Unmarshal([]byte(f.Text), &settings); err != nil {
			t.Fatalf("%s: %v", f.Place, err)
		}
		app := settings.Routes[0].Upstream
		for _, r := range settings.Routes {
			paid := slices.ContainsFunc(settings.Limits.Policies, func(p struct{ Routes []string }) bool { return slices.Contains(p.Routes, r.Name) })
			if paid && r.Exact && cmp.Or(r.Upstream, app) == app {
				t.Errorf("%s: the paths below the route %s reach its upstream for free", f.Place, r.Name)
			}
		}
	}
}

func TestPrices_ExamplesCauseNoWarningAboutPrices_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := startPlainShop(t)
	headers := regexp.MustCompile(`(?m)^upstream_headers = .*\n`)
	warnings := regexp.MustCompile(`prices\[\d+\] (comes after|never)`)
	apply := func(place, text string) string {
		said, err := s.tryToApply(headers.ReplaceAllString(text, ""))
		if err != nil {
			t.Fatalf("%s: %v\n%s", place, err, said)
		}
		return warnings.FindString(said)
	}
	files := sellersFiles(t)
	for _, f := range files {
		if warning := apply(f.Place, f.Text); warning != "" {
			t.Errorf("%s: got the warning %q", f.Place, warning)
		}
	}
	// A fixed price after a model's row leaves its route to the token prices. Sluice warns of that, once the route is valid for those.
	const fixed, want = "  { routes = [\"forecast\"], cost = 40000 },\n", "prices[1] comes after"
	text := strings.Replace(strings.Replace(files[1].Text, fixed, "", 1), "} },\n", "} },\n"+fixed, 1)
	if got := apply(want, strings.Replace(text, `path = "/forecast"`, "path = '/forecast'\ninclude_usage = false", 1)); got != want {
		t.Errorf("got the warning %q, want %q", got, want)
	}
}

// twoPlans has a price and a discount. It needs an upstream.
const twoPlans = `[plans]
regular = { limit = 1000, window = "1m" }
loyal = { limit = 1000, window = "1m" }

[[routes]]
name = "app"
path = "/"
upstream = %q
rules = [{ methods = ["*"], plans = ["regular", "loyal"] }]

[limits]
policies = [
  { name = "regular-credits", algorithm = "balance", by = ["owner"], plans = ["regular"], routes = ["app"], prices = [{ cost = 10 }] },
  { name = "loyal-credits", algorithm = "balance", by = ["owner"], plans = ["loyal"], routes = ["app"], prices = [{ cost = 7 }] },
]
`

// TestPrices_MovingCreditsToADiscount_Long takes the steps of "Discounts" in docs/sell/prices.md.
func TestPrices_MovingCreditsToADiscount_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := startPlainShop(t)
	if said, err := s.tryToApply(fmt.Sprintf(twoPlans, harness.Serve(t, http.HandlerFunc(chatApplication)).URL)); err != nil {
		t.Fatalf("%v\n%s", err, said)
	}
	run := func(line string) string { return strings.TrimSpace(s.Operate(t, 1, strings.Fields(line)...)) }
	create := func(policy string) string {
		return regexp.MustCompile(`bal_\w+`).FindString(run("balance create default " + policy + " --owner cus_1"))
	}
	awaitRemaining := func(balance string, want int) {
		harness.Eventually(t, harness.ReadyWithin, "the balance is up to date", func() error {
			var shown struct{ Remaining int }
			if err := json.Unmarshal([]byte(run("balance show --output json "+balance)), &shown); err != nil || shown.Remaining != want {
				return fmt.Errorf("got %+v and %v, want %d", shown, err, want)
			}
			return nil
		})
	}
	key := run("key create customer --owner cus_1")
	run("owner set cus_1 --plan regular")
	regular := create("regular-credits")
	run("balance grant " + regular + " 1000 --reference pay_1")
	harness.Must(t, s.front, harness.Request{Path: "/", Key: key}, http.StatusOK)

	loyal := create("loyal-credits")
	run("owner set cus_1 --plan loyal")
	awaitRemaining(regular, 990)
	run("balance grant " + regular + " 990 --withdraw --reference move_1")
	run("balance grant " + loyal + " 990 --reference move_1")
	harness.Must(t, s.front, harness.Request{Path: "/", Key: key}, http.StatusOK)
	awaitRemaining(regular, 0)
	awaitRemaining(loyal, 983)
}
