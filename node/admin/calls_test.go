package admin

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"sluice/docs/docstest"
	"sluice/node/privilege"
)

func (c readCall) inputs() []string {
	if slices.Contains(c.query, anyQuery) {
		return nil
	}
	return c.query
}

func (changeCall[T]) inputs() (names []string) {
	body := reflect.TypeFor[T]()
	if body.Kind() != reflect.Struct {
		return nil
	}
	for _, field := range reflect.VisibleFields(body) {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" && name != "-" {
			names = append(names, name)
		}
	}
	return names
}

func TestCalls_AsDocumented(t *testing.T) {
	t.Parallel()
	path := func(r adminRoute) string { return r.pattern[strings.Index(r.pattern, "/"):] }
	routes := calls(&Server{})
	slices.SortStableFunc(routes, func(a, b adminRoute) int { return strings.Compare(path(a), path(b)) })
	lists := map[privilege.Role]string{}
	for _, route := range routes {
		if !strings.Contains(route.pattern, " /v1/") {
			continue
		}
		line := "- `" + route.pattern + "`"
		if call, ok := route.handler.(interface{ inputs() []string }); ok && len(call.inputs()) > 0 {
			line += ": " + strings.Join(call.inputs(), ", ")
		}
		lists[route.role] += line + "\n"
	}
	if open := lists[privilege.Open]; open != "" {
		t.Errorf("calls that require no role:\n%s", open)
	}
	docstest.Check(t, "../../docs/commands.md", "calls",
		fmt.Sprintf("### Role `read`\n\n%s\n### Role `operate`\n\n%s", lists[privilege.Read], lists[privilege.Operate]))
}
