package edge

import (
	"bytes"
	"fmt"
	"html"
	"net/http"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// WantsHTML reports whether a person has opened a route with [Route.Visited] in a browser.
func (c *Call) WantsHTML() bool {
	return c.to.route != nil && c.to.route.Visited && bytes.HasPrefix(c.Header.Get(header.Accept), []byte("text/html"))
}

// ClientHost returns the host that the client has asked for, which may have a port.
func (c *Call) ClientHost() string { return string(c.forwardedHost()) }

func (c *Call) forwardedHost() []byte {
	return c.edge.cfg.Acceptor.ForwardedHost(c.HTTP, c.Header, &c.Client)
}

const htmlHead = `<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>%[1]s</title>
<main>
<h1>%[1]s</h1>
`

// WriteHTML responds with a page for a person. The title and the paragraphs are plain text.
func (c *Call) WriteHTML(status int, title string, paragraphs ...string) {
	writeHTML(&c.HTTP.Response, status, title, paragraphs...)
}

func writeHTML(r *fasthttp.Response, status int, title string, paragraphs ...string) {
	body := fmt.Sprintf(htmlHead, html.EscapeString(title))
	for _, text := range paragraphs {
		body += "<p>" + html.EscapeString(text) + "</p>\n"
	}
	r.SetStatusCode(status)
	r.Header.SetContentType("text/html; charset=utf-8")
	r.Header.SetCanonical(web.HeaderCacheControl, web.ValueNoStore)
	r.SetBodyString(body + "</main>\n")
}

func (w problemWriter) writeHTML(p *web.Problem) {
	reason := "Reason: " + p.Detail
	for _, wrong := range p.Errors {
		reason += "; " + wrong.Field + " " + wrong.Detail
	}
	help := fmt.Sprintf("If you ask the operators of this service for help, give them the code %s and the request id %s.", p.Code, w.id)
	writeHTML(w.response, p.Status, "The sign-in did not finish", reason+".", nextStep(p), help)
}

// nextStep tells a person what to do after a problem.
func nextStep(p *web.Problem) string {
	switch {
	case p.Code == "invalid_state": // also after the Back button, or with many tabs
		return "Open the application again. You may already be signed in there. If not, allow cookies and sign in again."
	case p.Status == http.StatusTooManyRequests, p.Status >= http.StatusInternalServerError:
		return "Wait a minute. Then open the application, and sign in again."
	case p.Status == http.StatusForbidden, p.Status == http.StatusConflict:
		return "Check that you use the right account at the provider. Then open the application, and sign in again."
	}
	return "Open the application, and sign in again from there."
}
