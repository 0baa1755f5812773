package docstest

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	notInAnchor = regexp.MustCompile(`[^a-z0-9 _-]`)
	namedPage   = regexp.MustCompile("`?docs/([\\w/-]+\\.md)(#[\\w-]+)?`?")
)

// Prose turns a description into Markdown for a page in docs. Names of pages become links, which [Check] makes relative.
func Prose(text string) string {
	parts := strings.Split(namedPage.ReplaceAllString(text, "[$1](/docs/$1$2)"), "`")
	for i := 0; i < len(parts); i += 2 { // outside code spans
		parts[i] = strings.NewReplacer("<", "&lt;", "*", `\*`).Replace(parts[i])
	}
	return strings.Join(parts, "`")
}

// Row returns one line of a table.
func Row(cells ...string) string {
	line := "|"
	for _, cell := range cells {
		line += " " + strings.NewReplacer("|", `\|`, "\n", " ").Replace(Prose(cell)) + " |"
	}
	return line + "\n"
}

// Table puts a head above rows. Without rows it returns "".
func Table(rows string, head ...string) string {
	if rows == "" {
		return ""
	}
	return Row(head...) + strings.Repeat("| --- ", len(head)) + "|\n" + rows + "\n"
}

func linkTo(text, heading string) string {
	return "[" + text + "](#" + strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(heading), ""), " ", "-") + ")"
}

type apiPage struct {
	t      testing.TB
	doc    Object
	linked []string // the schemas that need a section of their own
}

// APIPage renders an OpenAPI document as Markdown: the calls by their tags, then the shared answers and objects.
func APIPage(t testing.TB, doc Object) string {
	t.Helper()
	p := &apiPage{t: t, doc: doc}
	index, calls := map[string]string{}, map[string]string{}
	for _, route := range doc.At("paths").Names() {
		for _, method := range []string{"get", "head", "post", "put", "patch", "delete", "options"} {
			if op := doc.At("paths", route, method); op != nil {
				name, tag := strings.ToUpper(method)+" "+route, fmt.Sprint(op.List("tags")...)
				index[tag] += Row(linkTo("`"+name+"`", name), op.Text("summary"))
				calls[tag] += p.call(name, op, slices.Concat(doc.At("paths", route).List("parameters"), op.List("parameters")))
			}
		}
	}
	var contents, body string
	for _, tag := range doc.List("tags") {
		name, title := AsObject(tag).Text("name"), AsObject(tag).Text("description")
		contents += "- " + linkTo(title, title) + "\n"
		body += "## " + title + "\n\n" + Table(index[name], "call", "purpose") + calls[name]
		delete(calls, name)
	}
	for tag := range calls {
		t.Errorf("the document does not list the tag %q", tag)
	}
	body += p.sharedAnswers()
	return contents + "- [Shared answers](#shared-answers)\n- [Objects](#objects)\n\n" + body + p.objects()
}

func (p *apiPage) call(name string, op Object, parameters []any) string {
	var rows, query string
	for _, v := range parameters {
		parameter := p.doc.Resolve(AsObject(v))
		key, in, required := parameter.Text("name"), parameter.Text("in"), parameter["required"] == true
		rows += Row(fieldName(key, required), in, p.typeOf(parameter.At("schema")), parameter.Text("description"))
		if required && in == "query" {
			query += "&" + key + "={" + key + "}"
		}
	}
	request := name + strings.Replace(query, "&", "?", 1) + " HTTP/1.1\n" + p.credential(op)
	body := p.doc.Resolve(op.At("requestBody"))
	return "### " + name + "\n\n" + Prose(op.Text("description")) + "\n\n" + Table(rows, "parameter", "in", "type", "description") +
		p.message(request, "request", body) + p.answers(op.At("responses"))
}

// credential returns the header of the first scheme that the operation accepts.
func (p *apiPage) credential(op Object) string {
	for _, choice := range op.List("security") {
		for _, name := range AsObject(choice).Names() {
			switch scheme := p.doc.At("components", "securitySchemes", name); {
			case scheme["scheme"] == "bearer":
				return "Authorization: Bearer {token}\n"
			case scheme["scheme"] == "basic":
				return "Authorization: Basic {credentials}\n"
			case scheme["in"] == "header":
				return scheme.Text("name") + ": {key}\n"
			}
		}
	}
	return ""
}

// message shows the fields and the example of a request or an answer.
func (p *apiPage) message(head, kind string, body Object) string {
	types := body.At("content").Names()
	if len(types) == 0 {
		return "```http\n" + head + "```\n\n"
	}
	media := body.At("content", types[0])
	example := JSON(p.t, media["example"])
	if text, ok := media["example"].(string); ok {
		example = strings.TrimSpace(text) + "\n"
	} else if types[0] == "application/x-www-form-urlencoded" {
		form := url.Values{}
		for name, value := range media.At("example") {
			form.Set(name, fmt.Sprint(value))
		}
		example = form.Encode() + "\n"
	}
	fields := Table(p.fields("", p.doc.Resolve(media.At("schema")), kind == "request"), kind+" field", "type", "description")
	if fields == "" && strings.Contains(p.typeOf(media.At("schema")), "](") {
		fields = "Body: " + p.typeOf(media.At("schema")) + ".\n\n"
	}
	return fields + "```http\n" + head + "Content-Type: " + types[0] + "\n\n" + example + "```\n\n"
}

// answers shows the first success in full, and lists the other statuses.
func (p *apiPage) answers(answers Object) string {
	var success, rows string
	var shared []string
	for _, status := range answers.Names() {
		answer := p.doc.Resolve(answers.At(status))
		code, _ := strconv.Atoi(status) // 0 for "default"
		if success == "" && code >= 200 && code < 400 {
			success = p.message("HTTP/1.1 "+status+" "+http.StatusText(code)+"\n", "answer", answer)
		}
		if ref := answers.At(status).Text("$ref"); ref != "" && len(answers.At(status)) == 1 {
			shared = append(shared, linkTo(status, path.Base(ref)))
		} else {
			rows += Row(status, answer.Text("description"))
		}
	}
	if shared != nil {
		rows += Row(strings.Join(shared, ", "), "As for other calls.")
	}
	return success + Table(rows, "status", "meaning")
}

func fieldName(name string, required bool) string {
	if required {
		return "`" + name + "` (required)"
	}
	return "`" + name + "`"
}

// fields returns a row for each property, including those of nested objects that have no name.
func (p *apiPage) fields(prefix string, schema Object, markRequired bool) (rows string) {
	for _, part := range schema.List("allOf") {
		rows += p.fields(prefix, p.doc.Resolve(AsObject(part)), markRequired)
	}
	for _, part := range slices.Concat(schema.List("oneOf"), schema.List("anyOf")) {
		rows += p.fields(prefix, AsObject(part), markRequired)
	}
	if items := schema.At("items"); items != nil {
		rows += p.fields(strings.TrimSuffix(prefix, ".")+"[].", items, markRequired)
	}
	for _, name := range schema.At("properties").Names() {
		field := schema.At("properties", name)
		required := markRequired && slices.Contains(schema.List("required"), any(name))
		rows += Row(fieldName(prefix+name, required), p.typeOf(field), field.Text("description")) + p.fields(prefix+name+".", field, markRequired)
	}
	return rows
}

// typeOf describes the values of a schema.
func (p *apiPage) typeOf(schema Object) string {
	if ref := schema.Text("$ref"); ref != "" {
		name := path.Base(ref)
		if !slices.Contains(p.linked, name) {
			p.linked = append(p.linked, name)
		}
		return linkTo(name, name+" object")
	}
	var choices []string
	for _, part := range slices.Concat(schema.List("oneOf"), schema.List("anyOf"), schema.List("allOf")) {
		choices = append(choices, p.typeOf(AsObject(part)))
	}
	for _, value := range schema.List("enum") {
		choices = append(choices, "`"+strings.TrimSpace(JSON(p.t, value))+"`")
	}
	if choices == nil {
		for _, name := range schema.List("type") {
			choices = append(choices, fmt.Sprint(name))
		}
	}
	text := cmp.Or(strings.Join(choices, " or "), schema.Text("type"), "any")
	if items := schema.At("items"); items != nil {
		text = strings.Replace(text, "array", "array of "+p.typeOf(items), 1)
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

func (p *apiPage) sharedAnswers() string {
	text, answers := "## Shared answers\n\n", p.doc.At("components", "responses")
	for _, name := range answers.Names() {
		text += "### " + name + "\n\n" + Prose(answers.At(name).Text("description")) + "\n\n"
		for _, media := range answers.At(name, "content").Names() {
			schema := answers.At(name, "content", media, "schema")
			text += "Body: " + p.typeOf(schema) + ", as `" + media + "`.\n\n" + Table(p.fields("", schema, false), "field", "type", "description")
		}
	}
	return text
}

func (p *apiPage) objects() string {
	var sections []string
	for len(sections) < len(p.linked) { // a section may link further schemas
		name := p.linked[len(sections)]
		schema := p.doc.At("components", "schemas", name)
		sections = append(sections, strings.TrimSpace("### "+name+" object\n\n"+Prose(schema.Text("description")))+"\n\n"+
			Table(p.fields("", schema, true), "field", "type", "description"))
	}
	slices.Sort(sections)
	return "## Objects\n\n" + strings.Join(sections, "")
}
