package gateway

import (
	"errors"
	"net/http"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/web"
)

// This file lists why an exchange ends early, and what the client and the operators learn about it.

// cutoff is a reason for which this node ends an exchange.
type cutoff struct {
	// problem is what the client gets, unless the response has begun. In both cases, `sluice why` shows its detail and its setting.
	problem *web.Problem
	outcome outcome // for the upstream
}

// Error implements error.
func (c *cutoff) Error() string {
	return string(web.Setting(c.problem.Detail).And(c.problem.Setting()))
}

// These causes are no failure of the exchange.
var (
	errClientGone = errors.New("the client closed its connection")
	errEnded      = errors.New("the exchange is over")
	// errSubscriptionEnded asks the client to reconnect. Its next request then shows whether it still has access.
	errSubscriptionEnded = errors.New("this node has ended the subscription")
)

var errStopped = errors.New("the node is stopping")

// The cutoffs that no setting causes.
var (
	errAccessLost = &cutoff{
		web.NewProblem(http.StatusForbidden, "forbidden", "the caller lost its access while the request was running"), outcomeAbandoned,
	}
	errBrokenUpload   = &cutoff{errInvalidBody("the body ended early or is not framed correctly"), outcomeAbandoned}
	errBrokenResponse = &cutoff{
		web.NewProblem(http.StatusBadGateway, "bad_gateway", "the upstream's response ended early or is not framed correctly"),
		outcomeBroken,
	}
)

// errTooManyUploads is for a customer whose compressed bodies need more than its share of the memory.
var errTooManyUploads = func() *cutoff {
	p := web.NewProblem(http.StatusTooManyRequests, "too_many_uploads",
		"the bodies of the caller's unfinished requests take too much memory; send fewer at a time")
	p.RetryAfter = 1
	return &cutoff{p, outcomeAbandoned}
}()

// errBadGateway is for an upstream that cannot be reached or does not respond.
func errBadGateway() *web.Problem {
	return web.NewProblem(http.StatusBadGateway, "bad_gateway", "the upstream could not be reached or aborted the exchange")
}

func errGatewayTimeout(detail string) *web.Problem {
	return web.NewProblem(http.StatusGatewayTimeout, "gateway_timeout", detail)
}

func errInvalidBody(detail string) *web.Problem {
	return web.NewProblem(http.StatusBadRequest, "invalid_body", detail)
}

// errCut is not state.ErrUnavailable, after which a balancer may repeat the request: the upstream has got this one.
func errCut() *web.Problem {
	p := web.NewProblem(http.StatusServiceUnavailable, "cluster_unavailable",
		"this node has cancelled the request, because it is stopping or could not keep the request's slot")
	p.RetryAfter = web.RetryUnavailable
	return p
}

func (r *proxy) errLargeUpload() *cutoff {
	return &cutoff{edge.RouteBodyTooLarge(r.CompiledRoute), outcomeAbandoned}
}

func (r *proxy) errLargeResponse() *cutoff {
	p := web.NewProblem(http.StatusBadGateway, "answer_too_large", "the upstream's response is longer than this route allows")
	return &cutoff{p.CausedBy(r.Setting("max_answer_bytes", r.Settings.MaxAnswerBytes)), outcomeBroken}
}

func (r *proxy) errNoResponse() *cutoff {
	p := errGatewayTimeout("the upstream did not respond in time")
	return &cutoff{p.CausedBy(r.Setting("timeout", r.Settings.Timeout)), outcomeTimeout}
}

func (r *proxy) errUpstreamPaused() *cutoff {
	p := errGatewayTimeout("the upstream paused for too long during a body")
	return &cutoff{p.CausedBy(r.Setting("idle_timeout", r.Settings.IdleTimeout)), outcomeTimeout}
}

// errClientPaused is for a client that has exceeded b, while it was sending or receiving.
func (r *proxy) errClientPaused(b pauseBound) *cutoff {
	setting := r.Setting("idle_timeout", b.longest)
	if b.key != "" {
		setting = web.NewSetting(b.key, b.longest)
	}
	return &cutoff{errInvalidBody("the client paused for too long during a body").CausedBy(setting), outcomeAbandoned}
}

func (g *Gateway) errSlowUpload() *cutoff {
	p := errInvalidBody("the body arrived at less than 1 KiB a second, which needs a credential and free capacity at an upstream")
	return &cutoff{p.CausedBy(web.NewSetting(keyReadTimeout, g.cfg.HTTP.ReadTimeout)), outcomeAbandoned}
}

func (g *Gateway) errSlowDownload() *cutoff {
	p := errInvalidBody("the client paused, or read at less than 32 KiB a second, " +
		"which is the lowest speed without a credential or while the response's cost is awaited")
	return &cutoff{p.CausedBy(web.NewSetting(keyWriteTimeout, g.cfg.HTTP.WriteTimeout)), outcomeAbandoned}
}

// errSlowUploadEvicted is no 503, which would give the slow client its units back.
func (r *proxy) errSlowUploadEvicted() *cutoff {
	p := errInvalidBody("the body arrived at less than 1 KiB a second, and another request needed its upstream connection")
	return &cutoff{p.CausedBy(r.Setting("max_requests", r.Settings.MaxRequests)), outcomeAbandoned}
}

// errEvicted is for a stream or a download that makes room in the route's bound with this key.
func (r *proxy) errEvicted(key string, bound int) *cutoff {
	p := web.NewProblem(http.StatusBadGateway, "bad_gateway", "this transfer was ended to free capacity for another caller")
	return &cutoff{p.CausedBy(r.Setting(key, bound)), outcomeAbandoned}
}

func (r *proxy) errWebSocketIdle() *cutoff {
	p := errGatewayTimeout("neither side of the WebSocket sent anything for too long")
	return &cutoff{p.CausedBy(r.Setting("websocket_idle_timeout", r.Settings.WebSocketIdleTimeout)), outcomeAbandoned}
}

// problemOf describes an exchange that has failed with err.
func (x *exchange) problemOf(err error) *web.Problem {
	r := x.route
	switch cut, isCutoff := errors.AsType[*cutoff](err); {
	case isCutoff:
		return cut.problem
	case x.wasCut():
		return errCut()
	case x.outcomeOf(err) != outcomeTimeout:
		return errBadGateway()
	case x.sent:
		return r.errNoResponse().problem
	}
	p := errGatewayTimeout("the upstream did not accept a connection in time")
	return p.CausedBy(r.Setting("connect_timeout", r.Settings.ConnectTimeout))
}

// The keys of the listener's timeouts.
const (
	keyReadTimeout  = "http.read_timeout"
	keyWriteTimeout = "http.write_timeout"
)

// pauseBound is how long a client may pause during a body.
type pauseBound struct {
	longest time.Duration
	key     string // of the listener's setting; "" for the route's idle_timeout
}

// orIdleTimeout returns the longer of b and the route's idle_timeout.
func (r *proxy) orIdleTimeout(b pauseBound) pauseBound {
	if b.longest > r.Settings.IdleTimeout {
		return b
	}
	return pauseBound{longest: r.Settings.IdleTimeout}
}
