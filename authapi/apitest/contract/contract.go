//go:build contract

// Package contract checks requests and responses against the OpenAPI document. Package apitest uses it with the build tag contract.
//
// The validator makes every package that names its types slow to compile. So this package exports none of them. It also imports no
// part of Sluice, so that Go compiles it once for the tests of all packages.
package contract

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pb33f/libopenapi"
	validator "github.com/pb33f/libopenapi-validator"
	"github.com/pb33f/libopenapi-validator/schema_validation"
	"github.com/pb33f/libopenapi/datamodel/high/base"
	v3 "github.com/pb33f/libopenapi/datamodel/high/v3"
)

// Checker checks against one document. It is safe for concurrent use.
type Checker interface {
	// Check fails the test if the document does not describe an answer of a known operation, or a request that succeeded.
	Check(t testing.TB, req *http.Request, body string, a Answer)
	// CheckDocument fails the test if the document does not fit the schema of OpenAPI 3.1, or an example does not fit its schema.
	CheckDocument(t testing.TB)
	// Calls returns a line for each documented status, such as "GET /livez 200". If Check has seen the status, the line ends with
	// the names of the tests that got it.
	Calls() string
}

// Answer is a response with its whole body.
type Answer struct {
	Status int
	Header http.Header
	Body   string
}

type checker struct {
	validator validator.Validator
	schema    func(name string) *base.Schema
	paths     *v3.Paths
	// documented are the statuses of each operation, "GET /api/v1/…" as the document spells it.
	documented map[string][]string

	mu   sync.Mutex
	seen map[string]map[string]bool // "GET /livez 200" -> names of top-level tests
}

// New returns a Checker for an OpenAPI document in JSON. It panics if it cannot read the document.
func New(openAPI []byte) Checker {
	document, err := libopenapi.NewDocument(openAPI)
	if err != nil {
		panic(err)
	}
	v, errs := validator.NewValidator(document)
	if len(errs) > 0 {
		panic(errs[0])
	}
	model, err := document.BuildV3Model()
	if err != nil {
		panic(err)
	}
	schema := func(name string) *base.Schema { return model.Model.Components.Schemas.GetOrZero(name).Schema() }
	var doc struct {
		Paths map[string]map[string]struct{ Responses map[string]json.RawMessage }
	}
	if err := json.Unmarshal(openAPI, &doc); err != nil {
		panic(err)
	}
	c := &checker{validator: v, schema: schema, paths: model.Model.Paths, documented: map[string][]string{}, seen: map[string]map[string]bool{}}
	for path, methods := range doc.Paths {
		for method, op := range methods {
			for status := range op.Responses {
				name := strings.ToUpper(method) + " " + path
				c.documented[name] = append(c.documented[name], status)
			}
		}
	}
	return c
}

// operation finds which one a request is for, "" for none: a configured route, or what is not there.
func (c *checker) operation(method, path string) string {
	if strings.HasPrefix(path, "/api/v1/auth/verify") && method != "HEAD" {
		method = "GET" // which answers every method alike
	}
	// The path is chosen first: a literal one wins over a parameter whatever methods it has.
	best, literal := "", -1
	for name := range c.documented {
		_, pattern, _ := strings.Cut(name, " ")
		if n, ok := matchPattern(pattern, path); ok && n > literal {
			best, literal = pattern, n
		}
	}
	if name := method + " " + best; c.documented[name] != nil {
		return name
	}
	return ""
}

// matchPattern counts the literal segments of a pattern that a path matches. A last {path} takes all that is left.
func matchPattern(pattern, path string) (literal int, ok bool) {
	want, got := strings.Split(pattern, "/"), strings.Split(path, "/")
	for i, segment := range want {
		switch {
		case i >= len(got):
			return 0, false
		case segment == "{path}":
			return literal, true
		case strings.HasPrefix(segment, "{") && got[i] != "":
		case segment == got[i]:
			literal++
		default:
			return 0, false
		}
	}
	return literal, len(want) == len(got)
}

// otherAnswer names the schema of a success that an operation describes in words, "" for the usual one. Clients that ask for it know what they get;
// the others would have to tell two answers apart.
func otherAnswer(operation string, req *http.Request, body string, a Answer) string {
	switch {
	case req.Header.Get("X-Session-Mode") != "" && strings.Contains(a.Body, `"csrf_token"`):
		return "CookieSession"
	case a.Status != http.StatusOK:
		return ""
	case req.Header.Get("X-Session-Mode") == "cookie":
		return "CookieSession"
	case operation == "GET /api/v1/auth/{provider}/callback" && !strings.Contains(a.Body, `"token"`):
		return "Identity"
	case operation == "POST /api/v1/limits/check" && strings.Contains(body, `"checks"`):
		return "LimitAnswers"
	}
	return ""
}

func (c *checker) Check(t testing.TB, req *http.Request, body string, a Answer) {
	t.Helper()
	// A 500 is promised by nobody.
	if strings.Contains(req.URL.Path, "//") || req.Method == "OPTIONS" || a.Status == http.StatusInternalServerError {
		return
	}
	name := c.operation(req.Method, req.URL.Path)
	if name == "" {
		return
	}
	if a.Status == http.StatusFound && (name == "GET /api/v1/auth/usage" || name == "GET /api/v1/auth/balances") {
		return // a sign-in provider with this name has kept its path
	}
	status := fmt.Sprint(a.Status)
	c.record(t, name+" "+status)
	if !slices.Contains(c.documented[name], status) {
		t.Errorf("%s answered %s, which its description leaves out: %s", name, status, a.Body)
		return
	}
	if other := otherAnswer(name, req, body, a); other != "" {
		if ok, errs := schema_validation.NewSchemaValidator().ValidateSchemaString(c.schema(other), a.Body); !ok {
			t.Errorf("%s answered with what is no %s: %v: %s", name, other, errs, a.Body)
		}
		return
	}
	r := req.Clone(req.Context())
	method, pattern, _ := strings.Cut(name, " ")
	r.Method = method
	if strings.HasSuffix(pattern, "{path}") {
		r.URL.Path, r.URL.RawPath = strings.Replace(pattern, "{path}", "x", 1), ""
	}
	// An owner may be named "..". Sluice does not resolve that segment, but the validator's router finds no operation for it.
	if parent, dots := strings.CutSuffix(r.URL.Path, "/owners/.."); dots {
		r.URL.Path, r.URL.RawPath = parent+"/owners/x", ""
	}
	r.Body = io.NopCloser(strings.NewReader(body))
	resp := &http.Response{StatusCode: a.Status, Header: a.Header.Clone(), Body: io.NopCloser(bytes.NewReader([]byte(a.Body))), Request: r}
	if resp.Header.Get("Content-Type") == "application/x-ndjson" && a.Status == http.StatusOK {
		// The validator reads one JSON value. Lines are what the elements of a page are.
		list := strings.Join(strings.Split(strings.TrimSuffix(a.Body, "\n"), "\n"), ",")
		resp.Header.Set("Content-Type", "application/json")
		rest := ""
		if since := a.Header.Get("X-Usage-Since"); since != "" {
			rest = `,"since":"` + since + `","until":"` + a.Header.Get("X-Usage-Until") + `","time_zone":"UTC","gaps":[],"complete_until":null,"quotas":[]`
		}
		resp.Body = io.NopCloser(strings.NewReader(`{"data":[` + list + `],"next_cursor":null` + rest + `}`))
	}
	if ok, errs := c.validator.ValidateHttpResponse(r, resp); !ok {
		for _, e := range errs {
			t.Errorf("%s answered %s with what is not described: %s: %s: %s", name, status, e.Message, e.Reason, a.Body)
			for _, s := range e.SchemaValidationErrors {
				t.Errorf("  %s: %s", s.FieldPath, s.Reason)
			}
		}
	}
	// The forward-auth check takes whatever a proxy sends.
	if a.Status >= 300 || req.Header.Get("Content-Type") == "" && body != "" || strings.HasPrefix(pattern, "/api/v1/auth/verify") {
		return
	}
	// The document has no scheme for a credential in a form.
	if strings.HasPrefix(pattern, "/oauth2/") && strings.Contains(body, "client_") {
		r.Header.Set("X-API-Key", "in the form")
	}
	// The document says in words that a leak report may be the bare array, and may have another media type.
	if pattern == "/api/v1/keys/leaks" {
		if r.Header.Get("Content-Type") == "text/plain" {
			return // no schema describes it
		}
		if body = strings.TrimPrefix(body, "\ufeff"); strings.HasPrefix(body, "[") {
			body = `{"leaks":` + body + "}"
		}
	}
	// The document can name a cookie one way only.
	r.Header.Set("Cookie", strings.Replace(r.Header.Get("Cookie"), "sluice=", "__Host-sluice=", 1))
	if strings.Contains(req.Header.Get("Cookie"), "__Host-") {
		r.Header.Set("Cookie", req.Header.Get("Cookie"))
	}
	if strings.Contains(req.Header.Get("Cookie"), "sluice-console=") {
		r.Header.Set("Cookie", "__Host-sluice=console")
	}
	r.Body = io.NopCloser(strings.NewReader(body))
	if ok, errs := c.validator.ValidateHttpRequestSync(r); !ok {
		for _, e := range errs {
			t.Errorf("%s took a request that is not described: %s: %s: %s", name, e.Message, e.Reason, body)
			for _, s := range e.SchemaValidationErrors {
				t.Errorf("  %s: %s", s.FieldPath, s.Reason)
			}
		}
	}
}

func (c *checker) CheckDocument(t testing.TB) {
	t.Helper()
	if ok, errs := c.validator.ValidateDocument(); !ok {
		for _, e := range errs {
			t.Errorf("%s: %s", e.Message, e.Reason)
			for _, s := range e.SchemaValidationErrors {
				t.Errorf("  %s: %s", s.FieldPath, s.Reason)
			}
		}
	}
	for item := range c.paths.PathItems.ValuesFromOldest() {
		for op := range item.GetOperations().ValuesFromOldest() {
			if op.RequestBody != nil {
				checkExamples(t, op.OperationId+" request", op.RequestBody.Content.FromOldest())
			}
			for status, response := range op.Responses.Codes.FromOldest() {
				checkExamples(t, op.OperationId+" "+status, response.Content.FromOldest())
			}
		}
	}
}

// checkExamples fails the test for each media type whose example does not fit its schema.
func checkExamples(t testing.TB, where string, content iter.Seq2[string, *v3.MediaType]) {
	t.Helper()
	for mediaType, body := range content {
		if body.Example == nil {
			continue
		}
		var example any
		if err := body.Example.Decode(&example); err != nil {
			t.Fatalf("%s: %v", where, err)
		}
		_, errs := schema_validation.NewSchemaValidator().ValidateSchemaObject(body.Schema.Schema(), example)
		for _, e := range errs {
			t.Errorf("%s: the example in %s: %s", where, mediaType, e.Reason)
			for _, s := range e.SchemaValidationErrors {
				t.Errorf("  %s: %s", s.FieldPath, s.Reason)
			}
		}
	}
}

// record notes that the test got an answer, such as "GET /livez 200".
func (c *checker) record(t testing.TB, answer string) {
	test, _, _ := strings.Cut(t.Name(), "/")
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.seen[answer] == nil {
		c.seen[answer] = map[string]bool{}
	}
	c.seen[answer][test] = true
}

func (c *checker) Calls() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var report strings.Builder
	for name, statuses := range c.documented {
		for _, status := range statuses {
			answer := name + " " + status
			fmt.Fprintln(&report, answer, strings.Join(slices.Sorted(maps.Keys(c.seen[answer])), " "))
		}
	}
	return report.String()
}
