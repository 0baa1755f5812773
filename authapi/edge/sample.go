package edge

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/apiconfig"
	"sluice/authapi/credential"
	"sluice/authapi/edge/browser"
	"sluice/authapi/edge/conn"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/limiter"
)

// This file takes made-up requests through the checks of real ones. Start with [NewSampler].

// Sampler decides made-up requests with an Edge of its own, which it never hands out. That Edge has no listener, no state and no
// limiter, and its log is discarded. A Sampler is not safe for concurrent use.
type Sampler struct {
	edge    *Edge
	ctx     fasthttp.RequestCtx
	call    *Call
	request *SampleRequest

	// Many callers send the same bytes, and finding the route takes most of the time. These fields belong to the last ones.
	sent      SampleMessage
	to        destination
	described describedRequest
}

// SampleRequest is a made-up request.
type SampleRequest struct {
	SampleMessage
	// Credential or Failure is what a look-up of the request's credential finds. They count only if the route reads it.
	Credential *credential.Entry
	Failure    error
}

// SampleMessage is what a made-up client sends.
type SampleMessage struct {
	Method, Host, Target string
	// Proxied means that the request goes to the gateway if no route covers it. Otherwise a proxy asks about it.
	Proxied bool
	Client  netip.Addr
	Header  web.HeaderPair // its Name is "" for none
	Cookie  string         // the value of the session's cookie; "" for none
}

// Sampled is the decision about a made-up request.
type Sampled struct {
	Route   *route.CompiledRoute // nil for none
	Refusal *web.Problem         // nil if the request is admitted. Only then are the other fields set
	// Spending and Admission say what the request spends, and what it would pay.
	Spending  []policy.Spending
	Admission *policy.Admission
	Anonymous bool // the route has read no credential
	// Owner and Metadata are what the application gets in these identity headers.
	Owner, Metadata string
	Token           bool // the application gets the Authorization that the caller has sent
}

// noBlocks is the state of a Sampler. Its requests bring their credentials' records, so they read nothing else.
type noBlocks struct{ replica.State }

func (noBlocks) Blocked(netip.Addr, int64) bool { return false }

// SampleTime is when all made-up requests come.
var SampleTime = time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC)

// NewSampler returns a Sampler for a set that is not in force anywhere, because the samples add to the set's counters.
func NewSampler(set *policy.Settings, auth apiconfig.Auth, listener apiconfig.HTTP, console ConsoleConfig) (*Sampler, error) {
	clock, log := func() time.Time { return SampleTime }, slog.New(slog.DiscardHandler)
	store, err := credential.New(credential.Config{Limits: policy.Unspent{}, Auth: auth, HTTP: listener})
	if err != nil {
		return nil, err
	}
	s := new(Sampler)
	s.edge, err = New(Config{
		State: noBlocks{}, Limits: policy.Unspent{}, Credentials: store, Browsers: browser.New(store, auth, listener),
		Acceptor: conn.New(conn.Config{Clock: clock, Logger: log}), Clock: clock, Logger: log, Console: console, Auth: auth, HTTP: listener,
	})
	if err != nil {
		return nil, err
	}
	s.edge.auth.sampler = s
	s.edge.Mount(slices.Concat(VerifyRoutes(), ResourceRoutes()))
	proxies := map[*route.CompiledRoute]Proxy{}
	for _, r := range set.Routes() {
		proxies[r] = nil
	}
	s.edge.Use(set, proxies)
	s.call = s.edge.acquireCall()
	return s, nil
}

// CheckPath is the target of a made-up check that no route is about. It admits visitors too, so that it shows the basic limits of all callers.
const CheckPath = verifyPath

// Decide gives the decision about a request to visit, which must keep only the route and the refusal.
func (s *Sampler) Decide(r *SampleRequest, visit func(*Sampled)) {
	c := s.begin(r)
	defer c.clear()
	err := s.admit(c)
	out := Sampled{Route: c.to.need.Route, Admission: c.Admission()}
	defer out.Admission.Finish(policy.Ending{Kind: policy.Undone})
	if err == nil {
		out.Spending = policy.AppendSpending(nil, c.decision)
		out.Anonymous, out.Owner, out.Metadata = c.Credential == nil, c.Principal.CountedOwner(), c.Credential.ForwardedMetadata()
		out.Token = r.Header.Name == fasthttp.HeaderAuthorization && c.passesAuthorization([]byte(r.Header.Value))
	}
	if i := slices.IndexFunc(out.Spending, func(s policy.Spending) bool { return s.Unpayable }); i >= 0 {
		empty := limiter.Verdict{Outcome: limiter.Refused, Reason: limiter.ReasonBalance}
		err = policy.ShortfallProblem(out.Spending[i].Policy, out.Spending[i].Cost, &empty)
	}
	if err != nil {
		out = Sampled{Route: out.Route, Refusal: c.sampleProblem(err)}
	}
	visit(&out)
}

func (s *Sampler) begin(r *SampleRequest) *Call {
	e, c, repeated := s.edge, s.call, r.SampleMessage == s.sent
	s.request, s.sent = r, r.SampleMessage
	if !repeated {
		s.write()
	}
	s.ctx.Response.Reset()
	e.prepare(c)
	c.receive(&s.ctx)
	c.Client = e.cfg.Acceptor.Direct(&s.ctx)
	if repeated {
		c.to, c.described = s.to, s.described
		return c
	}
	c.to = e.classify(c.arrival())
	// A request to a route without upstreams is checked as a proxy would have it checked.
	if r.Target == CheckPath {
		c.to, c.described.asked = destination{kind: KindCheck, route: describedRoute}, new(Description)
	} else if c.to.kind == KindUnrouted && (c.to.need.Route != nil || !r.Proxied) {
		c.to, c.described.asked = destination{kind: KindCheck, route: describedRoute}, &Description{Method: r.Method, Host: r.Host, Path: r.Target}
		e.readCheck(c)
	}
	s.to, s.described = c.to, c.described
	return c
}

func (s *Sampler) write() {
	m := &s.sent
	s.ctx.Init(new(fasthttp.Request), net.TCPAddrFromAddrPort(netip.AddrPortFrom(m.Client, 0)), httpLogger{s.edge.cfg.Logger})
	h := &s.ctx.Request.Header
	h.SetMethod(m.Method)
	h.SetHost(m.Host)
	h.SetRequestURI(m.Target)
	if m.Header.Name != "" {
		h.Set(m.Header.Name, m.Header.Value)
	}
	if name := s.edge.cfg.Browsers.AccessCookieName(); name != "" && m.Cookie != "" {
		h.Set(fasthttp.HeaderCookie, name+"="+m.Cookie)
	}
}

// admit is [Edge.dispatch] up to the proxy.
func (s *Sampler) admit(c *Call) error {
	switch e := s.edge; {
	case c.to.kind == KindGateway:
		return e.auth.authenticate(c, c.to.cost(), c.permitProxied)
	case c.described.asked != nil:
		return e.decideCheck(c)
	default:
		return e.dispatch(c)
	}
}

// passesAuthorization reports whether a line of Authorization reaches the application with an admitted request.
func (c *Call) passesAuthorization(line []byte) bool {
	switch {
	case c.Credential != nil:
		return c.forwardsToken()
	case c.to.kind == KindGateway:
		return !c.WithholdsAuthorization(line)
	}
	return c.leavesAuthorization()
}

// credential takes the place of the look-up.
func (s *Sampler) credential(c *Call) (*credential.Entry, error) {
	c.to.need.Safe = true // a page would send its CSRF token
	return s.request.Credential, s.request.Failure
}

// sampleProblem returns the status and the code that [Call.fail] would send.
func (c *Call) sampleProblem(err error) *web.Problem {
	if errors.Is(err, policy.ErrRefused) {
		return web.NewProblem(http.StatusTooManyRequests, "rate_limit_exceeded", "")
	}
	p, _ := web.ProblemOf(err)
	if p.Status == http.StatusPaymentRequired && c.to.isCheck() {
		p.Status = http.StatusForbidden
	}
	return p
}
