package authapi_test

import (
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/web/openapi"
)

// Programs make clients of the OpenAPI document. These tests hold it to what such programs need beyond a valid document.

var openAPIDocument = sync.OnceValue(func() (doc object) {
	if err := json.Unmarshal(openapi.Document(), &doc); err != nil {
		panic(err)
	}
	return doc
})

// eachObject calls visit with every object in v, a part of the document, and the path to it.
func eachObject(path string, v any, visit func(path string, o object)) {
	switch v := v.(type) {
	case object:
		visit(path, v)
		for name, child := range v {
			eachObject(path+"/"+name, child, visit)
		}
	case []any:
		for _, child := range v {
			eachObject(path, child, visit)
		}
	}
}

// eachReferred is eachObject that also visits, once, what v refers to. A path there begins with the name of the component.
func eachReferred(path string, v any, visit func(path string, o object)) {
	seen := map[string]bool{}
	var follow func(path string, o object)
	follow = func(path string, o object) {
		visit(path, o)
		ref, ok := o["$ref"].(string)
		if !ok || seen[ref] {
			return
		}
		seen[ref] = true
		kind, name, _ := strings.Cut(strings.TrimPrefix(ref, "#/components/"), "/")
		eachObject(name, openAPIDocument()["components"].(object)[kind].(object)[name], follow)
	}
	eachObject(path, v, follow)
}

// alike are names that code cannot tell apart: case, "_" and "-" get lost when a name becomes one of a programming language.
type alike map[string]string

func (a alike) add(t *testing.T, where, name string) {
	t.Helper()
	plain := strings.ToLower(strings.NewReplacer("_", "", "-", "").Replace(name))
	if other, ok := a[plain]; ok {
		t.Errorf("%s: %q and %q are one name in generated code", where, other, name)
	}
	a[plain] = name
}

func TestOpenAPI_NamesDiffer(t *testing.T) {
	t.Parallel()
	operations := alike{}
	eachObject("", openAPIDocument(), func(path string, o object) {
		if id, ok := o["operationId"].(string); ok {
			operations.add(t, "operations", id)
		}
		if properties, ok := o["properties"].(object); ok {
			names := alike{}
			for name := range properties {
				names.add(t, path, name)
			}
		}
		if parameters, ok := o["parameters"].([]any); ok {
			names := alike{}
			for _, p := range parameters {
				if name, ok := p.(object)["name"].(string); ok {
					names.add(t, path, name)
				}
			}
		}
		if path == "/components" { // these become types, all in one place
			names := alike{}
			for _, kind := range []string{"schemas", "responses", "parameters", "requestBodies"} {
				list, _ := o[kind].(object)
				for name := range list {
					names.add(t, path, name)
				}
			}
		}
	})
}

// TestOpenAPI_RequestsHaveNoDefaults: to openapi-typescript a property with a default is always there, so that it wants every caller to give it.
func TestOpenAPI_RequestsHaveNoDefaults(t *testing.T) {
	t.Parallel()
	eachObject("", openAPIDocument(), func(path string, o object) {
		eachReferred(path, o["requestBody"], func(path string, o object) {
			if value, ok := o["default"]; ok && !strings.HasSuffix(path, "/properties") {
				t.Errorf("%s has the default %v: its description has to say so instead", path, value)
			}
		})
	})
}

// TestOpenAPI_EnumerationsHaveTypes: without one a Go client has an interface{} for them.
func TestOpenAPI_EnumerationsHaveTypes(t *testing.T) {
	t.Parallel()
	eachObject("", openAPIDocument(), func(path string, o object) {
		if values, ok := o["enum"].([]any); ok && o["type"] == nil {
			t.Errorf("%s has no type beside %v", path, values)
		}
	})
}

// TestOpenAPI_AnswersAreWhole: an answer has all its fields, with null for what is not there, so that callers need not test for one. An answer that
// has a field more than another has a schema of its own.
func TestOpenAPI_AnswersAreWhole(t *testing.T) {
	t.Parallel()
	standards := []string{"Problem", "Health", "Metadata", "ResourceMetadata", "Introspection"} // these leave out what does not apply
	// The caller has chosen which of these fields there are.
	chosen := map[string][]string{
		"EffectiveLimit": {"window_seconds", "window", "time_zone", "anchor_day"},
		"OwnerPage":      {"rankings", "choices"},
		"OwnerSummary":   {"usage"},
		"Registration":   {"csrf_token", "mail_sent"},
		"Member":         {"mail_sent"}, // only if the request causes a mail

		"Tokens":    {"csrf_token", "standing_access"},
		"RateLimit": {"window_seconds", "window", "time_zone", "anchor_day"},
		"UsageRow":  {"day", "hour", "organization", "owner", "key", "user", "environment", "route", "tag", "organization_id", "key_id", "user_id", "units", "unstated", "unstated_units"},
	}
	eachObject("", openAPIDocument(), func(path string, o object) {
		if o["operationId"] == nil {
			return
		}
		eachReferred(path, o["responses"], func(path string, o object) {
			properties, _ := o["properties"].(object)
			required, _ := o["required"].([]any)
			schema, _, _ := strings.Cut(path, "/")
			for name := range properties {
				if !slices.Contains(required, any(name)) && !slices.Contains(standards, schema) && !slices.Contains(chosen[schema], name) {
					t.Errorf("%s: an answer may lack %s", path, name)
				}
			}
		})
	})
}

// TestOpenAPI_AnswersAreOneThing: where an answer is one of several objects, each caller has to find out which.
func TestOpenAPI_AnswersAreOneThing(t *testing.T) {
	t.Parallel()
	eachObject("", openAPIDocument(), func(path string, o object) {
		if o["operationId"] == nil {
			return
		}
		eachReferred(path, o["responses"], func(path string, o object) {
			for _, word := range []string{"oneOf", "anyOf"} {
				several, _ := o[word].([]any)
				several = slices.DeleteFunc(slices.Clone(several), func(v any) bool { return v.(object)["type"] == "null" })
				if len(several) > 1 {
					t.Errorf("%s is one of %d things", path, len(several))
				}
			}
		})
	})
}

// TestOpenAPI_ChangesLeaveOut: in a change, null removes what a field left out leaves as it is. oapi-codegen sends null for what was not given, unless
// x-omitempty keeps it from that.
func TestOpenAPI_ChangesLeaveOut(t *testing.T) {
	t.Parallel()
	for path, item := range openAPIDocument()["paths"].(object) {
		patch, _ := item.(object)["patch"].(object)
		eachReferred(path, patch["requestBody"], func(path string, o object) {
			properties, _ := o["properties"].(object)
			for name, p := range properties {
				if null := strings.Contains(apitest.Encode(p), `"null"`); null && p.(object)["x-omitempty"] != true {
					t.Errorf("%s: %s has no x-omitempty", path, name)
				}
			}
		})
	}
}
