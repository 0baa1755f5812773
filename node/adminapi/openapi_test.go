package adminapi

import (
	"cmp"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/web/openapi"
	"sluice/docs/docstest"
)

var wildcard = regexp.MustCompile(`\{(\w+)\}`)

type typedCall interface {
	types() (request, answer reflect.Type)
}

func (Call[Request, Answer]) types() (request, answer reflect.Type) {
	return reflect.TypeFor[Request](), reflect.TypeFor[Answer]()
}

// The declarations give paths, roles and types. The folder reference gives the words and the examples.
func TestCalls_AsDocumented(t *testing.T) {
	t.Parallel()
	doc, calls := docstest.ReadJSON(t, "reference/base.json"), docstest.ReadJSON(t, "reference/calls.json")
	s := &schemas{
		t: t, public: docstest.ParseJSON(t, openapi.Document()),
		texts: docstest.ReadJSON(t, "reference/fields.json"), named: doc.At("components", "schemas"),
	}
	doc.At("info")["version"] = s.public.At("info")["version"]
	for _, d := range declared {
		e := d.endpoint
		if e.Role == Open && strings.HasPrefix(e.Path(), "/v1/") {
			t.Errorf("%s requires no role", e.Pattern)
		}
		if e.Method() == "" || strings.HasPrefix(e.Path(), "/console/") || strings.HasPrefix(e.Path(), "/debug/pprof/") {
			continue // for the browser and for `go tool pprof`
		}
		if doc.At("paths", e.Path()) == nil {
			doc.At("paths")[e.Path()] = object{}
		}
		doc.At("paths", e.Path())[strings.ToLower(e.Method())] = s.operation(e, d.call.(typedCall), calls.At(e.Pattern))
		delete(calls, e.Pattern)
	}
	if len(calls) > 0 {
		t.Errorf("reference/calls.json describes calls that do not exist: %q", calls.Names())
	}
	docstest.CheckFile(t, "openapi.json", docstest.JSON(t, doc))
	s.addTitles(docstest.ReadJSON(t, "reference/objects.json"))
	docstest.CheckAPI(t, "../../docs/reference/admin-api", doc)
}

func (s *schemas) operation(e Endpoint, call typedCall, text object) object {
	if text.Text("summary") == "" || text.Text("description") == "" {
		s.t.Errorf("give %s a summary and a description in reference/calls.json", e.Pattern)
	}
	request, answer := call.types()
	answers := errorAnswers(e, text.At("errors"))
	answers["200"] = object{"description": docstest.PlainSuccess, "content": s.content(e, text, "answer", answer)}
	who, security := "anyone who reaches the listener", []any{}
	if e.Role != Open {
		who = "an operator with the role `" + e.Role.String() + "`, or a token that lists this endpoint"
		security = []any{object{"bearer": []any{}}, object{"local": []any{}}}
	}
	op := object{
		"operationId": strings.ToLower(e.Method()) + camel(strings.TrimPrefix(e.Path(), "/v1")),
		"tags":        []any{text["tag"]}, "summary": text["summary"],
		"description": text.Text("description") + "\n\nWho may call it: " + who + ".",
		"security":    security, "parameters": s.parameters(e, text), "responses": answers,
	}
	if e.Method() != "GET" {
		op["requestBody"] = object{"required": true, "content": s.content(e, text, "request", request)}
	}
	return op
}

// errorAnswers returns the errors that follow from the declaration, and the call's own.
func errorAnswers(e Endpoint, own object) object {
	answers := object{}
	add := func(applies bool, status, name string) {
		if applies {
			answers[status] = object{"$ref": "#/components/responses/" + name}
		}
	}
	add(e.Role != Open, "401", "Unauthorized")
	add(e.Role != Open, "403", "Forbidden")
	add(wildcard.MatchString(e.Path()), "404", "NotFound")
	add(e.Method() != "GET", "400", "BadRequest")
	add(e.Method() != "GET", "415", "WrongType")
	add(e.Method() != "GET" || e.Query != nil, "422", "Unprocessable")
	add(e.Role != Open, "503", "Unavailable")
	add(e.Role != Open, "default", "OtherError")
	for status, description := range own {
		answers[status] = object{"description": description}
	}
	return answers
}

// content describes the request or the answer, and checks that its example fits the type.
func (s *schemas) content(e Endpoint, text object, kind string, typ reflect.Type) object {
	if text[kind] == nil {
		s.t.Errorf("give %s an example %s in reference/calls.json", e.Pattern, kind)
	}
	schema := s.body(typ)
	if written := text.At(kind + "_fields"); written != nil { // the declaration has no type
		schema["properties"] = written
	}
	if place := s.misfit(kind, schema, text[kind]); place != "" {
		s.t.Errorf("the example of %s does not fit its type at %s", e.Pattern, place)
	}
	if required := text.List("required"); required != nil && kind == "request" {
		schema["required"] = required
		for _, name := range required {
			if text.At(kind)[name.(string)] == nil {
				s.t.Errorf("the example request of %s lacks %s", e.Pattern, name)
			}
		}
	}
	return object{cmp.Or(text.Text(kind+"_type"), "application/json"): object{"schema": schema, "example": text[kind]}}
}

// parameters describes the wildcards and the query. If the handler checks the query itself, the text lists the names.
func (s *schemas) parameters(e Endpoint, text object) []any {
	list := []any{}
	add := func(in, name string) {
		shared := object{"schema": object{"type": "string"}}
		for _, p := range s.public.At("paths", text.Text("public"), "get").List("parameters") {
			if p := s.public.Resolve(docstest.AsObject(p)); p["name"] == name && p["in"] == in {
				shared = p
			}
		}
		description := cmp.Or(text.At(in).Text(name), s.texts.At(in).Text(name), shared.Text("description"))
		if description == "" {
			s.t.Errorf("reference/calls.json does not describe the parameter %s of %s", name, e.Pattern)
		}
		required := in == "path" || slices.Contains(text.List("required"), any(name))
		list = append(list, object{"name": name, "in": in, "required": required, "description": description, "schema": shared["schema"]})
	}
	for _, m := range wildcard.FindAllStringSubmatch(e.Path(), -1) {
		add("path", m[1])
	}
	query := e.Query
	if query == nil {
		query = text.At("query").Names()
	}
	for _, name := range query {
		add("query", name)
	}
	return list
}
