package authapi_test

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/valyala/fasthttp"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
)

func listHeader(name, each string) growth { return growth{"<lines>", name + ": ", each, "\r\n"} }

func manyLines(line string) growth { return growth{at: "<lines>", each: line + "\r\n"} }

func repeated(at string, texts ...string) (list []growth) {
	for _, each := range texts {
		list = append(list, growth{at: at, each: each})
	}
	return list
}

var requestGrowths = slices.Concat(
	repeated("<host>", "a"),
	repeated("<path>", "/#", "/", "/..", "%41", "%2F%3B%20%2541//%C3%A4"),
	repeated("<query>", "#=1&", "&", "_method=PUT&", "scope=events:read&", "key=%41&"),
	[]growth{
		manyLines("#:"), manyLines("a:"), manyLines("X-Auth-#:"), manyLines("Connection:#"), manyLines("Cookie:#=1"),
		manyLines("Trailer:X#"), manyLines("X-Forwarded-For:127.0.0.1"), manyLines("X-HTTP-Method:#"), manyLines("Range:#"),
		listHeader("Connection", "#,"), listHeader("Connection", ","), listHeader("Trailer", "X#,"), listHeader("If-None-Match", `"#",`),
		listHeader("Cookie", "#=1;"), listHeader("Cookie", "sluice-oauth-#=1;"), listHeader("Authorization", "#"),
		listHeader("X-Forwarded-For", "127.0.0.1,"), listHeader("X-Forwarded-Proto", ","), listHeader("Forwarded", `for="\\";#=1,`),
		{"<lines>", "X-Forwarded-Host: ", "#.example.com,", "a\r\n"}, listHeader("X-HTTP-Method-Override", "#,"),
		listHeader("Access-Control-Request-Headers", "#,"), listHeader("Sec-WebSocket-Protocol", "sluice,#,"), listHeader("X-Tenant", "#,"),
	},
)

var trailerGrowths = slices.Concat(
	repeated("<chunks>", "1\r\na\r\n", "1;#=#\r\na\r\n"),
	repeated("<trailers>", "X#:\r\n", "Xa:\r\n"),
	[]growth{manyLines("#:"), listHeader("Trailer", "X#,"), listHeader("Connection", "#,")},
)

var responseGrowths = slices.Concat(trailerGrowths, []growth{
	manyLines("a:"), manyLines("Connection:#"), manyLines("Set-Cookie:#=1"), manyLines("Content-Encoding:#"), manyLines("Trailer:X#"),
	manyLines("Location://a/#"), manyLines("Vary:#"), manyLines("X-Cost:1"), manyLines("Access-Control-#:"),
	listHeader("Connection", ","), listHeader("Refresh", "; "), listHeader("X-Folded", "a\r\n b"),
})

// anyJSON is a value that can be long in each of jsonGrowths.
const anyJSON = `{"n<name>":{<members>"list":[<items>0],"text":"<text>","number":1<digits>}<space>}`

var jsonGrowths = slices.Concat(
	repeated("<name>", "a"), repeated("<members>", `"#":0,`, `"#":{"a":[]},`), repeated("<items>", "1.0,", `"#",`, "[[[[{}]]]],"),
	repeated("<text>", "a", `\u00e4`), repeated("<digits>", "0"), repeated("<space>", "\n"),
)

// startReaders starts a server with all that makes it read more of a request. maxHeader bounds a request's line and headers.
func startReaders(t *testing.T, maxHeader int) []reader {
	const (
		template  = 700      // bytes that are left for the template
		maxBody   = 60 << 10 // of the API's own calls
		sample    = 60
		target    = "/app/a<path>?<query>"
		host      = " HTTP/1.1\r\nHost: a<host>.example.com\r\n"
		end       = "<lines>\r\n"
		preflight = "Origin: " + apitest.PageOrigin + "\r\nAccess-Control-Request-Method: GET\r\n"
		described = "X-Forwarded-Method: POST\r\nX-Forwarded-Uri: /app/a<path>\r\n"
		chunked   = "Transfer-Encoding: chunked\r\n" + end + "<chunks>0\r\n<trailers>\r\n"
	)
	up, foreign := startCannedUpstream(t), issuertest.Start(t, issuertest.Keycloak)
	e := apitest.StartForPages(t, func(c *authapi.Config) {
		c.MaxHeader = maxHeader
		c.Limit.Documents = apitest.Rule(1e6)
		apitest.TrustIssuer(c, foreign)
		rules := []route.RouteRule{{Methods: []string{"*"}}}
		cors := &route.RouteCORS{CORSConfig: c.CORS}
		places := []string{"x-api-key", "basic", "query:key"}
		c.Routes = []route.Route{
			{Name: "app", PathPrefix: "/app", Upstream: up.url, Rules: rules, Cookies: true},
			{Name: "pages", PathPrefix: "/pages", Upstream: up.url, Rules: rules, CORS: cors, Credentials: places, StripPrefix: true},
			{Name: "chat", PathPrefix: "/chat", Upstream: up.url, Rules: rules, IncludeUsage: true, TagField: "model"},
			{Name: "office", PathPrefix: "/office", Upstream: up.url, Rules: rules, AllowedNetworks: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}},
			{Name: "tenant", Host: "*.example.com", PathPrefix: "/tenants/{id}", Template: true, Rules: rules},
		}
		for i := range c.Routes {
			c.Routes[i].Timeout = apitest.ServerTimeout
		}
		tenants := apitest.PolicyBy("tenants", apitest.Rule(1e9), "header:X-Tenant")
		tenants.Routes = []string{"pages"}
		tokens := apitest.PolicyBy("tokens", apitest.Rule(1e9), policy.ByKey)
		tokens.Routes = []string{"chat"}
		tokens.Cost = price.Source{Header: "X-Cost", Fields: []string{"usage.total_tokens"}, Default: 1}
		c.Limit.Policies = []policy.Policy{tenants, tokens, apitest.PolicyBy("envoy", apitest.Rule(1e9), policy.ByDescriptor)}
		c.Limit.Descriptors = []policy.DescriptorRule{
			{Domain: "edge", Policy: "envoy", Entries: []policy.DescriptorEntry{{Key: "path", Value: "*aab*a"}}},
			{Domain: "edge", Policy: "envoy", Entries: []policy.DescriptorEntry{{Key: "path"}}},
		}
	})
	secret := e.PutKey(nil, "events:read", "limits:check", "tokens:introspect")
	key, client := "X-API-Key: "+secret+"\r\n", newRawClient(t, e.Addr)

	var readers []reader
	request := func(name, text string, status, sample int) {
		readers = append(readers, reader{name, text, requestGrowths, maxHeader - template, client.prepare, status, sample})
	}
	pages := strings.Replace(target, "app", "pages", 1)
	request("preflight for the upstream", "OPTIONS "+target+host+preflight+end, http.StatusOK, 0)
	request("preflight for the node", "OPTIONS "+pages+host+preflight+end, http.StatusNoContent, sample)
	request("gateway", "POST "+pages+host+key+end, http.StatusOK, sample)
	request("gateway without a key", "GET "+target+host+end, http.StatusUnauthorized, sample)
	request("gateway behind a balancer", "GET /office"+host+"<lines>X-Forwarded-For: 10.0.0.6\r\n\r\n", http.StatusForbidden, sample)
	request("check", "GET /api/v1/auth/verify?<query>"+host+key+described+end, http.StatusOK, sample)
	request("own call", "GET /api/v1/api-keys<path>?<query>"+host+end, http.StatusUnauthorized, sample)

	post := func(path string) string { return "POST " + path + " HTTP/1.1\r\nHost: a\r\n" + key }
	upload := post("/app") + chunked
	readers = append(readers, reader{"trailers", upload, trailerGrowths, maxHeader - template, client.prepare, http.StatusOK, 0})

	body := func(name, path, text string, growths []growth, status int) {
		prepare := func(body string) func() int { return client.prepare(withBody(post(path), body)) }
		readers = append(readers, reader{name, text, growths, maxBody, prepare, status, 0})
	}
	body("JSON", "/api/v1/auth/login", `{"username":`+anyJSON+`}`, jsonGrowths, http.StatusBadRequest)
	body("JSON of a chat", "/chat", `{<members>"stream":true,"stream_options":`+anyJSON+`}`, jsonGrowths, http.StatusOK)
	body("options of a chat", "/chat", `<space>{<members>"stream":true}`,
		slices.Concat(repeated("<members>", `"Stream_Options":{"#":0},`, `"stream":1,`), repeated("<space>", " ")), http.StatusOK)
	compressed := func(body string) func() int {
		return client.prepare(withBody(post("/chat")+"Content-Encoding: gzip\r\n", string(fasthttp.AppendGzipBytes(nil, []byte(body)))))
	}
	readers = append(readers, reader{"compressed chat", `{"stream":true,"a":` + anyJSON + `}`, jsonGrowths, maxBody, compressed, http.StatusOK, 0})
	body("checks of keys", "/api/v1/keys/verify-many", `{"checks":[<items>{"credential":"a<text>"}<space>]}`,
		slices.Concat(repeated("<items>", `{"credential":"#"},`), repeated("<text>", "a", `\n`), repeated("<space>", " ")), http.StatusOK)
	body("checks of limits", "/api/v1/limits/check", `{"key":"a<text>","limit":1000000<digits>,"window_seconds":1<space>}`,
		slices.Concat(repeated("<text>", "a", `\n`), []growth{{"<digits>", ".", "0", ""}}, repeated("<space>", " ")), http.StatusOK)
	body("reports of leaks", "/api/v1/keys/leaks", `[{"token":"a","more":`+anyJSON+`}]`, jsonGrowths, http.StatusNoContent)

	token := func(name string, parts func(json string) (header, claims string)) {
		prepare := func(json string) func() int {
			header, claims := parts(json)
			jwt := apitest.Base64URL([]byte(header)) + "." + apitest.Base64URL([]byte(claims)) + ".AAAA"
			return client.prepare("GET /app HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer " + jwt + "\r\n\r\n")
		}
		size := (min(maxHeader, 32<<10) - template) * 3 / 4
		readers = append(readers, reader{name, `<members>"more":` + anyJSON, jsonGrowths, size / 2, prepare, http.StatusUnauthorized, 0})
	}
	issuer := `"iss":"` + foreign.Name + `"`
	token("header of a token", func(json string) (string, string) { return `{"alg":"none",` + json + `}`, `{` + issuer + `}` })
	token("claims of a token", func(json string) (string, string) { return `{"alg":"none"}`, `{` + issuer + `,` + json + `}` })

	response := func(name, path, text string, growths []growth, size int, frame func(string) string) {
		send := client.prepare(withBody(post(path), `{"stream":true}`))
		prepare := func(text string) func() int { return up.responding(frame(text), send) }
		readers = append(readers, reader{name, text, growths, size, prepare, http.StatusOK, 0})
	}
	const ok, maxResponseHeader = "HTTP/1.1 200 OK\r\n", 16<<10 - template
	as := func(mediaType string) func(string) string {
		return func(body string) string { return withBody(ok+"Content-Type: "+mediaType+"\r\n", body) }
	}
	response("response", "/pages", ok+chunked, responseGrowths, maxResponseHeader, strings.Clone)
	response("billed response", "/chat", ok+chunked, responseGrowths, maxResponseHeader, strings.Clone)
	response("JSON of a response", "/chat", `{"usage":`+anyJSON+`}`, jsonGrowths, maxBody, as("application/json"))
	response("events", "/chat", `<events>data: {"usage":{"total_tokens":1},"more":`+anyJSON+"}\n<fields>\n", slices.Concat(jsonGrowths,
		repeated("<events>", "\n", ":\n", `data: {"usage":{"total_tokens":1}}`+"\n\n"), repeated("<fields>", "data:\n", "event: #\n"),
	), maxBody, as("text/event-stream"))

	listen := client.prepare(withBody(post("/chat")+"Mcp-Method: subscriptions/listen\r\n", "{}"))
	firstEvent := func(text string) func() int { return up.responding(as("text/event-stream")(text), listen) }
	readers = append(readers, reader{"first event of a subscription", `<events>data: {"params":` + anyJSON + "}\n\n",
		slices.Concat(jsonGrowths, repeated("<events>", ":\n\n", "data:\n\n")), maxBody, firstEvent, http.StatusOK, 0})

	envoy := startEnvoy(t, e)
	return append(readers,
		reader{"gRPC check", "POST " + target + host + key + end, requestGrowths, maxHeader, envoy.prepareCheck, http.StatusOK, sample},
		reader{"gRPC descriptors", "<descriptors>path<key>=a<value><entries>", slices.Concat(
			repeated("<descriptors>", "path=#\n", "path="+strings.Repeat("a", 700)+"#\n"), repeated("<key>", "a"),
			repeated("<value>", "a", "1:"), repeated("<entries>", " #=#"),
		), maxBody, envoy.prepareDescriptors, http.StatusOK, 0},
	)
}
