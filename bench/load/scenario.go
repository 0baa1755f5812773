package load

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync/atomic"

	"sluice/bench/apiclient"
	"sluice/bench/fixture"
	"sluice/bench/wire"
)

// Scenario is a kind of request.
type Scenario struct {
	Name     string
	Describe string
	unit     string // what its requests are called; "": requests
	needs    needs
	// make gives what one worker sends. m is what preparing has made.
	make func(l *Load, m *material, random *rand.Rand) operation
}

// needs are what a scenario has to have prepared.
type needs struct {
	tokens, accounts, keys bool
	manyKeys               bool // as many API keys as there are keys; otherwise a few
	manager                bool // a key that creates keys
	addresses              bool // by default from many
	admission              bool // the callers' organization must be a seller, or have a plan
	route                  bool // keys need the scopes of the route at Load.Path
}

// operation renders the requests of one worker and judges their answers.
type operation struct {
	// render appends a request; host is the target's.
	render func(b []byte, host string) []byte
	// judge says what an answer means; nil: by its status, any of 2xx being admitted.
	judge func(a wire.Answer) outcome
	// keep looks at an admitted answer's body, for what has to be taken away again.
	keep func(body []byte)
}

// outcome is what became of one request: admitted, refused by a limit, or a failure with its kind.
type outcome struct {
	refused bool
	kind    string
	err     error // of a failure without an answer
	status  int
}

// timedOut reports whether the request failed because the time for it was over.
func (o outcome) timedOut() bool {
	if o.kind != wire.KindTimeout && o.kind != wire.KindConnect {
		return false
	}
	var network net.Error
	return o.kind == wire.KindTimeout || errors.As(o.err, &network) && network.Timeout() || errors.Is(o.err, context.DeadlineExceeded)
}

func (o outcome) example() string {
	if o.err != nil {
		return o.err.Error()
	}
	return ""
}

// Mixed is the name of the scenario that mixes several others by weight.
const Mixed = "mixed"

// Scenarios returns all scenarios except Mixed.
func Scenarios() []Scenario {
	return []Scenario{
		{Name: "verify-jwt", Describe: "the forward-auth check with access tokens", needs: needs{tokens: true, admission: true}, make: verifyJWT, unit: "checks"},
		{Name: "verify-key", Describe: "the forward-auth check with API keys", needs: needs{keys: true, manyKeys: true, admission: true}, make: verifyKey, unit: "checks"},
		{Name: "verify-anonymous", Describe: "the forward-auth check without a credential: a 401 that spends the limit", needs: needs{addresses: true}, make: verifyAnonymous, unit: "checks"},
		{Name: "limits-check", Describe: "the check API, one check a request", needs: needs{keys: true}, make: limitsCheck, unit: "checks"},
		{Name: "login", Describe: "sign-in with a password", needs: needs{accounts: true, addresses: true}, make: login, unit: "sign-ins"},
		{Name: "register", Describe: "new accounts", needs: needs{addresses: true}, make: register, unit: "registrations"},
		{Name: "create-key", Describe: "new API keys", needs: needs{keys: true, manager: true}, make: createKey},
		{Name: "gateway", Describe: "a route to an upstream, with API keys", needs: needs{keys: true, manyKeys: true, route: true}, make: gateway},
	}
}

func scenarioNames() []string {
	var names []string
	for _, s := range Scenarios() {
		names = append(names, s.Name)
	}
	return names
}

func findScenario(name string) (Scenario, bool) {
	all := Scenarios()
	i := slices.IndexFunc(all, func(s Scenario) bool { return s.Name == name })
	if i < 0 {
		return Scenario{}, false
	}
	return all[i], true
}

// writer renders requests into a buffer from prepared parts.
type writer struct {
	first       string // request line, up to the Host header's value
	apiHost     string // replaces the target's host in requests with a body, which all call Sluice's API
	addresses   func(b []byte) []byte
	choose      chooser
	header      string   // line that the credential ends
	credentials []string // shared by all workers
}

func (l *Load) writer(method, path string, credentials []string, name string, random *rand.Rand) *writer {
	return &writer{
		first: method + " " + path + " HTTP/1.1\r\nHost: ", addresses: l.addresses(random), header: "\r\n" + name, credentials: credentials,
		apiHost: l.APIHost, choose: newChooser(len(credentials), l.Distribution, l.ZipfExponent, random),
	}
}

// head appends everything up to the last header, without its end.
func (w *writer) head(b []byte, host string) []byte {
	b = append(append(b, w.first...), host...)
	if len(w.credentials) > 0 {
		b = append(append(b, w.header...), w.credentials[w.choose()]...)
	}
	return w.addresses(b)
}

func (w *writer) bodyless(b []byte, host string) []byte {
	return append(w.head(b, host), "\r\n\r\n"...)
}

// withBody appends the rest of a request whose body is made by what it gets.
func (w *writer) withBody(b []byte, host string, body []byte) []byte {
	b = append(w.head(b, cmp.Or(w.apiHost, host)), "\r\nContent-Type: application/json\r\nContent-Length: "...)
	b = append(strconv.AppendInt(b, int64(len(body)), 10), "\r\n\r\n"...)
	return append(b, body...)
}

// Addresses are of 240.0.0.0/4, which no client has (RFC 1112, section 4), and begin at a place of the run's own, so that
// the next run finds limits untouched.
const addressSpace = 1 << 28

// addresses appends X-Forwarded-For with one of the run's addresses, or nothing if there are none.
func (l *Load) addresses(random *rand.Rand) func(b []byte) []byte {
	if l.Addresses == 0 {
		return func(b []byte) []byte { return b }
	}
	choose := newChooser(l.Addresses, l.Distribution, l.ZipfExponent, random)
	return func(b []byte) []byte {
		return appendAddress(append(b, "\r\nX-Forwarded-For: "...), l.address(choose()))
	}
}

// address is the i-th of the run.
func (l *Load) address(i int) uint32 {
	return 240<<24 + uint32((l.Seed%addressSpace+uint64(i))%(addressSpace-1))
}

func appendAddress(b []byte, a uint32) []byte {
	for shift := 24; shift >= 0; shift -= 8 {
		b = strconv.AppendUint(b, uint64(a>>shift&0xff), 10)
		if shift > 0 {
			b = append(b, '.')
		}
	}
	return b
}

func verifyJWT(l *Load, m *material, random *rand.Rand) operation {
	w := l.writer("GET", apiclient.CredentialCheck, m.tokens, "Authorization: Bearer ", random)
	return operation{render: w.bodyless}
}

func verifyKey(l *Load, m *material, random *rand.Rand) operation {
	w := l.writer("GET", apiclient.CredentialCheck, m.keys, "X-API-Key: ", random)
	return operation{render: w.bodyless}
}

func verifyAnonymous(l *Load, _ *material, random *rand.Rand) operation {
	w := l.writer("GET", apiclient.CredentialCheck, nil, "", random)
	return operation{render: w.bodyless, judge: judgeAnonymous}
}

// judgeAnonymous is byStatus for a check without a credential. That spends the address's limit, and gets a 401 whatever is left of it.
func judgeAnonymous(a wire.Answer) outcome {
	if a.Status == 401 && a.Limit > 0 {
		return outcome{status: a.Status, refused: a.UsedUp}
	}
	return byStatus(a)
}

func gateway(l *Load, m *material, random *rand.Rand) operation {
	w := l.writer("GET", l.Path, m.keys, "X-API-Key: ", random)
	return operation{render: w.bodyless, judge: judgeGateway}
}

var (
	errApplicationLimit = errors.New("the 429 comes from the application, not from a limit of Sluice: send fewer, or raise the application's limit")
	errPathNotFound     = errors.New("no route or no page has this --path (404). If the route has a host, use that name in --target")
)

// judgeGateway is byStatus for answers that may be the application's. Those have Sluice's limit headers too.
func judgeGateway(a wire.Answer) outcome {
	o := byStatus(a)
	switch {
	case o.refused && !bytes.Contains(a.Body, []byte(`"violated-policies":`)):
		return outcome{status: a.Status, kind: "status 429", err: errApplicationLimit}
	case a.Status == 404:
		o.err = errPathNotFound
	}
	return o
}

// limitsCheck asks about as many keys of the caller's own as there are API keys, chosen apart from these.
func limitsCheck(l *Load, m *material, random *rand.Rand) operation {
	check := l.Check
	if check == nil {
		check = &CheckRequest{
			Path: "/api/v1/limits/check", Head: fmt.Sprintf(`{"key":"%s-`, m.prefix), Tail: fmt.Sprintf(`","limit":%d,"window_seconds":%d}`, l.Limit, l.Window),
			Refused: `"allowed":false`,
		}
	}
	w := l.writer("POST", check.Path, m.keys, "X-API-Key: ", random)
	choose := newChooser(l.Keys, l.Distribution, l.ZipfExponent, random)
	refused := []byte(check.Refused)
	var body []byte
	return operation{
		render: func(b []byte, host string) []byte {
			body = strconv.AppendInt(append(body[:0], check.Head...), int64(choose()), 10)
			body = append(body, check.Tail...)
			return w.withBody(b, host, body)
		},
		judge: func(a wire.Answer) outcome {
			o := byStatus(a)
			if l.Check == nil && o.kind == "" && !o.refused && !bytes.Contains(a.Body, []byte(`"allowed":`)) {
				return outcome{status: a.Status, kind: "foreign answer", err: apiclient.ErrForeign}
			}
			o.refused = o.refused || bytes.Contains(a.Body, refused)
			return o
		},
	}
}

func login(l *Load, m *material, random *rand.Rand) operation {
	w := l.writer("POST", "/api/v1/auth/login", nil, "", random)
	choose := newChooser(len(m.signIns), l.Distribution, l.ZipfExponent, random)
	return operation{render: func(b []byte, host string) []byte { return w.withBody(b, host, m.signIns[choose()]) }}
}

func register(l *Load, m *material, random *rand.Rand) operation {
	w := l.writer("POST", "/api/v1/auth/register", nil, "", random)
	var body []byte
	return operation{
		render: func(b []byte, host string) []byte {
			n := m.registered.Add(1)
			body = append(append(body[:0], `{"username":"`...), m.prefix...)
			body = append(strconv.AppendInt(body, n, 10), `","email":"`...)
			body = append(append(body, m.prefix...), '.')
			body = append(strconv.AppendInt(body, n, 10), `@bench.example","password":"`...)
			body = append(append(body, m.password...), `"}`...)
			return w.withBody(b, host, body)
		},
		keep: func(body []byte) { m.newAccounts.keep(body, `"username":"`, `"token":"`) },
	}
}

// createKey makes keys that end within a day, should nobody take them away.
func createKey(l *Load, m *material, random *rand.Rand) operation {
	w := l.writer("POST", "/api/v1/api-keys", m.managers, "X-API-Key: ", random)
	body := fmt.Appendf(nil, `{"name":"bench run","organization_id":%q,"scopes":[%q],"environment":"test","expires_at":%q}`, m.organization, fixture.Scope, m.expires)
	return operation{
		render: func(b []byte, host string) []byte { return w.withBody(b, host, body) },
		keep:   func(body []byte) { m.newKeys.keep(body, `"id":"`) },
	}
}

// byStatus is what an answer means whose body tells nothing.
func byStatus(a wire.Answer) outcome {
	switch {
	case a.Status >= 200 && a.Status < 300:
		return outcome{status: a.Status}
	case a.Status == 429:
		return outcome{status: a.Status, refused: true}
	}
	return outcome{status: a.Status, kind: "status " + strconv.Itoa(a.Status)}
}

// harvest is what the measured requests have made, for cleaning up. It is safe for concurrent use.
type harvest struct {
	list    chan []string
	dropped atomic.Int64
}

// harvestSize is how much of what a run makes can be taken away one by one.
const harvestSize = 50_000

func newHarvest() *harvest { return &harvest{list: make(chan []string, harvestSize)} }

// keep notes the text behind each mark.
func (h *harvest) keep(body []byte, marks ...string) {
	texts := make([]string, len(marks))
	for i, mark := range marks {
		_, rest, found := bytes.Cut(body, []byte(mark))
		text, _, ended := bytes.Cut(rest, []byte(`"`))
		if !found || !ended {
			h.dropped.Add(1)
			return
		}
		texts[i] = string(text)
	}
	select {
	case h.list <- texts:
	default:
		h.dropped.Add(1)
	}
}
