package web

import "net/http"

// AdminProblem is an error of the admin API: application/problem+json (RFC 9457), as on the public listener.
type AdminProblem struct {
	Type   string `json:"type"`
	Title  string `json:"title"`
	Status int    `json:"status"`
	Detail string `json:"detail,omitempty"`
	Code   string `json:"code"` // one of docs/reference/errors.md
	// Errors lists every mistake in the settings.
	Errors []AdminFieldError `json:"errors,omitempty"`
}

// AdminFieldError is one mistake, as in a configuration.
type AdminFieldError struct {
	Field  string `json:"field"` // the key; "" for a mistake of the text as a whole
	Detail string `json:"detail"`
	Source string `json:"source,omitempty"` // what the caller called the document, or where the node's own configuration is
	Line   int    `json:"line,omitempty"`   // from 1
	Column int    `json:"column,omitempty"` // from 1, in bytes
}

// Error returns the code and the detail, for logs.
func (p *AdminProblem) Error() string { return p.Code + ": " + p.Detail }

// NewAdminProblem returns a problem of the admin API. The code is one of docs/reference/errors.md.
func NewAdminProblem(status int, code, detail string) *AdminProblem {
	return &AdminProblem{Type: "about:blank", Title: http.StatusText(status), Status: status, Code: code, Detail: detail}
}
