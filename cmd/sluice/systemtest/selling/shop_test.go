package selling

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestShop_BehindNginx_Long follows docs/examples/shop/README.md, and then takes more customers through a month.
func TestShop_BehindNginx_Long(t *testing.T) {
	longtest.Skip(t)
	clock := harness.BuildMovableClock(t)
	t.Parallel()
	s := openWeatherShop(t, clock)
	s.importCustomers()
	s.changePlans()
	s.suspendAndDelete()
	trial := s.signUp("newcomer")
	s.forecasts(trial, "atlantis", 3, http.StatusBadGateway)
	s.forecasts(trial, "rome", 40, http.StatusOK)

	s.killLeaderUnderLoad()
	s.forecasts(trial, "rome", 60, http.StatusOK)
	s.forecasts(trial, "rome", 3, http.StatusPaymentRequired)
	s.grantException()
	s.checkOneNotice()
	s.useKeyWithQuota()
	s.checkBooks()

	s.endMonthUnderLoad()
	s.forecasts(trial, "rome", 3, http.StatusPaymentRequired)
	s.forecasts(oldKey("mover"), "rome", 3, http.StatusOK)
	s.checkBooks()
}

// weatherShop is docs/examples/shop behind nginx and three nodes from `sluice init`.
type weatherShop struct {
	harness.Control
	clock        *harness.MovableClock
	front, back  string // the URLs of nginx and of the shop itself
	key, org     string // the shop's
	log          string // the file with the shop's output
	monthEnd     time.Time
	cutOff       map[product]int // the most that the requests can cost which the killed node did not answer
	servedBefore map[product]int // a while before monthEnd; nil until then
}

// shopCustomers have their billing day in about two weeks. The values are their plans.
var shopCustomers = map[string]string{"mover": "basic", "leaver": "basic", "steady": "pro", "unlucky": "pro", "nightly": "pro"}

// importedForecasts is what each of these customers has spent in the previous system.
const importedForecasts = 150

func oldKey(customer string) string { return "0b7e52c9a41f8d36e5c07a92d4b1f683-" + customer }

func openWeatherShop(t *testing.T, clock *harness.MovableClock) *weatherShop {
	nginx := harness.NeedProgram(t, "nginx")
	for _, program := range []string{"bash", "curl", "jq"} {
		harness.NeedProgram(t, program)
	}
	port, err := sluicetest.Ports(1)
	if err != nil {
		t.Fatal(err)
	}
	address := harness.LoopbackAt(port)
	c := newClusterWithClock(t, clock, `SLUICE_TRUSTED_PROXIES=["127.0.0.1/32"]`)
	harness.GoBuild(t, "docs/examples/shop", "-o", filepath.Join(c.Dir, "shop"))
	secret := filepath.Join(t.TempDir(), "webhook.secret")
	harness.WriteExample(t, secret, harness.ExampleWebhookSecret)
	page := harness.ReadPage(t, "docs/examples/shop/README.md")
	local := strings.NewReplacer("127.0.0.1:9000", address, "/etc/sluice/webhook.secret", secret, "/tmp/shop", c.Dir)
	webhook := page.Blocks("toml")[1]
	c.InitNodes(t, 3, local.Replace(webhook.Text))

	s := &weatherShop{
		Control: harness.Control{Cluster: c, T: t}, clock: clock, front: harness.StartProxy(t, c, "nginx.conf", harness.NginxCommand(nginx)), back: "http://" + address,
		log: filepath.Join(c.Dir, "sales.txt"), cutOff: map[product]int{},
		monthEnd: time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, 14),
	}
	for i, f := range page.Fences {
		page.Fences[i].Text = strings.ReplaceAll(local.Replace(f.Text), "http://127.0.0.1:8080", s.front)
	}
	harness.ReadersNode{Cluster: c, Application: address}.Follow(t, page.Commands(t))
	s.key = strings.TrimSpace(s.read(filepath.Join(c.Dir, "shop.key")))
	s.org = harness.Must(t, s.front, harness.Request{Path: "/api/v1/auth/me", Key: s.key}, http.StatusOK).Field(t, "auth", "organization_id")
	s.reopen(address)
	return s
}

// reopen starts the shop, which the page has stopped.
func (s *weatherShop) reopen(address string) {
	log, err := os.Create(s.log)
	if err != nil {
		s.T.Fatal(err)
	}
	defer log.Close()
	cmd := exec.CommandContext(s.T.Context(), "./shop", "-listen", address, "-sluice", s.front)
	cmd.Dir, cmd.Stderr = s.Dir, log
	if err := cmd.Start(); err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { cmd.Wait() })
	harness.Eventually(s.T, harness.UsagePatience, "the shop listens", func() error {
		_, err := harness.Send(s.back, harness.Request{Path: "/"})
		return err
	})
}

func (s *weatherShop) read(name string) string {
	s.T.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		s.T.Fatal(err)
	}
	return string(text)
}

// manage makes a call below the shop's organization.
func (s *weatherShop) manage(method, path, body string, status int) harness.Response {
	s.T.Helper()
	return harness.Must(s.T, s.front, harness.Request{Method: method, Path: "/api/v1/organizations/" + s.org + path, Key: s.key, Raw: body}, status)
}

func (s *weatherShop) get(path string, answer any) {
	s.T.Helper()
	if err := json.Unmarshal(s.manage("GET", path, "", http.StatusOK).Body, answer); err != nil {
		s.T.Fatal(err)
	}
}

// forecasts sends n requests, which nginx gives to the nodes in turn.
func (s *weatherShop) forecasts(key, city string, n, status int) {
	s.T.Helper()
	for range n {
		harness.Must(s.T, s.front, harness.Request{Path: "/forecast?city=" + city, Key: key}, status)
	}
}

// signUp signs a customer up twice, which must give one key and one trial.
func (s *weatherShop) signUp(customer string) (key string) {
	call := harness.Request{Method: "POST", Path: "/customers?customer=" + customer}
	key = string(harness.Must(s.T, s.back, call, http.StatusOK).Body)
	if string(harness.Must(s.T, s.back, call, http.StatusOK).Body) != key {
		s.T.Error("a repeated sign-up has made a second key")
	}
	return strings.TrimSpace(key)
}

func (s *weatherShop) pay(customer, plan, wantLeft string) {
	s.T.Helper()
	res := harness.Must(s.T, s.back, harness.Request{Method: "POST", Path: "/payments?customer=" + customer + "&plan=" + plan}, http.StatusOK)
	if !strings.HasPrefix(string(res.Body), wantLeft+" forecasts") {
		s.T.Fatalf("%s pays for %s: got %v, want %s forecasts", customer, plan, res, wantLeft)
	}
}

func (s *weatherShop) importCustomers() {
	var lines strings.Builder
	for name, plan := range shopCustomers {
		fmt.Fprintf(&lines, `{"type":"owner","organization_id":%q,"owner":%q,"plan":%q,"anchor_day":%d,"spent":{"forecasts":%d}}`+"\n",
			s.org, name, plan, s.monthEnd.Day(), importedForecasts)
		fmt.Fprintf(&lines, `{"type":"api_key","organization_id":%q,"owner":%q,"name":"old","key":%q}`+"\n", s.org, name, oldKey(name))
	}
	file := filepath.Join(s.Dir, "old.ndjson")
	harness.WriteExample(s.T, file, lines.String())
	s.Run(2, "import", file)
	const path = "/forecast?city=rome"
	for name := range shopCustomers {
		key := oldKey(name)
		for _, r := range []harness.Request{{Path: path + "&apikey=" + key}, {Path: path, Header: map[string]string{"apikey": key}}, {Path: path, Token: key}, {Path: path, Key: key}} {
			harness.Must(s.T, s.front, r, http.StatusOK)
		}
	}
	harness.Must(s.T, s.front, harness.Request{Method: "POST", Path: "/payments?customer=mover&plan=pro", Key: oldKey("mover")}, http.StatusNotFound)
	withoutPlan := strings.TrimSpace(s.Operate(s.T, 1, "key", "create", "without-plan", "--scope", "*"))
	s.forecasts(withoutPlan, "rome", 3, http.StatusForbidden)
}

func (s *weatherShop) changePlans() {
	key := oldKey("mover")
	s.forecasts(key, "atlantis", 60, http.StatusBadGateway) // more than are left
	s.forecasts(key, "rome", 46, http.StatusOK)
	s.forecasts(key, "rome", 3, http.StatusTooManyRequests)
	s.pay("mover", "pro", "99800 of 100000")
	s.forecasts(key, "rome", 10, http.StatusOK)
	s.pay("mover", "basic", "0 of 200")
	s.forecasts(key, "rome", 3, http.StatusTooManyRequests)
}

func (s *weatherShop) suspendAndDelete() {
	key := oldKey("leaver")
	s.manage("PATCH", "/owners/leaver", `{"enabled":false}`, http.StatusOK)
	s.forecasts(key, "rome", 3, http.StatusForbidden)
	s.pay("leaver", "basic", "46 of 200")
	s.forecasts(key, "rome", 3, http.StatusOK)
	s.manage("DELETE", "/owners/leaver", "", http.StatusNoContent)
	s.forecasts(key, "rome", 3, http.StatusUnauthorized)
}

// grantException lasts until tomorrow. The customer passes 80 % of the new limit too, and leaves some of it.
func (s *weatherShop) grantException() {
	until := time.Now().Add(24 * time.Hour).Format(time.RFC3339)
	s.manage("PATCH", "/owners/mover", `{"overrides":[{"policy":"forecasts","limit":300,"expires_at":"`+until+`"}]}`, http.StatusOK)
	s.forecasts(oldKey("mover"), "rome", 40, http.StatusOK)
}

// useKeyWithQuota starts a period that must be on no invoice.
func (s *weatherShop) useKeyWithQuota() {
	key := s.Operate(s.T, 1, "key", "create", "capped", "--owner", "steady", "--limit", "50", "--window", "month")
	s.forecasts(strings.TrimSpace(key), "rome", 3, http.StatusOK)
}

// checkOneNotice relies on the order of events: if a later customer's notice has come, no earlier one is on its way.
func (s *weatherShop) checkOneNotice() {
	s.manage("GET", "/usage/periods", "", http.StatusOK) // all nodes report their counts
	key := s.signUp("last")
	s.manage("PATCH", "/owners/last", `{"plan":"basic","overrides":[{"policy":"forecasts","limit":5}]}`, http.StatusOK)
	s.forecasts(key, "rome", 4, http.StatusOK)
	want := []string{
		"mail to mover: You have used 80 % of your 200 forecasts.",
		"mail to mover: You have used 80 % of your 300 forecasts.",
		"mail to last: You have used 80 % of your 5 forecasts.",
	}
	harness.Eventually(s.T, harness.UsagePatience, "each notice has come once", func() error {
		if got := regexp.MustCompile(`mail to .*`).FindAllString(s.read(s.log), -1); !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}
