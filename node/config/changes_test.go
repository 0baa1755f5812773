package config

import (
	"strings"
	"testing"

	"sluice/node/base/finding"
)

const (
	sameUpstream = "upstream = 'http://127.0.0.1:1'\n"
	catchAll     = "[[routes]]\nname = 'app'\npath = '/'\nrules = [{ methods = ['*'] }]\n" + sameUpstream
	credits      = "[[limits.policies]]\nname = 'credits'\nalgorithm = 'balance'\nby = ['owner']\nroutes = ['r']\n"
	byTokens     = credits + "cost_fields = ['usage.input_tokens', 'usage.output_tokens']\n"
)

// childAt returns the route r below catchAll.
func childAt(path, more string) string {
	return "[[routes]]\nname = 'r'\nparent = 'app'\npath = '" + path + "'\n" + more + "\n"
}

type changeCases map[string]struct{ before, after, want string }

// run checks that each change has one finding with the word about, or none if want is "". The next change must have it only if it lasts.
func (cases changeCases) run(t *testing.T, about string, lasts bool) {
	t.Helper()
	own := loadWith(t, catchAll)
	for name, tt := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			findings := func(before string) (texts []string) {
				for _, text := range finding.Texts(Check(Inputs{Own: &own, Before: mustOverlay(t, own, before), Live: mustOverlay(t, own, tt.after)})) {
					if strings.Contains(text, about) {
						texts = append(texts, text)
					}
				}
				return texts
			}
			if got := findings(tt.before); len(got) != min(len(tt.want), 1) || !strings.Contains(strings.Join(got, ""), tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
			if got := findings(tt.after); got != nil && !lasts {
				t.Errorf("the next change: got %q, want nothing", got)
			}
		})
	}
}

func TestTestKeys_TheFirstRuleForThemNamesTheOtherRoutes(t *testing.T) {
	t.Parallel()
	staging := childAt("/staging", "rules = [{ methods = ['*'], environments = ['test'] }]")
	with := func(more string) string { return strings.Replace(catchAll, "['*']", "['*'], "+more, 1) }
	changeCases{
		"first":     {catchAll, catchAll + staging, `still pass the route app, as in GET /. If they should not, write environments = ["live"]`},
		"cured":     {before: catchAll, after: with("environments = ['live']") + staging},
		"decided":   {before: catchAll, after: with("environments = ['live', 'test']") + staging},
		"anonymous": {before: catchAll, after: with("anonymous = true") + staging},
		"only live": {before: catchAll, after: catchAll + strings.Replace(staging, "'test'", "'live'", 1)},
	}.run(t, "Test keys", false)
}

func TestUnpaidRoutes_BesideCostsFromResponses(t *testing.T) {
	t.Parallel()
	const post = "rules = [{ methods = ['POST'] }]\n"
	sold := childAt("/v1/messages", post)
	data := strings.Replace(catchAll, "'/'", "'/data'", 1) + "[[limits.policies]]\nname = 'calls'\nby = ['owner']\nlimit = 100\nwindow = 'month'\nroutes = ['app']\n"
	changeCases{
		"catch-all":        {catchAll, catchAll + sold + byTokens, "POST /x reaches the same upstream for free, through the route app."},
		"header":           {catchAll + sold + credits, catchAll + sold + credits + "cost_header = 'X-Cost'", "through the route app."},
		"fixed price":      {before: catchAll, after: catchAll + sold + credits + "prices = [{ cost = 100 }]"},
		"another upstream": {before: catchAll, after: catchAll + sold + "upstream = 'http://127.0.0.1:2'\n" + byTokens},
		"only GET":         {before: catchAll, after: strings.Replace(catchAll, "'*'", "'GET'", 1) + sold + byTokens},
		"other callers":    {before: catchAll, after: strings.Replace(catchAll, "['*']", "['*'], scopes = ['events:read']", 1) + sold + byTokens},
		"exact":            {before: catchAll, after: catchAll + "exact = true\n" + strings.Replace(sold, "parent = 'app'\n", sameUpstream, 1) + byTokens},
		"two products":     {before: data, after: data + strings.Replace(sold, "parent = 'app'\n", sameUpstream, 1) + byTokens},
		"both are paid":    {before: catchAll, after: catchAll + sold + strings.Replace(byTokens, "['r']", "['app']", 1)},
	}.run(t, "for free", false)
}

func TestPrices_StreamsStateTheirInputElsewhere(t *testing.T) {
	t.Parallel()
	at := func(path, more, alternative string) string {
		return catchAll + childAt(path, "rules = [{ methods = ['POST'] }]\n"+more) + strings.Replace(byTokens, "input_tokens", "input_tokens"+alternative, 1)
	}
	const ofMessages, ofResponses = "|message.usage.input_tokens", "|response.usage.input_tokens"
	changeCases{
		"messages":        {after: at("/v1/messages", "exact = true", ""), want: `"usage.input_tokens` + ofMessages + `"`},
		"responses":       {after: at("/v1/responses", "", ofMessages), want: `"usage.input_tokens` + ofResponses + `"`},
		"prefix":          {after: at("/v1", "", ""), want: "POST /v1/messages"},
		"in a row":        {after: at("/v1", "", ofMessages) + "prices = [{ tags = ['a'], cost_fields = ['usage.input_tokens'] }]", want: ofMessages},
		"cured":           {after: at("/v1/messages", "", ofMessages)},
		"prefix, decided": {after: at("/v1", "", ofResponses)},
		"another path":    {after: at("/v1/images", "exact = true", "")},
		"input is free":   {after: at("/v1/messages", "", "") + "cost_per_million = [0, 5]"},
	}.run(t, "for its input", true)
}
