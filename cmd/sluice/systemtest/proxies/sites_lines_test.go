package proxies

import (
	"slices"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// siteLines is one kind of lines that ordinary sites have. In its texts, APP is the address of the protected application, ROOT is the
// directory of static files, and INCLUDE includes nginx-location.conf.
type siteLines struct {
	name      string
	text      string
	places    []sitePlace // where text must be safe
	http      string      // what text needs in nginx's http block
	locations string      // and at the end of its server
	after     string      // and at the end of the file
	replace   []string    // pairs: a shipped text, and what the guide puts in its place
	// works returns what is wrong with the lines' own effect while the node is healthy. It may be nil.
	works func(*testing.T, *harness.Front) []string
}

// linesNamed returns one of a proxy's kinds of lines.
func linesNamed(t *testing.T, proxy *siteProxy, name string) siteLines {
	t.Helper()
	i := slices.IndexFunc(linesFor[proxy], func(l siteLines) bool { return l.name == name })
	if i < 0 {
		t.Fatalf("%s has no lines named %q", proxy.name, name)
	}
	return linesFor[proxy][i]
}

var linesFor = map[*siteProxy][]siteLines{
	nginxSite: nginxLines, nginxWhole: nginxLines, caddySite: caddyLines, haproxySite: haproxyLines, traefikSite: traefikLines,
}

// Where nginx takes a directive, and the guide allows it.
var (
	forSettings  = []sitePlace{inHTTP, aboveSluice, belowSluice, atTheEnd, aboveLocation, belowLocation}
	forRewrites  = []sitePlace{belowSluice, atTheEnd, aboveLocation, belowLocation}
	forLocations = []sitePlace{aboveSluice, belowSluice, atTheEnd, aboveLocation, belowLocation}
	inServer     = []sitePlace{belowSluice, atTheEnd}
	inLocation   = []sitePlace{aboveLocation, belowLocation}
)

const (
	phpLocation    = `location ~ \.php { INCLUDE proxy_pass http://APP; }`
	namedLocation  = `location @app { INCLUDE proxy_pass http://APP; }`
	mobileLocation = `location /mobile/ { INCLUDE proxy_pass http://APP; }`
	staticPages    = `location ~ \.html$ { auth_request off; }`
)

var nginxLines = []siteLines{
	{name: "front controller", text: `if (!-e $request_filename) { rewrite ^(.*)$ /index.php?s=$1 last; }`, places: forRewrites, locations: phpLocation},
	{name: "front controller for all paths", text: `rewrite ^ /index.php last;`, places: forRewrites, locations: phpLocation},
	{name: "front controller by try_files", text: `try_files $uri /index.php?$query_string;`, places: inLocation, locations: phpLocation},
	{name: "named fallback", text: `try_files $uri @app;`, places: inLocation, locations: namedLocation},
	{name: "prefix", text: `rewrite ^/(.*)$ /v2/$1 break;`, places: forRewrites},
	{name: "rewrite without a flag", text: `rewrite ^/(?!mobile/)(.*)$ /mobile/$1;`, places: forRewrites, locations: mobileLocation},
	{name: "rewrite for phones", text: `if ($http_user_agent ~* iphone) { rewrite ^(.*)$ /mobile$1 last; }`, places: forRewrites, locations: mobileLocation},
	{name: "rewrite by cookie", text: `if ($cookie_beta) { rewrite ^ /index.php last; }`, places: forRewrites, locations: phpLocation},
	{name: "single-page app", text: `if ($uri !~ ^/(admin|open)/) { rewrite ^ /index.html last; }`, places: forRewrites, locations: staticPages},
	{name: "single-page app by error_page", text: `error_page 404 =200 /index.html; proxy_intercept_errors on;`, places: forSettings, locations: staticPages},
	{name: "placeholder page", text: `if ($uri !~ ^/(admin|open)/) { return 200 "soon"; }`, places: forRewrites},
	{name: "maintenance by cookie", text: `if ($cookie_beta) { return 503; } error_page 503 =200 /maintenance.html;`, places: forRewrites, locations: staticPages},
	{name: "trailing slash", text: `rewrite ^([^.]*[^/0-9])$ $1/ permanent;`, places: forRewrites},
	{name: "maintenance page", text: `error_page 502 503 504 =200 /maintenance.html;`, places: forSettings, locations: staticPages},
	{name: "maintenance page with its status", text: `error_page 500 502 503 504 = /maintenance.html;`, places: forSettings, locations: staticPages},
	{name: "maintenance page of the application", text: `error_page 500 502 504 = @app;`, places: forSettings, locations: namedLocation},
	{name: "refusals to the application", text: `error_page 401 403 = /index.php;`, places: forSettings, locations: phpLocation},
	{
		name: "refusals to the application, copied", text: `error_page 401 403 = /index.php;`, places: inLocation,
		http: `error_page 401 403 = /index.php;`, locations: phpLocation,
	},
	{name: "sign-in page", text: `proxy_intercept_errors on; error_page 401 403 429 =200 /error.html;`, places: forSettings, locations: staticPages},
	{name: "recursive error pages", text: `recursive_error_pages on; error_page 401 403 404 500 502 504 = /index.php;`, places: forSettings, locations: phpLocation},
	{name: "page in a named location", text: `error_page 401 403 500 502 504 = @page;`, places: forSettings, locations: `location @page { return 200 "sorry"; }`},
	{name: "second backend", text: `location /admin/ { INCLUDE proxy_pass http://APP/; }`, places: forLocations},
	{name: "second backend by cookie", text: `if ($cookie_beta) { proxy_pass http://APP; }`, places: inLocation},
	{name: "second backend for writes", text: `limit_except GET { proxy_pass http://APP; }`, places: inLocation},
	{name: "backend from a capture", text: `location ~ ^(/admin/.*)$ { INCLUDE set $rest $1; if ($rest = "") { return 404; } proxy_pass http://APP$1; }`, places: forLocations},
	{name: "backend after a missing file", text: `location /admin/ { error_page 404 405 = @app; }`, places: forLocations, locations: namedLocation},
	{
		name: "cache", text: `proxy_cache pages; proxy_cache_key $request_uri; proxy_cache_valid any 1h; proxy_ignore_headers Cache-Control Vary X-Accel-Redirect;`,
		places: forSettings, http: `proxy_cache_path ROOT/cache keys_zone=pages:1m;`,
	},
	{
		name: "stale cache", text: `proxy_cache pages; proxy_cache_valid 1s; proxy_cache_use_stale error timeout updating; proxy_cache_background_update on;`,
		places: forSettings, http: `proxy_cache_path ROOT/cache keys_zone=pages:1m;`,
	},
	{name: "stored copies", text: `proxy_store ROOT/stored;`, places: forSettings},
	{name: "allowed networks", text: `allow 127.0.0.0/8; deny all;`, places: forSettings},
	{name: "another network or a key", text: `satisfy any; allow 192.0.2.0/24; deny all;`, places: forSettings},
	{name: "the guide's cure for satisfy any", text: `satisfy all;`, places: inLocation, http: `satisfy any; allow 127.0.0.0/8;`},
	{name: "rate limit", text: `limit_req zone=each burst=1000 nodelay;`, places: forSettings, http: `limit_req_zone $binary_remote_addr zone=each:1m rate=1000r/s;`},
	{name: "compression and headers", text: `gzip on; expires 1h; add_header X-Frame-Options DENY always;`, places: forSettings},
	{
		name: "public files before the backend", text: `location /admin/ { auth_request off; recursive_error_pages on; error_page 404 405 = @app; }`,
		places: inServer, locations: namedLocation, works: limitGives429,
	},
	{
		name: "protected files before the backend", text: `location /admin/ { INCLUDE error_page 404 405 = @app; }`,
		places: inServer, locations: namedLocation, works: limitGives429,
	},
	{name: "large buffers", text: `proxy_buffer_size 128k; proxy_buffers 4 256k; proxy_busy_buffers_size 256k;`, places: forSettings},
	{name: "small buffers", text: `proxy_busy_buffers_size 8k; proxy_temp_file_write_size 8k; proxy_max_temp_file_size 16k;`, places: forSettings},
	{name: "certbot", text: `location /.well-known/acme-challenge/ { auth_request off; proxy_pass http://APP; }`, places: inServer, works: challengeGets(200)},
	{
		name: "second site", places: []sitePlace{inHTTP}, works: otherSiteKeepsPassword,
		replace: []string{"listen 127.0.0.1:8000;", "listen 127.0.0.1:8000 default_server;"},
		text: `server { listen 127.0.0.1:8000; server_name other.example.com;
			auth_basic other; auth_basic_user_file ROOT/passwords; location / { proxy_pass http://APP; } }`,
	},
	{name: "mirror of an open page", text: `location /open/ { auth_request off; mirror /admin/copy; }`, places: inServer},
}

var (
	forDirectives = []sitePlace{aboveSluice, belowSluice, atTheEnd, inCheckRoute, inOwnBlock}
	inOrOutside   = []sitePlace{aboveSluice, belowSluice, atTheEnd, inOwnBlock}
	onlyInBlock   = []sitePlace{inOwnBlock}
	outsideRoute  = []sitePlace{aboveSluice, belowSluice, atTheEnd}
)

// ownForwardAuth asks a service that names another user, and reports the credential and identity that it got.
const (
	ownForwardAuth = "forward_auth 127.0.0.1:8001 {\nuri /\ncopy_headers X-Auth-Seen\n}"
	ownAuthService = "http://127.0.0.1:8001 {\nbind 127.0.0.1\nheader X-Auth-User spoofed\nheader X-Auth-Seen {header.X-API-Key}{header.X-Auth-Key}\n}\n"
)

var caddyLines = []siteLines{
	{name: "handle", text: "handle /admin/* {\nreverse_proxy APP\n}", places: forDirectives},
	{name: "handle for all paths", text: "handle {\nreverse_proxy APP\n}", places: forDirectives},
	{name: "handle_path", text: "handle_path /admin/* {\nreverse_proxy APP\n}", places: forDirectives},
	{name: "route", text: "route /admin/* {\nreverse_proxy APP\n}", places: forDirectives},
	{name: "route for all paths", text: "route {\nrewrite * /index.php\nreverse_proxy APP\n}", places: forDirectives},
	{name: "route by cookie", text: "@beta header Cookie *beta=*\nroute @beta {\nreverse_proxy APP\n}", places: inServer},
	{name: "front controller", text: "root * ROOT\ntry_files {path} /index.php?{query}", places: forDirectives},
	{name: "front controller for all paths", text: "rewrite * /index.php", places: forDirectives, works: metadataIsSluices},
	{name: "prefix", text: "uri strip_prefix /admin", places: forDirectives},
	{name: "rewrite by cookie", text: "@beta header Cookie *beta=*\nrewrite @beta /open{uri}", places: inOrOutside},
	{name: "method", text: "method GET", places: forDirectives},
	{name: "single-page app", text: "@page not path /admin/*\nhandle @page {\nroot * ROOT\ntry_files {path} /index.html\nfile_server\n}", places: inOrOutside},
	{name: "second backend", text: "reverse_proxy /admin/* APP", places: forDirectives},
	{name: "second backend by cookie", text: "@beta header Cookie *beta=*\nreverse_proxy @beta APP", places: inOrOutside},
	{name: "maintenance page", text: "handle_errors {\nrespond sorry 200\n}", places: inServer},
	{name: "errors to the application", text: "handle_errors {\nrewrite * /index.php\nreverse_proxy APP\n}", places: inServer},
	{
		name: "some errors to the application", places: inServer,
		text: "handle_errors {\n@outage expression `{err.status_code} >= 500`\nhandle @outage {\nreverse_proxy APP\n}\n}",
	},
	{name: "compression and headers", text: "encode gzip\nheader X-Frame-Options DENY\nrequest_header X-Site shop", places: forDirectives},
	{name: "errors of a class", text: "handle_errors 5xx {\nreverse_proxy APP\n}", places: outsideRoute},
	{
		name: "errors by status", places: outsideRoute,
		text: "handle_errors 502 503 {\nreverse_proxy APP\n}\nhandle_errors {\nreverse_proxy APP\n}\nhandle_errors 4xx 504 {\nreverse_proxy APP\n}",
	},
	{name: "named route", text: "invoke backend", places: inOrOutside, after: "&(backend) {\nreverse_proxy APP\n}\n"},
	{name: "identity in another header", text: "request_header X_Caller {header.X-Auth-Key}", places: inOrOutside, works: callerArrives},
	{name: "identity in the query", text: "route {\nrewrite * ?caller={header.X-Auth-Key}\n}", places: inOrOutside, works: callerArrives},
	{name: "identity in a rewrite", text: "rewrite * ?caller={header.X-Auth-Key}", places: onlyInBlock, works: callerArrives},
	{name: "identity in an early rewrite", text: "rewrite * ?caller={header.X-Auth-Key}", places: outsideRoute, works: forgeryGets(400)},
	{
		name: "password by identity", places: onlyInBlock, works: forgeryGets(401),
		text: "@guest {\npath /grafana/*\nnot header X-Auth-Organization spoofed\n}\nbasic_auth @guest {\n" + siteUser + " " + siteHash + "\n}",
	},
	{
		name: "rewrite by identity", places: onlyInBlock, works: forgeryGets(402),
		text: "@guest not header X-Auth-Organization spoofed\nrewrite @guest /open/status/402",
	},
	{
		name: "intercept", places: inOrOutside, works: onlyAdmittedAreIntercepted,
		text: "intercept {\n@failed status 4xx 5xx\nhandle_response @failed {\nheader -Content-Length\nrewrite * /orders\nreverse_proxy APP\n}\n}",
	},
	{name: "own forward_auth", text: ownForwardAuth, after: ownAuthService, places: onlyInBlock, works: ownAuthSeesCaller},
	{name: "guard by respond", text: "respond /grafana/* 403", places: inOrOutside, works: grafanaGets(403)},
	{name: "guard by route", text: "route {\nrespond /grafana/* 403\n}", places: inOrOutside, works: grafanaGets(403)},
	{name: "guard by handle", text: "handle {\nrespond /grafana/* 403\n}", places: inOrOutside, works: grafanaGets(403)},
	{name: "guard by backend", text: "reverse_proxy /grafana/* APP {\nrewrite /open/status/403\n}", places: inOrOutside, works: grafanaGets(403)},
	{name: "files for a path", text: "root * ROOT\nfile_server /grafana/*", places: onlyInBlock, works: grafanaGets(404)},
	{
		name: "password for a path", places: inOrOutside, works: grafanaGets(401),
		text: "basic_auth /grafana/* {\n" + siteUser + " " + siteHash + "\n}\nroute /grafana/* {\nreverse_proxy APP\n}",
	},
	{
		name: "second site", places: []sitePlace{atTheEnd}, works: otherSiteKeepsPassword,
		after: "http://other.example.com:8000 {\nbind 127.0.0.1\nbasic_auth {\n" + siteUser + " " + siteHash + "\n}\nroute /grafana/* {\nreverse_proxy APP\n}\n}\n",
	},
	{name: "redirect", text: "redir /admin/real.txt /admin/users/1", places: []sitePlace{inCheckRoute, inOwnBlock}, works: redirectGives(401)},
	{name: "early redirect", text: "redir /admin/real.txt /admin/users/1", places: outsideRoute, works: redirectGives(302)},
}

const secondBackend = "\nbackend second\n server second APP\n"

var haproxyLines = []siteLines{
	{name: "front controller", text: "http-request set-path /index.php", places: []sitePlace{belowSluice}},
	{name: "prefix", text: "http-request set-path /v2%[path]", places: []sitePlace{belowSluice}},
	{name: "rewrite by cookie", text: "http-request set-path /open%[path] if { cook(beta) -m found }", places: []sitePlace{belowSluice}},
	{name: "allowed networks", text: "http-request allow if { src 127.0.0.0/8 }\nhttp-request deny", places: []sitePlace{belowSluice}},
	{name: "second backend", text: "use_backend second if { path_beg /admin/ }", places: []sitePlace{atTheEnd}, after: secondBackend, works: metadataIsSluices},
	{name: "second backend by cookie", text: "use_backend second if { cook(beta) -m found }", places: []sitePlace{atTheEnd}, after: secondBackend},
	{
		name: "certbot", text: "use_backend second if { path_beg /.well-known/acme-challenge/ }", places: []sitePlace{atTheEnd}, after: secondBackend,
		replace: []string{"# http-request allow", "http-request allow"}, works: challengeGets(200),
	},
	{name: "certbot without its backend", text: "http-request allow if { path_beg /.well-known/acme-challenge/ }", places: []sitePlace{aboveSluice}, works: challengeGets(503)},
	{
		name: "second site", places: []sitePlace{aboveSluice}, works: otherSiteKeepsPassword,
		text:      "acl other hdr(host) -i other.example.com\nhttp-request auth if other !{ http_auth(staff) }\nhttp-request allow if other",
		locations: "use_backend second if other", after: secondBackend + "userlist staff\n user " + siteUser + " insecure-password " + sitePassword + "\n",
	},
	{name: "maintenance page", text: "http-error status 503 content-type text/plain string sorry", places: outsideRoute},
	{
		name: "cache", text: "http-request cache-use pages\nhttp-response cache-store pages", places: []sitePlace{belowSluice},
		after: "\ncache pages\n total-max-size 4\n",
	},
}

var traefikLines = []siteLines{
	{name: "second router", text: "    second: { entryPoints: [web], rule: \"PathPrefix(`/admin`)\", service: app }", places: []sitePlace{belowSluice}},
	{name: "router after the check", text: "    second: { parentRefs: [check], rule: \"PathPrefix(`/admin`)\", priority: 100, service: app }", places: []sitePlace{belowSluice}},
	{
		name: "allowed networks for a path", places: []sitePlace{belowSluice}, works: grafanaGets(403),
		text:    "    grafana: { parentRefs: [check], rule: \"Host(`127.0.0.1`) && PathPrefix(`/grafana`)\", middlewares: [office], service: app }",
		replace: []string{"\n  middlewares:\n", "\n  middlewares:\n    office: { ipAllowList: { sourceRange: [192.0.2.0/24] } }\n"},
	},
	{
		name: "second site", places: []sitePlace{belowSluice}, works: otherSiteKeepsPassword,
		text: "    other: { entryPoints: [web], rule: \"Host(`other.example.com`)\", middlewares: [staff], service: app }",
		replace: []string{
			"\"PathPrefix(`/`)\" #", "\"Host(`127.0.0.1`)\" #",
			"\n  middlewares:\n", "\n  middlewares:\n    staff: { basicAuth: { users: ['" + siteUser + ":" + siteHash + "'] } }\n",
		},
	},
}
