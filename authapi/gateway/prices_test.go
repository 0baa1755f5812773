package gateway_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
)

const fixedPrice = 77

var (
	fixedRows = []price.Row{{Routes: []string{"slow"}, Cost: new(int64(1))}, {Routes: []string{"llm"}, Cost: new(int64(fixedPrice))}}
	freeRows  = []price.Row{{Cost: new(int64(0))}}
	modelRows = []price.Row{
		{Routes: []string{"slow"}, Tags: []string{"*"}, Cost: new(int64(1))},
		{Tags: []string{"small-x"}, Cost: new(int64(fixedPrice))},
		{Tags: []string{"tiny", "small*"}, PerMillion: []int64{2e6}, Default: 90, Hold: 1},
		{Tags: []string{"cached"}, Fields: []string{"n", "c"}, PerMillion: []int64{3e6, -2.5e6}},
		{Routes: []string{"llm"}, PerMillion: []int64{10e6}, Hold: 500},
		{Tags: []string{"late"}, Cost: new(int64(1))},
	}
	pictureRows = []price.Row{{Tags: []string{"small"}, Cost: new(int64(fixedPrice))}, {Cost: new(int64(highCost))}}
)

// setPrices gives rows to the policies whose names have this prefix.
func (s *billingFixture) setPrices(prefix string, rows []price.Row) {
	live := s.live
	live.Routes, live.Limit.Policies = billingRoutes(s.T, live.Routes[0].Upstream), billingPolicies("500")
	live.Routes[0].TagField, live.Routes[0].TagHeader = "model", "X-Model"
	for i := range live.Limit.Policies {
		if p := &live.Limit.Policies[i]; strings.HasPrefix(p.Name, prefix) {
			p.Prices = rows
		}
	}
	if err := s.Server.SetLive(live); err != nil {
		s.T.Fatal(err)
	}
}

func says(body string) func(*billingFixture) {
	return responds(200, respondAs("application/json", body))
}

const smallOpening = "data: {\"type\":\"message_start\",\"model\":\"small\",\"n\":10}\n\n"

func (s *billingFixture) stopAfterTag() {
	s.upstream(events(smallOpening), s.pause)
	body := s.response(s.begin("POST", "/llm", withBody), "POST").Body
	if _, err := io.ReadFull(body, make([]byte, len(smallOpening))); err != nil {
		s.T.Fatal(err)
	}
	s.stop()
}

func (s *billingFixture) leaveBeforeTag() {
	s.beginStream(strings.Repeat(output, 5000) + smallOpening + closing).Close()
	s.resume()
}

func (s *billingFixture) changePricesDuringResponse() {
	running := s.beginStream(smallOpening + closing)
	s.setPrices("priced", fixedRows)
	s.resume()
	io.Copy(io.Discard, running)
}

func asks(check apitest.Object) func(*billingFixture) {
	return func(s *billingFixture) {
		check["credential"], check["route"], check["method"] = s.key, "llm", "POST"
		s.hold, _ = s.VerifyKey(s.service, check)["hold_id"].(string)
	}
}

// settlesAfterChange holds less than the fixed price, and settles when that price is gone.
func settlesAfterChange(cost int64) func(*billingFixture) {
	return func(s *billingFixture) {
		asks(apitest.Object{"hold": 1})(s)
		if held := s.Statement(balanceOf("priced_balance")).Held; held != fixedPrice {
			s.T.Errorf("%d units are held, want the price", held)
		}
		s.setPrices("priced", freeRows)
		s.wantStatus(s.settle(cost), 200)
	}
}

func forwardAuth(query string) func(*billingFixture) {
	return func(s *billingFixture) {
		s.Want(s.Send("GET", "/api/v1/auth/verify"+query, s.key, nil, "X-Forwarded-Method", "POST", "X-Forwarded-Uri", "/llm"), 200, "")
	}
}

func TestPrices(t *testing.T) {
	t.Parallel()
	tagHeader := func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Model", "small") }
	belowPrice := bill{routeCost, routeCost, statedCost, fixedPrice, fixedPrice, fixedPrice, 0}
	for name, tt := range map[string]struct {
		rows []price.Row
		run  func(*billingFixture)
		want bill
	}{
		"a whole tag":                     {modelRows, says(`{"model":"tiny","n":30}`), served(60)},
		"a prefix, after the fields":      {modelRows, says(`{"n":30,"model":"small-1"}`), served(60)},
		"the first row wins":              {modelRows, says(`{"model":"small-x","n":30}`), served(fixedPrice)},
		"an unknown tag":                  {modelRows, says(`{"model":"tiny-1","n":30}`), served(300)},
		"no tag":                          {modelRows, says(`{"n":30}`), served(300)},
		"a row after one without tags":    {modelRows, says(`{"model":"late","n":30}`), served(300)},
		"no row matches":                  {modelRows[:3], says(`{"model":"large","n":30}`), served(30)},
		"a discount":                      {modelRows, says(`{"model":"cached","n":30,"c":21}`), served(38)},
		"a discount above the cost":       {modelRows, says(`{"model":"cached","n":30,"c":99}`), served(0)},
		"the default of a tag":            {modelRows, says(`{"model":"small"}`), served(90)},
		"a hold is not the default":       {modelRows, says(`{}`), served(defaultCost)},
		"an error":                        {modelRows, responds(400, status(400)), served(routeCost)},
		"a stop after the tag":            {modelRows, (*billingFixture).stopAfterTag, served(2 * openingCost)},
		"a stop before the tag":           {pictureRows, duringResponse((*billingFixture).stop), served(0)},
		"a kill":                          {modelRows, duringResponse((*billingFixture).kill), bill{5, 5, 5, 500, 0, 0, 1}},
		"a change during the answer":      {modelRows, (*billingFixture).changePricesDuringResponse, served(2 * statedCost)},
		"a fixed price":                   {fixedRows, says(`{"n":30}`), served(fixedPrice)},
		"a fixed price is refunded":       {fixedRows, responds(500, status(500)), bill{}},
		"a fixed price by a header":       {pictureRows, responds(200, tagHeader), served(fixedPrice)},
		"a fixed price without a tag":     {pictureRows, says(`{}`), served(highCost)},
		"the client leaves before a tag":  {pictureRows, (*billingFixture).leaveBeforeTag, served(fixedPrice)},
		"free":                            {freeRows, says(`{"n":30}`), served(0)},
		"forward auth":                    {fixedRows, forwardAuth(""), served(fixedPrice)},
		"forward auth raises the price":   {fixedRows, forwardAuth("?cost=99"), bill{99, 99, 99, 99, 99, 99, 0}},
		"verify":                          {pictureRows, asks(apitest.Object{}), served(highCost)},
		"verify with a tag":               {pictureRows, asks(apitest.Object{"tag": "small"}), served(fixedPrice)},
		"verify with a lower cost":        {fixedRows, asks(apitest.Object{"cost": statedCost}), belowPrice},
		"verify with a higher cost":       {fixedRows, asks(apitest.Object{"cost": highCost}), stated(highCost)},
		"verify with a cost, though free": {freeRows, asks(apitest.Object{"cost": highCost}), stated(highCost)},
		"settled below the price":         {fixedRows, settlesAfterChange(statedCost), belowPrice},
		"settled above the price":         {fixedRows, settlesAfterChange(highCost), stated(highCost)},
		"released":                        {fixedRows, settlesAfterChange(0), stated(0)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newBillingFixture(t)
			s.setPrices("priced", tt.rows)
			tt.run(s)
			apitest.WaitFor(t, func() error { return s.check("admitted", tt.want) })
		})
	}
}

// All policies of setPrices refund a 500, so a node that dies before the status must bill nothing.
func TestPrices_AKillBillsNoPriceThatMayBeRefunded(t *testing.T) {
	t.Parallel()
	s := newBillingFixture(t)
	s.setPrices("priced", fixedRows)
	beforeResponse((*billingFixture).kill)(s)
	apitest.WaitFor(t, func() error {
		got := bill{rate: s.units("rate"), quota: s.units("quota"), pricedQuota: s.units("priced_quota"), pricedBalance: s.units("priced_balance")}
		if want := (bill{rate: routeCost}); got != want {
			return fmt.Errorf("usage has %+v, want %+v", got, want)
		}
		return nil
	})
	if got := s.Advances("priced_quota", billingQuota, "org_1"); got != fixedPrice {
		t.Errorf("the running request has an advance of %d, want its price", got)
	}
}

func TestPrices_ALimitOfRequestsTakesNoStatedCost(t *testing.T) {
	t.Parallel()
	s := newBillingFixture(t)
	s.setPrices("quota", fixedRows)
	asks(apitest.Object{"cost": highCost})(s)
	asks(apitest.Object{"hold": advance})(s)
	s.wantStatus(s.settle(highCost), 200)
	if got := s.counted(); got.quota != 2*fixedPrice || got.pricedBalance != 2*highCost {
		t.Errorf("got %+v, want the price twice in the quota, and the cost twice in the balance", got)
	}
}

func TestPrices_ADeniedRequestPaysNoPrice(t *testing.T) {
	t.Parallel()
	s := newBillingFixture(t)
	s.setPrices("priced", fixedRows)
	s.wantStatus(s.send("DELETE", "/llm"), 403)
	apitest.WaitFor(t, func() error { return s.check("failed", onlyRates) })
}

func TestPrices_ASpellingCannotChooseThePrice(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, status(200), func(c *authapi.Config, r *route.Route) {
		apitest.TrustLoopback(c)
		apitest.UseLog(t, c)
		free := *r
		free.Name, free.PathPrefix = "free", r.PathPrefix+"/free"
		p := apitest.Balance("credits", policy.ByOrganization)
		p.Prices = []price.Row{{Routes: []string{"free"}, Cost: new(int64(0))}}
		c.Routes, c.Limit.Policies = append(c.Routes, free), []policy.Policy{p}
	})
	key := e.PutKey(nil, "*")
	for path, code := range map[string]string{"/free": "", "/a": "insufficient_balance", "/FREE": "invalid_path", "/free/../a": "invalid_path"} {
		for way, a := range e.EveryWay("GET", "/api/v1/events"+path, "X-API-Key", key) {
			if (a.Status == 200) != (code == "") || !strings.Contains(a.Body, code) {
				t.Errorf("%s by %s: got %d %s, want %q", path, way, a.Status, a.Body, code)
			}
		}
	}
}
