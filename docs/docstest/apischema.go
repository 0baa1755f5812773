package docstest

import (
	"cmp"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"
)

// fieldTable is a table of fields that the reference already has, and to which later bodies can refer.
type fieldTable struct {
	link string
	kind string // "request" or "response"; only requests mark their required fields
	rows []string
}

// body shows the fields and the example of a request or a response. The link leads to its call.
func (r *apiReference) body(kind, link string, body Object) string {
	types := body.At("content").Names()
	if len(types) == 0 {
		return ""
	}
	media := body.At("content", types[0])
	rows := r.fieldRows(r.doc.Resolve(media.At("schema")), kind)
	base := r.largestTableIn(rows, kind)
	own, _ := Common(base.rows).Split(rows)
	if own != "" {
		r.tables = append(r.tables, fieldTable{"the " + kind + " of " + link, kind, rows})
	}
	var text string
	switch {
	case base.rows != nil && own != "":
		text = "The " + kind + " has the fields of " + base.link + ", and these:\n\n"
	case base.rows != nil:
		text = "The " + kind + " has the fields of " + base.link + ".\n\n"
	case rows == nil && strings.Contains(r.typeOf(media.At("schema")), "]("):
		text = "Body: " + r.typeOf(media.At("schema")) + ".\n\n"
	}
	text += Table(own, kind+" field", "type", "description")
	if fields := strings.Join(rows, ""); kind == "response" && fields != "" {
		if first := r.examples[fields]; first != "" && base.rows != nil {
			if strings.HasSuffix(base.link, first) {
				return text
			}
			return strings.TrimSpace(text) + " " + first + " has an example.\n\n"
		}
		r.examples[fields] = link
	}
	return text + r.example(types[0], media)
}

func (r *apiReference) fieldRows(schema Object, kind string) []string {
	return slices.Collect(strings.Lines(r.fields("", schema, kind == "request")))
}

// largestTableIn returns the largest known table whose rows are all among these, or the zero value.
func (r *apiReference) largestTableIn(rows []string, kind string) (largest fieldTable) {
	const worthALink = 3 // fewer rows are quicker to read than to look up
	for _, table := range r.tables {
		missing, _ := Common(rows).Split(table.rows)
		if table.kind == kind && missing == "" && len(table.rows) >= max(worthALink, len(largest.rows)+1) {
			largest = table
		}
	}
	return largest
}

func (r *apiReference) example(contentType string, media Object) string {
	language, example := "json", JSON(r.t, media["example"])
	if text, ok := media["example"].(string); ok {
		language, example = "text", strings.TrimSpace(text)+"\n"
	} else if contentType == "application/x-www-form-urlencoded" {
		form := url.Values{}
		for name, value := range media.At("example") {
			form.Set(name, fmt.Sprint(value))
		}
		language, example = "text", form.Encode()+"\n"
	}
	block := "```" + language + "\n" + example + "```\n\n"
	if contentType != "application/json" {
		return "As `" + contentType + "`:\n\n" + block
	}
	return block
}

func fieldName(name string, required bool) string {
	if required {
		return "`" + name + "` (required)"
	}
	return "`" + name + "`"
}

// fields returns a row for each property, including those of nested objects that have no name.
func (r *apiReference) fields(prefix string, schema Object, markRequired bool) (rows string) {
	for _, part := range schema.List("allOf") {
		rows += r.fields(prefix, r.doc.Resolve(AsObject(part)), markRequired)
	}
	for _, part := range slices.Concat(schema.List("oneOf"), schema.List("anyOf")) {
		rows += r.fields(prefix, AsObject(part), markRequired)
	}
	if items := schema.At("items"); items != nil {
		rows += r.fields(strings.TrimSuffix(prefix, ".")+"[].", items, markRequired)
	}
	for _, name := range schema.At("properties").Names() {
		field := schema.At("properties", name)
		required := markRequired && slices.Contains(schema.List("required"), any(name))
		rows += Row(fieldName(prefix+name, required), r.typeOf(field), field.Text("description")) + r.fields(prefix+name+".", field, markRequired)
	}
	return rows
}

// typeOf describes the values of a schema.
func (r *apiReference) typeOf(schema Object) string {
	if ref := schema.Text("$ref"); ref != "" {
		name := path.Base(ref)
		if !slices.Contains(r.linked, name) {
			r.linked = append(r.linked, name)
		}
		return r.objectLink(name)
	}
	var choices []string
	for _, part := range slices.Concat(schema.List("oneOf"), schema.List("anyOf"), schema.List("allOf")) {
		choices = append(choices, r.typeOf(AsObject(part)))
	}
	for _, value := range schema.List("enum") {
		choices = append(choices, "`"+strings.TrimSpace(JSON(r.t, value))+"`")
	}
	if choices == nil {
		for _, name := range schema.List("type") {
			choices = append(choices, fmt.Sprint(name))
		}
	}
	text := cmp.Or(strings.Join(choices, " or "), schema.Text("type"), "any")
	if items := schema.At("items"); items != nil {
		text = strings.Replace(text, "array", "array of "+r.typeOf(items), 1)
	}
	for _, bound := range [][2]string{
		{"format", "%v"}, {"minimum", "at least %v"}, {"maximum", "at most %v"}, {"maxLength", "up to %v characters"},
		{"maxItems", "up to %v items"}, {"const", "always %v"}, {"default", "default %v"},
	} {
		if value := schema[bound[0]]; value != nil && value != "" {
			text += ", " + fmt.Sprintf(bound[1], value)
		}
	}
	return text
}

// title returns the name that the manual gives a schema.
func (r *apiReference) title(schema string) string {
	return cmp.Or(r.doc.At("components", "schemas", schema).Text("title"), schema)
}

func (r *apiReference) objectLink(schema string) string {
	return Link(r.title(schema), objectsPage, r.title(schema))
}

func (r *apiReference) objects() string {
	var sections []string
	for len(sections) < len(r.linked) { // a section may link further schemas
		name := r.linked[len(sections)]
		schema := r.doc.At("components", "schemas", name)
		sections = append(sections, strings.TrimSpace("## "+r.title(name)+"\n\n"+Prose(schema.Text("description")))+"\n\n"+
			Table(r.fields("", schema, true), "field", "type", "description"))
	}
	slices.Sort(sections)
	return pageHead("Objects") + strings.Join(sections, "")
}
