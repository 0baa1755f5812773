package docstest

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
)

const (
	indexPage   = "README.md"
	objectsPage = "objects.md"
	// callersLead begins the last paragraph of a call's description.
	callersLead = "\n\nWho may call it: "
	// PlainSuccess describes an answer about which there is nothing to say. OpenAPI requires a description, but the pages omit this one.
	PlainSuccess = "The call succeeded."
)

// apiReference renders an OpenAPI document as Markdown.
type apiReference struct {
	t            testing.TB
	doc          Object
	linked       []string          // the schemas that need a section among the objects
	tables       []fieldTable      // the objects, and the bodies so far
	examples     map[string]string // by an answer's fields, a link to the call that shows an example
	errors       []string          // a row for each use of a shared error
	commonErrors Common            // the usual one of each status
}

type apiCall struct {
	name       string
	op         Object
	parameters []string // rows
}

// CheckAPI is [Check] for the reference of an API. The folder has a page for each tag of the document, and one for the objects.
// The list "calls" in its README.md has the contents and the common errors.
func CheckAPI(t testing.TB, folder string, doc Object) {
	t.Helper()
	for name, text := range apiPages(t, doc) {
		if file := path.Join(folder, name); name == indexPage {
			Check(t, file, "calls", text)
		} else {
			CheckFile(t, file, strings.TrimSpace(relativeLinks(file, text))+"\n")
		}
	}
}

// apiPages returns the pages by their file names.
func apiPages(t testing.TB, doc Object) map[string]string {
	r := &apiReference{t: t, doc: doc}
	r.pages() // finds the objects and the common errors, to which the second run refers
	return r.pages()
}

func (r *apiReference) pages() map[string]string {
	r.commonErrors = CommonRows(r.errors, 1)
	r.tables, r.errors, r.examples = nil, nil, map[string]string{}
	for _, name := range r.linked {
		for _, kind := range []string{"request", "response"} {
			rows := r.fieldRows(r.doc.At("components", "schemas", name), kind)
			r.tables = append(r.tables, fieldTable{r.objectLink(name), kind, rows})
		}
	}
	pages, calls := map[string]string{}, r.callsByTag()
	contents := "## Endpoints\n\n"
	for _, tag := range r.doc.List("tags") {
		name, title := AsObject(tag).Text("name"), AsObject(tag).Text("description")
		file := name + ".md"
		contents += "- [" + title + "](" + file + ")\n"
		pages[file] = pageHead(title) + r.group(file, calls[name])
		delete(calls, name)
	}
	for tag := range calls {
		r.t.Errorf("the document does not list the tag %q", tag)
	}
	pages[objectsPage] = r.objects()
	pages[indexPage] = contents + "\nThe endpoints refer to these [objects](" + objectsPage + ").\n\n## Common errors\n\n" +
		Table(strings.Join(r.commonErrors, ""), "status", "meaning", "body")
	return pages
}

func pageHead(title string) string {
	return "# " + title + "\n\nThis page is generated. The [overview](" + indexPage + ") explains what all endpoints have in common.\n\n"
}

func (r *apiReference) callsByTag() map[string][]apiCall {
	calls := map[string][]apiCall{}
	for _, route := range r.doc.At("paths").Names() {
		for _, method := range []string{"get", "head", "post", "put", "patch", "delete", "options"} {
			op := r.doc.At("paths", route, method)
			if op == nil {
				continue
			}
			call := apiCall{name: strings.ToUpper(method) + " " + route, op: op}
			for _, v := range slices.Concat(r.doc.At("paths", route).List("parameters"), op.List("parameters")) {
				p := r.doc.Resolve(AsObject(v))
				name := fieldName(p.Text("name"), p["required"] == true && p["in"] != "path")
				call.parameters = append(call.parameters, Row(name, p.Text("in"), r.typeOf(p.At("schema")), p.Text("description")))
			}
			tag := fmt.Sprint(op.List("tags")...)
			calls[tag] = append(calls[tag], call)
		}
	}
	return calls
}

// group lists the calls by who may make them, and then describes each.
func (r *apiReference) group(file string, calls []apiCall) string {
	var callers, parameters []string
	lists := map[string]string{}
	for _, call := range calls {
		_, who, found := strings.Cut(call.op.Text("description"), callersLead)
		if !found {
			r.t.Errorf("the description of %s does not say who may call it", call.name)
		}
		if lists[who] == "" {
			callers = append(callers, who)
		}
		lists[who] += "- " + Link("`"+call.name+"`", "", call.name) + ": " + Prose(call.op.Text("summary")) + "\n"
		parameters = append(parameters, call.parameters...)
	}
	text := "## Who may call what\n\n"
	for _, who := range callers {
		text += "For " + Prose(who) + "\n\n" + lists[who] + "\n"
	}
	common := CommonRows(parameters, 2)
	if len(common) > 0 {
		text += "## Common parameters\n\n" + parameterTable(strings.Join(common, ""))
	}
	for _, call := range calls {
		text += r.call(file, call, common)
	}
	return text
}

func parameterTable(rows string) string {
	return Table(rows, "parameter", "in", "type", "description")
}

func (r *apiReference) call(file string, call apiCall, common Common) string {
	description, _, _ := strings.Cut(call.op.Text("description"), callersLead)
	text := "## " + call.name + "\n\n" + Prose(description) + " See [who may call it](#who-may-call-what)."
	own, names := common.Split(call.parameters)
	if names != "" {
		text += " [Common parameters](#common-parameters): " + names + "."
	}
	link := Link("`"+call.name+"`", file, call.name)
	request := r.body("request", link, r.doc.Resolve(call.op.At("requestBody")))
	answers, statuses := r.answers(link, call.op.At("responses"))
	if statuses != nil {
		text += " " + Link("Common errors", indexPage, "Common errors") + ": " + strings.Join(statuses, ", ") + "."
	}
	return text + "\n\n" + parameterTable(own) + request + answers
}

// answers shows the first success in full, and lists the call's own statuses. It also returns the statuses of its common errors.
func (r *apiReference) answers(link string, answers Object) (text string, common []string) {
	var success, list string
	for _, status := range answers.Names() {
		answer := r.doc.Resolve(answers.At(status))
		description := answer.Text("description")
		failed := status >= "400" // includes "default"
		if success == "" && !failed {
			success = r.body("response", link, answer)
		}
		label := strings.Replace(status, "default", "others", 1)
		if failed && answers.At(status)["$ref"] != nil && len(answers.At(status)) == 1 {
			row := Row(label, description, r.errorBody(answer))
			r.errors = append(r.errors, row)
			if slices.Contains(r.commonErrors, row) {
				common = append(common, label)
				continue
			}
			description += " Body: " + r.errorBody(answer) + "."
		}
		if description != PlainSuccess {
			list += "- **" + label + "**: " + Prose(description) + "\n"
		}
	}
	if list != "" {
		list += "\n"
	}
	return success + list, common
}

// errorBody describes the body of an error in one cell.
func (r *apiReference) errorBody(answer Object) string {
	var bodies []string
	for _, media := range answer.At("content").Names() {
		bodies = append(bodies, r.typeOf(answer.At("content", media, "schema"))+", as `"+media+"`")
	}
	return strings.Join(bodies, "; ")
}
