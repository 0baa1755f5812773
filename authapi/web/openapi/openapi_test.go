package openapi

import (
	"strings"
	"testing"
	"testing/fstest"
)

const sharedPart = `{"shared": {
	"security": {"user": [{"bearer": []}]},
	"parameters": {"cursor": {"name": "cursor", "in": "query"}},
	"errors": {"401": {"$ref": "#/components/responses/Unauthorized"}, "429": {"$ref": "#/components/responses/TooManyRequests"}}
}}`

const sevenHeaders = `"X-Request-Id": {"$ref": "#/components/headers/X-Request-Id"},
	"X-RateLimit-Limit": {"$ref": "#/components/headers/X-RateLimit-Limit"},
	"X-RateLimit-Remaining": {"$ref": "#/components/headers/X-RateLimit-Remaining"},
	"X-RateLimit-Reset": {"$ref": "#/components/headers/X-RateLimit-Reset"},
	"X-RateLimit-Window": {"$ref": "#/components/headers/X-RateLimit-Window"},
	"RateLimit-Policy": {"$ref": "#/components/headers/RateLimit-Policy"},
	"RateLimit": {"$ref": "#/components/headers/RateLimit"}`

func joinWithShared(part string) ([]byte, error) {
	return join(fstest.MapFS{"part.json": {Data: []byte(part)}, "shared.json": {Data: []byte(sharedPart)}})
}

// partWithCall returns a part whose only call is GET /a.
func partWithCall(fields string) string { return `{"paths": {"/a": {"get": {` + fields + `}}}}` }

func TestJoin_AcceptsTheRealParts(t *testing.T) {
	t.Parallel()
	if _, err := join(parts); err != nil {
		t.Error(err)
	}
}

func TestJoin_ExpandsShortForms(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, part, want string }{
		{"named security", partWithCall(`"security": "user"`), `"get": {"security": [{"bearer": []}]}`},
		{"own security", partWithCall(`"security": []`), `"get": {"security": []}`},
		{
			"parameters", partWithCall(`"parameters": [{"name": "z"}, "cursor"]`),
			`"parameters": [{"name": "z"}, {"name": "cursor", "in": "query"}]`,
		},
		{
			"errors", partWithCall(`"responses": {"403": {"$ref": "own"}, "errors": [401]}`),
			`"responses": {"401": {"$ref": "#/components/responses/Unauthorized"}, "403": {"$ref": "own"}}`,
		},
		{
			"headers", partWithCall(`"responses": {"200": {"description": "OK", "headers": {"ETag": {}}, "content": {}}}`),
			`"200": {"description": "OK", "headers": {` + sevenHeaders + `, "ETag": {}}, "content": {}}`,
		},
		{
			"headers of a component", `{"components": {"responses": {"Gone": {"description": "Gone"}}}}`,
			`"Gone": {"description": "Gone", "headers": {` + sevenHeaders + `}}`,
		},
		{
			"headers of a probe", `{"paths": {"/livez": {"get": {"responses": {"200": {"description": "OK"}}}}}}`,
			`"headers": {"X-Request-Id": {"$ref": "#/components/headers/X-Request-Id"}}`,
		},
		{
			"order is kept and shared is left out", `{"openapi": "3.1.0", "paths": {"/a": {"post": {"z": 1, "a": 2}, "get": {}}}}`,
			`{"components": {}, "openapi": "3.1.0", "paths": {"/a": {"post": {"z": 1, "a": 2}, "get": {}}}}`,
		},
	} {
		got, err := joinWithShared(c.part)
		want := strings.Join(strings.Fields(c.want), "")
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
		} else if !strings.Contains(string(got), want) {
			t.Errorf("%s: the document is\n%s\nwant it to contain\n%s", c.name, got, want)
		}
	}
}

func TestJoin_NamesMistakes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ part, want string }{
		{partWithCall(`"security": "usr"`), `GET /a: security: "usr" is not in shared.security, which has [user]`},
		{partWithCall(`"parameters": ["curser"]`), `GET /a: parameters: "curser" is not in shared.parameters, which has [cursor]`},
		{partWithCall(`"responses": {"errors": [492]}`), `GET /a: responses: "492" is not in shared.errors, which has [401 429]`},
		{partWithCall(`"responses": {"erors": [401]}`), `GET /a: responses: erors: `},
		{partWithCall(`"errors": [401]`), `GET /a: errors: move this list into "responses"`},
		{partWithCall(`"responses": {"401": {"description": "Own"}, "errors": [401]}`), `GET /a: responses: 401 is listed twice`},
		{partWithCall(`"responses": {"200": {"contnet": {}}}`), `GET /a: responses: 200: json: unknown field "contnet"`},
		{partWithCall(`"responses": {"200": {"headers": {"RateLimit": {}}}}`), `GET /a: responses: 200: remove the header RateLimit`},
		{`{"shared": {"parameters": {"cursor": {}}}}`, `shared.json: "cursor" is defined in two parts`},
	} {
		if _, err := joinWithShared(c.part); err == nil || !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%s: the error is %v, want it to begin with %s", c.part, err, c.want)
		}
	}
}
