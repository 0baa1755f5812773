package issuers

import (
	"regexp"
	"slices"
)

// This file knows the issuers that serve others too. At those, callers choose their audience, or get it without being admitted.

// Patterns for the values of a require that only one account can have. A value that ends with * accepts any rest.
var (
	anyValue  = regexp.MustCompile(``)
	wholeName = regexp.MustCompile(`[^*]$`)
	// inAccount is a path whose first segment is an account, such as "acme/*".
	inAccount = regexp.MustCompile(`^[^/]+/|[^*]$`)
	// Accounts can choose the form of these subjects, so a subject must begin with the account.
	gitHubSubject = regexp.MustCompile(`^(repo|repository|repository_id|repository_owner|repository_owner_id):[^/@:]*[^/@:*]([/@:]|$)`)
	gitLabSubject = regexp.MustCompile(`^(project_path|project_id):[^/:]*[^/:*]([/:]|$)|^\d+$`)
)

// kubernetesIssuer matches the default name of a cluster's issuer, and those of EKS, GKE and AKS.
var kubernetesIssuer = regexp.MustCompile(`^https://(kubernetes\.default(\.svc|/?$)` +
	`|oidc\.eks\.[^./]+\.amazonaws\.com(\.cn)?/|oidc-eks\.[^./]+\.api\.aws/` +
	`|container\.googleapis\.com/[^/]+/projects/` +
	`|[^/]+\.oic\.prod-aks\.azure\.com/|[^/]+\.azmk8s\.io(/|:|$))`)

// Shared is an issuer that gives tokens with your audience to others too.
type Shared struct {
	// Example is a claim that keeps the others out, as a require has it.
	Example string
	// Everybody says what the issuer belongs to, if an operator may well want to admit all of that. Otherwise it is "".
	Everybody string

	// public means that the audience belongs to nobody either, so that sub = "*" would admit the whole world.
	public bool
	name   *regexp.Regexp
	claims map[string]*regexp.Regexp // those that can name an account, with the values that do
}

var sharedIssuers = []Shared{
	{
		// An issuer with a path belongs to one enterprise. job_workflow_ref is left out, because anybody can call a public workflow.
		Example: `repository_owner_id = "…"`, public: true, name: regexp.MustCompile(`^https://token\.actions\.githubusercontent\.com/?$`),
		claims: map[string]*regexp.Regexp{
			"repository_owner_id": wholeName, "repository_owner": wholeName, "repository_id": wholeName, "repository": inAccount,
			"enterprise_id": wholeName, "enterprise": wholeName, "actor_id": wholeName, "actor": wholeName,
			"workflow_ref": inAccount, "sub": gitHubSubject,
		},
	},
	{
		Example: `namespace_id = "…"`, public: true, name: regexp.MustCompile(`^https://gitlab\.com/?$`),
		claims: map[string]*regexp.Regexp{
			"namespace_id": wholeName, "namespace_path": inAccount, "project_id": wholeName, "project_path": inAccount,
			"job_namespace_id": wholeName, "job_namespace_path": inAccount, "job_project_id": wholeName, "job_project_path": inAccount,
			"user_id": wholeName, "user_login": wholeName, "user_email": wholeName, "email": wholeName,
			"groups": inAccount, "groups_direct": inAccount, "sub": gitLabSubject,
		},
	},
	{
		// A service account's azp is its own number. A person's azp is the client's id, which every Google account gets.
		Example: `hd = "example.com"`, name: regexp.MustCompile(`^(https://)?accounts\.google\.com/?$`),
		claims: map[string]*regexp.Regexp{
			"hd": wholeName, "sub": wholeName, "email": wholeName, "azp": regexp.MustCompile(`^\d+$`),
			"google.compute_engine.project_id": wholeName, "google.compute_engine.project_number": wholeName,
		},
	},
	{
		// This tenant has everybody's personal Microsoft account.
		Example: `oid = "…"`, name: regexp.MustCompile(`^https://(login\.microsoftonline\.com|sts\.windows\.net)/9188040d-6c67-4c5b-b112-36a304b66dad`),
		claims: map[string]*regexp.Regexp{"oid": wholeName, "sub": wholeName, "email": wholeName, "preferred_username": wholeName},
	},
	{
		// Only an administrator assigns roles. tid is left out, because the issuer's name already fixes it.
		Example: `azp = "…"`, Everybody: "tenant", name: regexp.MustCompile(`^https://(login\.microsoftonline\.com|sts\.windows\.net)/`),
		claims: map[string]*regexp.Regexp{
			"azp": wholeName, "appid": wholeName, "oid": wholeName, "sub": wholeName, "roles": anyValue,
			"groups": wholeName, "wids": wholeName, "upn": wholeName, "email": wholeName, "preferred_username": wholeName,
		},
	},
	{
		// Every namespace can have a service account of a given name.
		Example: `sub = "system:serviceaccount:NAMESPACE:*"`, Everybody: "cluster", name: kubernetesIssuer,
		claims: map[string]*regexp.Regexp{
			"sub":                     regexp.MustCompile(`^system:serviceaccount:[^:]+:`),
			"kubernetes.io.namespace": wholeName, "kubernetes.io.serviceaccount.uid": wholeName,
		},
	},
}

// SharedIssuer returns what is known of an issuer that serves others too, or nil for any other issuer.
func SharedIssuer(name string) *Shared {
	if i := slices.IndexFunc(sharedIssuers, func(s Shared) bool { return s.name.MatchString(name) }); i >= 0 {
		return &sharedIssuers[i]
	}
	return nil
}

// NamesAccount reports whether a required claim keeps other accounts out. A token needs only one of the values, so each must do that.
// Whoever writes sub = "*" admits everybody on purpose.
func (s *Shared) NamesAccount(claim string, values []string) bool {
	if claim == "sub" && slices.Equal(values, []string{"*"}) {
		return !s.public
	}
	pattern := s.claims[claim]
	return pattern != nil && !slices.ContainsFunc(values, func(value string) bool { return !pattern.MatchString(value) })
}
