package clustertest_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"sluice/node/adminapi"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

const selfServiceShop = `
plans.hobby = { limit = 100000, window = "1m" }
routes = [{ name = "admin", path = "/admin", rules = [{ methods = ["*"], scopes = ["admin:write"] }] }]
limits.policies = [
  { name = "monthly", by = ["owner"], plans = ["hobby"], window = "month", limit = 30 },
  { name = "credits", by = ["owner"], routes = ["admin"], algorithm = "balance" },
]
`

type createdKey struct{ ID, Key string }

func customersKey(t *testing.T, m *nodetest.Member, u nodetest.User, owner any) (key createdKey) {
	t.Helper()
	body := map[string]any{"name": "k", "organization_id": u.Org, "scopes": []string{"*"}, "owner": owner}
	nodetest.Exchange(t, "POST", nodetest.PublicURL(m)+"/api/v1/api-keys", u.Token, body, &key, 201)
	return key
}

// operatorsWarnings makes an operator's change, and returns its warnings.
func operatorsWarnings(t *testing.T, m *nodetest.Member, path string, body any) string {
	t.Helper()
	status, header, answer := nodetest.Send(t, "POST", nodetest.AdminURL(m)+path, "", body)
	if status >= 300 {
		t.Fatalf("%s: %d %s", path, status, answer)
	}
	return strings.Join(header.Values(adminapi.WarningHeader), "\n")
}

func checkStatus(t *testing.T, m *nodetest.Member, query, credential string) int {
	t.Helper()
	status, _, _ := nodetest.Send(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/verify?anonymous=deny"+strings.Replace(query, "?", "&", 1), credential, nil)
	return status
}

// waitForPeriods waits until an organization has these periods, each as "owner spent".
func waitForPeriods(t *testing.T, m *nodetest.Member, org string, want ...string) {
	t.Helper()
	nodetest.WaitFor(t, "the periods", func() error {
		var periods struct {
			Data []struct {
				Owner string
				Spent int
			}
		}
		_, _, body := nodetest.Send(t, "GET", nodetest.AdminURL(m)+"/usage/periods?policy=monthly&organization_id="+org, "", nil)
		if err := json.Unmarshal(body, &periods); err != nil {
			return err
		}
		var got []string
		for _, p := range periods.Data {
			got = append(got, fmt.Sprint(p.Owner, " ", p.Spent))
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			return fmt.Errorf("got %s, want %q", body, want)
		}
		return nil
	})
}

func TestSelfService_OneQuotaAndOneInvoiceOnThreeNodes(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous))
	m := c.Members[0]
	version := put(t, m, 0, selfServiceShop).Version
	var acme createdKey
	nodetest.Exchange(t, "POST", nodetest.AdminURL(m)+"/keys", "", map[string]any{"name": "k", "owner": "acme"}, &acme, 200)
	operatorsWarnings(t, m, "/organizations/"+state.DefaultOrgID+"/owners/acme", map[string]string{"plan": "hobby"})
	sell := func() {
		for _, m := range c.Members {
			nodetest.WaitCaughtUp(t, m.Node, c.Members[c.Leader()].Node)
			if status := checkStatus(t, m, "", acme.Key); status != 200 {
				t.Fatalf("the seller's customer gets %d", status)
			}
		}
	}
	sell()
	put(t, m, version, selfServiceShop+"scopes.self_service = []")

	u := nodetest.SignUp(t, m, "cust")
	operatorsWarnings(t, m, "/organizations/"+u.Org+"/plan", map[string]string{"plan": "hobby"})
	var second struct{ Token string }
	nodetest.Exchange(t, "POST", nodetest.PublicURL(m)+"/api/v1/auth/login", "", map[string]string{"username": u.Name, "password": "a fine long password"}, &second, 200)
	credentials := []string{u.Token, second.Token, customersKey(t, m, u, nil).Key, customersKey(t, m, u, "acme").Key, customersKey(t, m, u, "fresh").Key}
	sell()
	admitted := 0
	// A busy node may fail to get its units in time, so rounds repeat until the quota is used up everywhere.
	nodetest.WaitFor(t, "the quota is used up", func() error {
		refused := 0
		for _, m := range c.Members {
			for _, credential := range credentials {
				switch checkStatus(t, m, "", credential) {
				case http.StatusOK:
					admitted++
				case http.StatusTooManyRequests:
					refused++
				}
			}
		}
		if admitted < 30 || (admitted == 30 && refused < len(c.Members)*len(credentials)) {
			return fmt.Errorf("%d requests were admitted", admitted)
		}
		return nil
	})
	if admitted != 30 {
		t.Errorf("%d requests were admitted, want the quota of 30", admitted)
	}
	waitForPeriods(t, m, u.Org, u.Org+" 30")
	waitForPeriods(t, m, state.DefaultOrgID, "acme 6")

	for step, want := range []int{http.StatusForbidden, http.StatusOK, http.StatusForbidden} {
		operatorsWarnings(t, m, "/organizations/"+u.Org+"/seller", map[string]bool{"seller": step == 1})
		operatorsWarnings(t, m, "/organizations/"+u.Org+"/plan", map[string]string{"plan": ""})
		for _, at := range c.Members {
			nodetest.WaitCaughtUp(t, at.Node, c.Members[c.Leader()].Node)
			for _, credential := range credentials {
				if got := checkStatus(t, at, "?scope=admin:write", credential); got != want {
					t.Errorf("change %d of the seller: got %d, want %d", step, got, want)
				}
			}
		}
	}
}

// The preview and an apply name the scopes that keys and sessions lose. set-seller also names the periods and balances.
func TestSelfService_LossesAreNamed(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]
	version := put(t, m, 0, selfServiceShop).Version
	u, seller := nodetest.SignUpSeller(t, m, "cust"), nodetest.SignUpSeller(t, m, "seller")
	var key createdKey
	for _, who := range []nodetest.User{seller, u} {
		operatorsWarnings(t, m, "/organizations/"+who.Org+"/plan", map[string]string{"plan": "hobby"})
		operatorsWarnings(t, m, "/balances", map[string]string{"organization_id": who.Org, "policy": "credits", "owner": "acme"})
		key = customersKey(t, m, who, "acme")
		checkStatus(t, m, "", key.Key)
		waitForPeriods(t, m, who.Org, "acme 1")
	}
	scopes := []string{"Sessions for " + u.Org + " lose the scopes of the route admin", u.Org + ": the key " + key.ID + " loses the scopes * at routes"}
	owners := []string{
		"one counter for all keys and sessions of each of these organizations: " + u.Org,
		u.Org + `: the running period of monthly for the owner "acme" stops counting`,
		u.Org + `: no request spends the balance credits of the owner "acme"`,
		`counts for the owner "` + u.Org,
	}
	wantLosses := func(what, got string, losses []string) {
		t.Helper()
		for _, want := range losses {
			if at := strings.Index(got, want); at < 0 || !strings.Contains(got[:at], "sluice org set-seller") {
				t.Errorf("%s: got\n%s\nwant the offer of set-seller, and then %q", what, got, want)
			}
		}
		if strings.Contains(got, seller.Org) {
			t.Errorf("%s names the seller: %s", what, got)
		}
	}
	setSeller := func(on bool) string {
		return operatorsWarnings(t, m, "/organizations/"+u.Org+"/seller", map[string]bool{"seller": on})
	}
	wantLosses("set-seller --off with all scopes", setSeller(false), owners)
	var preview adminapi.SelfServicePreview
	nodetest.Exchange(t, "POST", nodetest.AdminURL(m)+"/settings/self-service/preview", "", adminapi.SelfServiceQuestion{Scopes: []string{}}, &preview, 200)
	wantLosses("the preview", strings.Join(preview.Notes, "\n"), scopes)
	if status := checkStatus(t, m, "?scope=admin:write", u.Token); status != 200 {
		t.Errorf("after the preview: got %d, want no change", status)
	}
	wantLosses("an apply", strings.Join(put(t, m, version, selfServiceShop+"scopes.self_service = []").Notes, "\n"), scopes)

	checkStatus(t, m, "", key.Key)
	waitForPeriods(t, m, u.Org, "acme 1", u.Org+" 2")
	got := setSeller(true)
	for _, want := range []string{"pass the scopes of the route admin, and can name any owner", `period of monthly for the owner "` + u.Org, `counts for the owner "acme"`} {
		if !strings.Contains(got, want) {
			t.Errorf("set-seller: got %s, want %q", got, want)
		}
	}
	wantLosses("set-seller --off", setSeller(false), slices.Concat(scopes, owners))
}
