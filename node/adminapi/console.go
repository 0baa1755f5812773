package adminapi

import (
	"encoding/json"
	"io"
	"time"

	"sluice/authapi/operator/explain"
)

// The console's files and sessions.
var (
	ConsoleFile    = get[io.Reader]("/console/", Open)
	GetSession     = get[ConsoleSession]("/console/session", Open)
	SignIn         = post[SignInRequest, ConsoleSession]("/console/session", Open)
	SignOut        = declare[struct{}, ConsoleSession]("DELETE /console/session", Open)
	NewConsoleLink = post[struct{}, ConsoleLink]("/v1/console/links", Read)
)

// GetFigures returns the series that the console plots. The answer is a Report of package history, which lies above this one.
var GetFigures = get[json.RawMessage]("/v1/figures", Read, "range", "since", "series", "node")

// Why explains why a request was refused, or whether it would be.
var Why = post[WhyRequest, explain.Answer]("/v1/why", Read)

// ConsoleLink is the answer of [NewConsoleLink].
type ConsoleLink struct {
	// Path follows the address of any node's listener. The code is in its fragment, which browsers send to no server.
	Path      string    `json:"path"`
	ExpiresAt time.Time `json:"expires_at"`
}

// ConsoleSession is what the console's page needs before its first call of the API. Strangers get only the first two fields.
type ConsoleSession struct {
	Door     string `json:"door"`
	SignedIn bool   `json:"signed_in"`
	*ConsoleOperator
}

// ConsoleOperator describes who is signed in, and the node that answers.
type ConsoleOperator struct {
	Name           string    `json:"name"`
	Role           string    `json:"role"`
	ExpiresAt      time.Time `json:"expires_at"`
	Cluster        string    `json:"cluster"`
	Node           string    `json:"node"`
	ScopeResources []string  `json:"scope_resources"`
	SelfService    *[]string `json:"self_service,omitempty"` // scopes.self_service, if the settings have it
	Plans          []string  `json:"plans"`
	PublicURL      string    `json:"public_url"`
}

// SignInRequest is the body of [SignIn]. Exactly one field is set.
type SignInRequest struct {
	Token string `json:"token"`
	Link  string `json:"link"`
}

// WhyRequest is the body of [Why].
type WhyRequest struct {
	explain.Question
	OrganizationID string `json:"organization_id"`
}
