package gateway_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/traffic/requestlog"
)

func TestDefaultCosts_HaveACauseAndARequest(t *testing.T) {
	t.Parallel()
	for cause, run := range map[string]func(*billingFixture){
		"stated no cost":   responds(200, status(200)),
		"not asked":        (*billingFixture).sendUnreadable,
		"unfinished":       responds(200, events(opening+output), hangUp),
		"max_answer_bytes": bounded(responds(502, inChunks(usageOf40))),
	} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			s := newBillingFixture(t)
			responds(200, costing("30"))(s)
			paidAsStated := s.awaitRecords(1)[0].RequestID
			s.Clock.Advance(9 * time.Minute)
			run(s)
			id := slices.DeleteFunc(s.awaitRecords(2), func(r requestlog.Record) bool { return r.RequestID == paidAsStated })[0].RequestID
			got := s.Server.Gateway.DefaultCosts()
			if len(got) != 1 || got[0].Requests != 2 || got[0].Defaults != 1 || got[0].RequestID != id || !strings.Contains(got[0].Cause, cause) {
				t.Errorf("got %+v, want one of two requests, with the id %s", got, id)
			}
			s.Clock.Advance(10 * time.Minute)
			if got := s.Server.Gateway.DefaultCosts(); got != nil {
				t.Errorf("ten minutes later, got %+v, want nothing", got)
			}
		})
	}
}

func TestDefaultCosts_LogTagsThatMissTheirRow(t *testing.T) {
	t.Parallel()
	const warning = "a response has matched no price with tags"
	for name, tt := range map[string]struct {
		run  func(*billingFixture)
		want string
	}{
		"a longer tag":   {says(`{"model":"tiny-2026","n":1}`), `add \"tiny-2026\" to the tags`},
		"a tag with a *": {says(`{"model":"tiny*","n":1}`), "why the upstream sends"},
		"no tag":         {says(`{"response":{"model":"tiny"},"n":1}`), `tag_field = \"model|response.model|message.model\"`},
		"a listed tag":   {says(`{"model":"tiny","n":1}`), ""},
		"a wildcard":     {says(`{"model":"small-x1","n":1}`), ""},
		"another tag":    {says(`{"model":"big","n":1}`), ""},
		"an error":       {responds(400, status(400)), ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newBillingFixture(t)
			s.setPrices("priced", modelRows)
			tt.run(s)
			tt.run(s)
			s.awaitRecords(2)
			want := min(len(tt.want), 1)
			if got := s.log.count(warning); got != want || s.log.count(tt.want) == 0 {
				t.Errorf("got %d warnings, want %d with %s", got, want, tt.want)
			}
		})
	}
}
