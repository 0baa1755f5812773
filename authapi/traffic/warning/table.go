package warning

// Kind is one row of the table of warnings.
type Kind struct {
	Code string // on the wire between versions, and the label of a metric: never change one
	Log  string // the message in the log
	Cure string
	// Status is the text in the status, with the placeholders {nodes}, {subjects} and {cure}. It is "" if ordinary clients cause the
	// warning at a sound node, or if a stranger could keep dangerous advice on. Only the log and the metric show it then.
	Status string
	Named  int    // the most subjects that the status names; 0 means 32
	Check  string // the text in the health check trusted_proxies, or ""

	once, always bool // the log names a subject only when its warning begins, or for each request; the default is once a minute
	ofSettings   bool // new live settings end the warning
	index        int
}

// Kinds lists all warnings in the order in which the status and the health check show them.
var Kinds []*Kind

func declare(k Kind) *Kind {
	k.index = len(Kinds)
	Kinds = append(Kinds, &k)
	return &k
}

const (
	untrustedCheck = "an address that is not in trusted_proxies sends headers like X-Forwarded-For, which are ignored, " +
		"or a balancer sends the PROXY protocol unexpectedly; the log names it"
	pathlessLog    = "forward-auth checks are refused, because no route can be matched"
	pathlessStatus = "{nodes} refused forward-auth checks in the last ten minutes, because {cure}. The log names the sender"
	notBalanced    = "; send no check through a load balancer, which removes its path"
	upgradeLog     = "a request goes to the upstream without its Upgrade header"
	renameCure     = "if your application needs this header, give it another name (docs/protect/gateway.md#prepare-your-application)"
)

// The warnings. Those about a route have its name as their subject.
var (
	IssuerFailing = declare(Kind{
		Code: "issuer_keys_failing", once: true,
		Log:    "a node gets no usable keys from an issuer",
		Cure:   "Check the issuer, its entry's issuer and jwks_url, and that the nodes can reach it",
		Status: "{nodes} cannot fetch usable keys of the issuer {subjects}. {cure}",
	})
	UntrustedBalancer = declare(Kind{
		Code: "untrusted_balancer", Named: 3,
		Log: "an internal address forwards all its requests for other clients, but is not a trusted proxy, so they share its limits",
		Cure: "Any sender in your network can cause this, so do not copy the address from this warning. " +
			"If you run a proxy that writes X-Forwarded-For itself, add that proxy to trusted_proxies in each node.toml, and restart the nodes one by one. " +
			"Trust nothing else, not even a NAT or a balancer that only passes TCP on: its clients could then choose their addresses " +
			"(docs/operate/configure.md#behind-proxies)",
		Status: "several clients came through {subjects} in the last ten minutes. That address is not in trusted_proxies, so they share its limits. {cure}",
	})
	EditRefused = declare(Kind{
		Code: "edited_bodies_refused", ofSettings: true,
		Log: "an upstream refuses the streams to which Sluice has added stream_options, and none succeeds",
		Cure: "A customer's invalid requests can cause this too, so first send a valid stream yourself, through each node that warns. " +
			"A success ends the warning. Only if your own stream is refused for its stream_options, write include_usage = false in the route. " +
			"A stream that states no cost then pays only for its events, and nothing for its input (docs/sell/charges.md#ask-for-the-usage)",
		Status: "the upstream {subjects} responds with 400 or 422 to the streams from {nodes}, and none succeeds. " +
			"Sluice has added stream_options to their bodies, because of include_usage. {cure}",
	})
	NegativeCost = declare(Kind{
		Code: "negative_cost", ofSettings: true,
		Log:  "the prices of a response's fields add up to less than zero, so the fields cost nothing",
		Cure: "Compare cost_fields and cost_per_million with a real response. A negative price must not exceed the price of the field that includes its units",
		Status: "the stated costs of a response added up to less than zero on {nodes} in the last ten minutes (route {subjects}), " +
			"so its fields cost nothing. The log names the request. {cure}",
	})

	UntrustedHeaders = declare(Kind{
		Code: "untrusted_headers", Check: untrustedCheck,
		Log: "headers that describe a client are ignored, because their sender is not a trusted proxy",
	})
	UnexpectedProxyProtocol = declare(Kind{
		Code: "unexpected_proxy_protocol", Check: untrustedCheck,
		Log:  "a balancer sends the PROXY protocol, which this node does not expect from it, so its connections fail",
		Cure: "if the balancer is yours, list it in trusted_proxies, set http.proxy_protocol = true, and restart the node",
	})
	WrongHeader = declare(Kind{
		Code: "wrong_forwarded_header", Named: 3,
		Log:    "a trusted proxy names no client in the header that forwarded_header names, so its clients all share its address",
		Cure:   "Make the proxy send its client's address in the header that forwarded_header names, which is X-Forwarded-For by default",
		Status: "a trusted proxy ({subjects}) named no client in the last ten minutes, so its clients share the limits of its address. {cure}",
		Check:  "a trusted proxy does not send the header that forwarded_header names, so its clients share one address; the log names it",
	})
	LoopbackClient = declare(Kind{
		Code: "loopback_client",
		Log:  "a trusted proxy names a loopback address as the client; if that is a hop inside the proxy, all its clients share this address",
		Cure: "Make each hop inside the proxy pass on the address of its client",
		Status: "a trusted proxy named a loopback address as the client to {nodes} in the last ten minutes, " +
			"so its clients may share one address. The log names it. {cure}",
		Check: "a trusted proxy names a loopback address as the client, so its clients may share one address; the log names it",
	})
	OuterProxy = declare(Kind{
		Code: "outer_proxy", Named: 3, // a CDN has many addresses
		Log:    "an address that is not trusted forwards for many clients, so they all count as that address; if it is your proxy or CDN, trust it",
		Cure:   "If that is your proxy or CDN, add its networks to trusted_proxies",
		Status: "many clients came through {subjects} in the last ten minutes, and they share the limits of such an address. {cure}",
		Check:  "an address that is not in trusted_proxies forwards for many clients, so they share its limits; the log names it",
	})

	// The sender of a check gets these cures too, so they quote nothing of it.
	CheckUntrusted = declare(Kind{
		Code: "check_untrusted", Log: pathlessLog, Status: pathlessStatus,
		Cure: "the sender of the check is not trusted to describe a request: if it is your proxy, add its address to trusted_proxies" + notBalanced,
	})
	CheckWithoutURI = declare(Kind{
		Code: "check_without_forwarded_uri", Log: pathlessLog,
		Status: pathlessStatus + ". If that is a program which asks only about a credential, it must add ?anonymous=deny",
		Cure: "X-Forwarded-Uri names no path: make the proxy send X-Forwarded-Uri, X-Forwarded-Method and X-Forwarded-Host " +
			"straight to a node, or send X-Original-URL and X-Original-Method to /api/v1/auth/verify/nginx" + notBalanced,
	})
	CheckWithoutURL = declare(Kind{
		Code: "check_without_original_url", Log: pathlessLog, Status: pathlessStatus,
		Cure: "X-Original-URL names no path: make the proxy send X-Original-URL (not -URI) and X-Original-Method " +
			"straight to a node, or use X-Forwarded-Uri and X-Forwarded-Method at /api/v1/auth/verify" + notBalanced,
	})

	RefusedPreflight = declare(Kind{
		Code: "preflight_refused", ofSettings: true,
		Log: "a CORS preflight was refused, so a web page on another origin cannot call this route",
		Cure: "If the page is yours, list its origin in the route's cors.origins, and the gateway answers its preflights. " +
			"If your application handles CORS itself, set forward_preflights = true in the route instead. Forward auth needs that second way, " +
			"and anybody then gets the body of the application's response to a preflight (docs/protect/routes.md#web-pages-on-other-origins)",
		Status: "{nodes} refused a web page's CORS preflight in the last ten minutes (route {subjects}). {cure}",
	})
	MisdirectedCall = declare(Kind{
		Code: "misdirected_call",
		Log:  "an application got one of Sluice's own calls: if the call is meant for Sluice, send it to a host name that is in api_hosts",
		Status: "{nodes} passed a request for one of Sluice's own endpoints to an application in the last ten minutes. " +
			"If the request is meant for Sluice, send it to a host name that is in api_hosts. The log shows the endpoint and its host",
	})
	RouteFull = declare(Kind{
		Code: "route_full", ofSettings: true,
		Log: "requests are refused, because a bound of the route is full",
		Status: "{nodes} refused requests in the last ten minutes, because max_requests or max_websockets was reached (route {subjects}). " +
			"The log names the caller that holds the most",
	})
	StreamsEvicted = declare(Kind{
		Code: "streams_evicted", ofSettings: true,
		Log:    "streams are ended for other callers, because one caller holds over a tenth of max_requests or max_websockets",
		Status: "{nodes} ended one caller's streams in the last ten minutes, to make room for others (route {subjects}). The log names the caller",
	})
	WebSocketOff = declare(Kind{Code: "websocket_off", once: true, Log: upgradeLog, Cure: "set websocket = true in the route"})
	BadHandshake = declare(Kind{
		Code: "websocket_handshake_incomplete", once: true, Log: upgradeLog,
		Cure: "the handshake is incomplete: a balancer must use HTTP/1.1, and forward Upgrade and Connection",
	})
	OtherUpgrade = declare(Kind{
		Code: "upgrade_dropped", once: true, Log: upgradeLog,
		Cure: "the gateway upgrades only to WebSocket; other protocols need a proxy of your own (docs/protect/proxies.md)",
	})
	RequestHeaderRemoved = declare(Kind{
		Code: "request_header_removed", once: true, Cure: renameCure,
		Log: "a request's header does not reach the application, because its name is reserved",
	})
	ResponseHeaderRemoved = declare(Kind{
		Code: "response_header_removed", once: true, Cure: renameCure,
		Log: "a response's header does not reach the client, because its name is reserved",
	})

	// These two have no text for the status, which compares such requests with the others of their route.
	MissedTag   = declare(Kind{Code: "tag_without_price", Log: "a response has matched no price with tags"})
	NoFinalCost = declare(Kind{Code: "no_final_cost", always: true, Log: "request ended without a final cost"})
)
