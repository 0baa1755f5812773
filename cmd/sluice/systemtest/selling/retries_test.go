package selling

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"sluice/authapi/billing/prepaid"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// A buyer sends requests with a customer's key until end is called. Each request was served, or has failed, or was refused.
type buyer func(key string) (end func() (served, failed int64))

func buyerThrough(url string) buyer {
	return func(key string) func() (int64, int64) {
		var served, failed atomic.Int64
		var ended atomic.Bool
		var callers sync.WaitGroup
		for range 8 {
			callers.Go(func() {
				for pace := time.Tick(20 * time.Millisecond); !ended.Load(); <-pace {
					if res, err := harness.Send(url, harness.Request{Path: "/app", Key: key}); err == nil && res.Status == http.StatusOK {
						served.Add(1)
					} else {
						failed.Add(1)
					}
				}
			})
		}
		return func() (int64, int64) {
			ended.Store(true)
			callers.Wait()
			return served.Load(), failed.Load()
		}
	}
}

// buyerWith runs a service of testdata/retries.
func buyerWith(t *testing.T, s *weatherShop, deadlineMillis string, command ...string) buyer {
	return func(key string) func() (int64, int64) {
		var out bytes.Buffer
		cmd := exec.CommandContext(t.Context(), command[0], slices.Concat(command[1:], []string{s.key, key, deadlineMillis}, s.URLs)...)
		cmd.Stdout, cmd.Stderr = &out, os.Stderr
		in, err := cmd.StdinPipe()
		if err := errors.Join(err, cmd.Start()); err != nil {
			t.Fatal(err)
		}
		return func() (served, failed int64) {
			err := errors.Join(in.Close(), cmd.Wait())
			if _, scanErr := fmt.Sscan(out.String(), &served, &failed); err != nil || scanErr != nil {
				t.Errorf("%v said %q: %v", command, &out, err)
			}
			return served, failed
		}
	}
}

// buildServices returns the commands of the services in testdata/retries.
func buildServices(t *testing.T) map[string][]string {
	dir := t.TempDir()
	clients, err := filepath.Abs("../../../../deploy/clients")
	if err != nil {
		t.Fatal(err)
	}
	const script = `cp -r testdata/retries/* "$2"/typescript/{src,package*.json,tsconfig.json} "$1" && cd "$1"
		npm ci --ignore-scripts --no-audit --no-fund && node_modules/.bin/tsc
		go mod init service && go mod edit -require sluice/deploy/clients/go@v0.0.0 -replace sluice/deploy/clients/go="$2/go" && go build -o service .`
	if out, err := exec.CommandContext(t.Context(), "bash", "-ec", script, "build", dir, clients).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return map[string][]string{"Go": {filepath.Join(dir, "service")}, "Node.js": {harness.NeedProgram(t, "node"), filepath.Join(dir, "service.mjs")}}
}

// TestRetries_BillNothingTwice_Long pauses and kills nodes under load. A kill may leave requests unbilled, which would hide others that are
// billed twice. So the pauses and the kills have their own customers.
func TestRetries_BillNothingTwice_Long(t *testing.T) {
	longtest.Skip(t)
	harness.NeedProgram(t, "npm")
	app := harness.StartApp(t)
	c := harness.Control{Cluster: harness.StartInitCluster(t, 3, "SLUICE_TRUSTED_PROXIES=127.0.0.1"), T: t}
	c.ApplySettings(t, `
limits.api_key.limit = 100000000
limits.anonymous.limit = 100000000
limits.policies = [
  { name = "credits", algorithm = "balance", by = ["owner"], routes = ["app"] },
  { name = "year", by = ["owner"], routes = ["app"], limit = 100000000, window = "year" },
]
routes = [
  { name = "app", path = "/app", rules = [{ methods = ["*"] }] },
  { name = "open", path = "/open", rules = [{ methods = ["GET"], anonymous = true }] },
]`)
	made := harness.Response{Body: []byte(c.Operate(t, 1, "key", "create", "backend", "--scope", "*", "--output", "json"))}
	s := &weatherShop{Control: c, front: c.URLs[0], key: made.Field(t, "key"), org: made.Field(t, "organization_id")}
	buyers := map[string]buyer{}
	for _, kind := range harness.ProxyFiles() {
		if kind.Name == "nginx" || kind.Name == "HAProxy" {
			buyers[kind.Name] = buyerThrough(kind.Start(t, &harness.Protected{Cluster: c.Cluster, App: app}, false))
		}
	}
	for language, command := range buildServices(t) {
		buyers[language], buyers[language+" with deadlines"] = buyerWith(t, s, "0", command...), buyerWith(t, s, "200", command...)
	}
	if len(buyers) != 6 {
		t.Fatalf("got %d buyers, want two proxies and four services", len(buyers))
	}
	s.buyDuring(buyers, 30, func(node int) {
		c.Signal(syscall.SIGSTOP, node)
		<-time.After(2500 * time.Millisecond)
		c.Signal(syscall.SIGCONT, node)
	})
	s.buyDuring(buyers, 20, func(node int) {
		c.Signal(syscall.SIGKILL, node)
		<-c.ByHand[node].Done
		c.StartNode(t, node)
	})
}

// buyDuring gives each buyer a customer, causes faults at the nodes in turn, and compares the books.
func (s *weatherShop) buyDuring(buyers map[string]buyer, faults int, cause func(node int)) {
	t := s.T
	owners, balances, ends := map[string]string{}, map[string]string{}, map[string]func() (int64, int64){}
	for name, buy := range buyers {
		var key string
		owners[name] = harness.Unique("cus")
		key, balances[name] = s.prepay(owners[name])
		s.Operate(t, 1, "balance", "grant", path.Base(balances[name]), "100000000", "--reference", "plenty")
		ends[name] = buy(key)
	}
	for i := range faults {
		cause(1 + i%3)
		s.WaitReadyz(t, 1+i%3, 3*harness.ReadyWithin)
		<-time.After(300 * time.Millisecond)
	}
	for name, end := range ends {
		served, failed := end()
		var balance prepaid.Balance
		var owner struct {
			Quotas []struct{ Limit, Remaining int64 }
		}
		harness.Eventually(t, harness.ReadyWithin, "all nodes have told", func() error {
			get := func(resource string, into any) error {
				return json.Unmarshal(harness.Must(t, s.front, harness.Request{Path: "/api/v1" + resource, Key: s.key}, http.StatusOK).Body, into)
			}
			err := errors.Join(get("/balances/"+path.Base(balances[name]), &balance), get("/organizations/"+s.org+"/owners/"+owners[name], &owner))
			if err != nil || !balance.Complete || balance.Held > 0 || len(owner.Quotas) != 1 {
				return fmt.Errorf("got %+v and %+v: %w", balance, owner, err)
			}
			return nil
		})
		used := owner.Quotas[0].Limit - owner.Quotas[0].Remaining
		outcome := fmt.Sprintf("%s, %d faults: %d served, %d failed; %d credits and %d of the quota billed", name, faults, served, failed, balance.Spent, used)
		t.Log(outcome)
		// A call that has failed may be billed once, if its response had left.
		if billed := max(balance.Spent, used); billed > served+failed || min(balance.Spent, used) < served*99/100 || served < 100 {
			t.Error(outcome)
		}
	}
}
