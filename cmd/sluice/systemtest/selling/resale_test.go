package selling

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

const dollar = 1_000_000

// modelOffer is the example oneBalance of docs/sell/prices.md, with its balance or with a monthly quota of one dollar in its place.
type modelOffer struct {
	name, client string
	quota        bool
}

var modelOffers = []modelOffer{
	{"openai-prepaid", "openai", false},
	{"openai-monthly", "openai", true},
	{"anthropic-prepaid", "anthropic", false},
	{"anthropic-monthly", "anthropic", true},
}

// settings returns the example with the offer's name in its names and its path, so that one cluster can have all offers.
func (o modelOffer) settings(t *testing.T, upstream string) string {
	dir := t.TempDir()
	harness.WriteExample(t, filepath.Join(dir, "anthropic.headers"), harness.ReadPage(t, "docs/sell/prices.md").Blocks("text")[0].Text)
	harness.WriteExample(t, filepath.Join(dir, "model.headers"), "Authorization: Bearer YOUR-KEY")
	edits := []string{`"credits"`, `"` + o.name + `"`, `"/v1/`, `"/` + o.name + "/v1/", "/etc/sluice", dir}
	for _, name := range []string{"chat", "responses", "embeddings", "models", "messages", "count-tokens", "parallel"} {
		edits = append(edits, `"`+name+`"`, `"`+o.name+"-"+name+`"`)
	}
	if o.quota {
		edits = append(edits, `algorithm = "balance"`, fmt.Sprintf("window = 'month'\nlimit = %d", dollar))
	}
	return strings.NewReplacer(edits...).Replace(priceExample(t, oneBalance, upstream))
}

// modelBuyer is a customer of one offer. resale.test.js reads the exported fields.
type modelBuyer struct {
	Client string `json:"client"`
	URL    string `json:"url"`
	Key    string `json:"apiKey"`

	owner, policy string
	balance       string // its path; "" under a quota
}

// resale is a cluster of `sluice init` that sells modelOffers behind the shipped HAProxy file.
type resale struct {
	*harness.Cluster
	t        *testing.T
	model    *meteredModel
	script   func(string, ...string) *exec.Cmd
	buying   sync.WaitGroup // the running scripts
	front    string
	key, org string // the seller's
}

// TestResale_Long sells a model to the default calls of OpenAI's and Anthropic's clients, across a rolling restart and a kill. Most of
// its time is the wait for slowAnswer.
func TestResale_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := startResale(t)
	// Each running request of a regular reserves the cost of the most expensive response.
	regulars, trials := s.addBuyers("regular", 50*dollar), s.addBuyers("trial", dollar)

	s.buy("slow", regulars...)
	s.awaitThinking(3 * len(regulars)) // the balancer has given each node a third
	s.buy("steady", regulars...)
	s.buy("exhaust", trials...)
	for node := 1; node <= len(s.URLs); node++ {
		s.restartAfter(syscall.SIGTERM, node)
	}
	harness.WriteExample(t, filepath.Join(s.Dir, "stop"), "")
	s.buying.Wait()
	if cut := s.model.cut.Swap(0); cut != 0 {
		t.Errorf("the rolling restart has cut %d answers, want none", cut)
	}
	for _, b := range trials {
		if spent := s.model.account(b.owner).worth; spent < dollar*95/100 {
			t.Errorf("%s was refused after %d units, want 95 cents first", b.owner, spent)
		}
	}

	for i, b := range regulars { // in turn, so that each has requests at every node
		s.buy("held", b)
		s.awaitThinking(6 * (i + 1))
	}
	s.restartAfter(syscall.SIGKILL, 1)
	close(s.model.released)
	s.buying.Wait()
	if cut := int(s.model.cut.Load()); cut < len(regulars) {
		t.Errorf("the kill has cut %d answers, want at least %d", cut, len(regulars))
	}

	for _, b := range append(regulars, trials...) {
		account := s.model.account(b.owner)
		t.Logf("%s: %+v", b.owner, account)
		if account.failed == 0 {
			t.Errorf("none of the %d streams of %s has failed, want some", account.streams, b.owner)
		}
		harness.Eventually(t, harness.UsagePatience, "the invoice of "+b.owner+" has the costs of its answers", func() error { return s.checkInvoice(b, account.worth) })
	}
}

func startResale(t *testing.T) *resale {
	haproxy := harness.NeedProgram(t, "haproxy")
	s := &resale{t: t, script: harness.InstallPrograms(t, "testdata/models")}
	s.model = &meteredModel{t: t, released: make(chan struct{}), accounts: map[string]modelAccount{}}
	upstream, sections := harness.Serve(t, s.model).URL, ""
	for _, o := range modelOffers {
		sections += o.settings(t, upstream)
	}
	// The delay is the default, which other tests shorten. The rate lets a customer spend a dollar within seconds.
	s.Cluster = harness.StartInitClusterWith(t, 3, sections, "SLUICE_HTTP__DRAIN_DELAY=2s", "SLUICE_LIMITS__API_KEY__LIMIT=10000")
	s.front = harness.StartProxy(t, s.Cluster, "haproxy.cfg", func(_, config string) *exec.Cmd { return exec.Command(haproxy, "-db", "-f", config) })
	made := harness.Response{Body: []byte(s.Operate(t, 1, "key", "create", "backend", "--scope", "*", "--output", "json"))}
	s.key, s.org = made.Field(t, "key"), made.Field(t, "organization_id")
	return s
}

// addBuyers adds a customer for each offer. Those with a balance get these credits.
func (s *resale) addBuyers(kind string, credits int) (buyers []modelBuyer) {
	post := func(path string, body harness.Object) harness.Response {
		return harness.Must(s.t, s.front, harness.Request{Method: "POST", Path: path, Key: s.key, Body: body}, http.StatusCreated)
	}
	for _, o := range modelOffers {
		b := modelBuyer{Client: o.client, URL: s.front + "/" + o.name, owner: kind + "-" + o.name, policy: o.name}
		b.Key = post("/api/v1/api-keys", harness.Object{"organization_id": s.org, "name": b.owner, "owner": b.owner}).Field(s.t, "key")
		if !o.quota {
			b.balance = "/api/v1/balances/" + post("/api/v1/balances", harness.Object{"policy": o.name, "owner": b.owner}).Field(s.t, "id")
			post(b.balance+"/grants", harness.Object{"amount": credits, "reference": "payment"})
		}
		buyers = append(buyers, b)
	}
	return buyers
}

// buy starts one of the habits in resale.test.js for all buyers.
func (s *resale) buy(habit string, buyers ...modelBuyer) {
	cmd := s.script("resale.test.js")
	cmd.Env = []string{"HOME=" + s.t.TempDir()} // the libraries must not find a developer's own keys and addresses
	s.t.Cleanup(s.buying.Wait)
	s.buying.Go(func() {
		began := time.Now()
		harness.RunNodeTests(s.t, cmd, harness.Object{"habit": habit, "buyers": buyers, "stopFile": filepath.Join(s.Dir, "stop")})
		s.t.Logf("the habit %s took %v", habit, time.Since(began))
	})
}

func (s *resale) awaitThinking(want int) {
	s.t.Helper()
	harness.Eventually(s.t, harness.UsagePatience, "the model has got all questions", func() error {
		if got := int(s.model.thinking.Load()); got != want {
			return fmt.Errorf("it works on %d, want %d", got, want)
		}
		return nil
	})
}

// restartAfter ends a node with a signal, starts it again, and waits until the balancer uses it.
func (s *resale) restartAfter(signal syscall.Signal, node int) {
	s.t.Helper()
	began := time.Now()
	s.SignalNodes(s.t, signal, node)
	select {
	case <-s.ByHand[node].Done:
	case <-time.After(slowAnswer + harness.StopWithin):
		s.t.Fatalf("node%d does not stop", node)
	}
	s.t.Logf("node%d was %v, and ended after %v", node, signal, time.Since(began))
	s.StartNode(s.t, node)
	harness.Eventually(s.t, 3*harness.ReadyWithin, "the balancer uses the node again", func() error {
		res, err := harness.Send(s.front, harness.Request{Path: "/readyz"})
		if err == nil && (res.Status != http.StatusOK || res.Header.Get("X-Served-By") != fmt.Sprint("node", node)) {
			err = fmt.Errorf("got %v from %s, want 200 from node%d", res, res.Header.Get("X-Served-By"), node)
		}
		return err
	})
}

// invoiceRow has the figures of a balance, a period or a row of a usage report.
type invoiceRow struct {
	Owner              string
	Units, Spent, Held int
	InDoubt            int `json:"in_doubt"`
}

// checkInvoice returns an error unless the buyer's balance or periods, and its usage report, have exactly these units.
func (s *resale) checkInvoice(b modelBuyer, units int) error {
	get := func(path string, into any) {
		if err := json.Unmarshal(harness.Must(s.t, s.front, harness.Request{Path: path, Key: s.key}, http.StatusOK).Body, into); err != nil {
			s.t.Fatal(err)
		}
	}
	var report, books struct{ Data []invoiceRow }
	usage := "/api/v1/organizations/" + s.org + "/usage"
	get(usage+"?by=owner&policy="+b.policy, &report)
	if b.balance == "" {
		get(usage+"/periods", &books)
	} else {
		books.Data = []invoiceRow{{Owner: b.owner}}
		get(b.balance, &books.Data[0])
	}
	var got invoiceRow
	for _, row := range append(report.Data, books.Data...) {
		if row.Owner == b.owner {
			got.Units += row.Units
			got.Spent += row.Spent
			got.Held += row.Held
			got.InDoubt += row.InDoubt
		}
	}
	if want := (invoiceRow{Units: units, Spent: units}); got != want {
		return fmt.Errorf("got %+v, want %+v", got, want)
	}
	return nil
}
