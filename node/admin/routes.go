package admin

import (
	"io"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/web"
	"sluice/node/privilege"
)

// adminRoute is one call of the admin listener. What is not in the table is not served.
type adminRoute struct {
	pattern string // "METHOD /path", as http.ServeMux takes it
	role    privilege.Role
	handler http.Handler
}

// calls returns every call of the listener. A call requires the role operate if it changes something or reveals secrets: a
// backup holds all hashes, an export all addresses, and a profile the memory.
func calls(a *Server) []adminRoute {
	return slices.Concat([]adminRoute{
		{"GET /livez", privilege.Open, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "ok\n") })},
		{"GET /readyz", privilege.Open, http.HandlerFunc(a.readyz)},
		{"GET /metrics", privilege.Open, http.HandlerFunc(a.metrics)},

		{"GET /v1/cluster", privilege.Read, a.read(a.cluster)},
		{"POST /v1/cluster/remove", privilege.Operate, adminChange(a, a.removeNode)},
		{"POST /v1/cluster/promote", privilege.Operate, adminChange(a, a.promoteNode)},
		{"POST /v1/cluster/demote", privilege.Operate, adminChange(a, a.demoteNode)},
		{"POST /v1/cluster/transfer-leader", privilege.Operate, adminChange(a, a.transferLeader)},
		{"POST /v1/cluster/rotate-signing-key", privilege.Operate, adminChangeOf(a, a.rotateSigningKey)},

		{"GET /v1/limits/explain", privilege.Read, a.read(a.explainGet, anyQuery)},
		{"POST /v1/limits/explain", privilege.Read, adminChange(a, a.explainPost)},
		{"POST /v1/limits/reset", privilege.Operate, adminChange(a, a.resetLimits)},

		{"GET /v1/settings", privilege.Read, a.read(a.settingsNow)},
		{"GET /v1/settings/versions", privilege.Read, a.read(a.settingsVersions)},
		{"GET /v1/settings/versions/{version}", privilege.Read, a.read(a.settingsVersion)},
		{"POST /v1/settings/check", privilege.Read, adminChangeUpTo(a, maxSettingsBody, a.checkSettings)},
		{"PUT /v1/settings", privilege.Operate, adminChangeUpTo(a, maxSettingsBody, a.putSettings)},
		{"POST /v1/settings/rollback", privilege.Operate, adminChangeOf(a, a.rollBackSettings)},

		{"GET /v1/users", privilege.Read, a.read(a.listUsers, pageQuery...)},
		{"POST /v1/users", privilege.Operate, adminChangeOf(a, a.createUser)},
		{"GET /v1/users/{user}", privilege.Read, a.read(a.findUser)},
		{"GET /v1/users/{user}/sessions", privilege.Read, a.read(a.listSessions)},
		{"POST /v1/users/{user}/disable", privilege.Operate, adminChangeOf(a, a.setUserDisabled(true))},
		{"POST /v1/users/{user}/enable", privilege.Operate, adminChangeOf(a, a.setUserDisabled(false))},
		{"POST /v1/users/{user}/password", privilege.Operate, adminChangeOf(a, a.setOneTimePassword)},
		{"POST /v1/users/{user}/reset-code", privilege.Operate, adminChangeOf(a, a.issueResetCode)},
		{"POST /v1/sessions/{session}/end", privilege.Operate, adminChangeOf(a, a.endSession)},
		{"GET /v1/organizations", privilege.Read, a.read(a.listOrganizations, pageQuery...)},
		{"POST /v1/organizations/{organization}/plan", privilege.Operate, adminChangeOf(a, a.setPlan)},
		{"POST /v1/organizations/{organization}/revoke-keys", privilege.Operate, adminChangeOf(a, a.revokeKeys)},
		{"GET /v1/keys", privilege.Read, a.read(a.listKeys, keyListQuery...)},
		{"GET /v1/keys/{key}", privilege.Read, a.read(a.findKey)},
		{"POST /v1/keys", privilege.Operate, adminChangeOf(a, keyCalls{a}.create)},
		{"POST /v1/keys/verify", privilege.Read, adminChangeOf(a, keyCalls{a}.verify)},
		{"POST /v1/keys/{key}/enable", privilege.Operate, adminChangeOf(a, keyCalls{a}.setEnabled(true))},
		{"POST /v1/keys/{key}/disable", privilege.Operate, adminChangeOf(a, keyCalls{a}.setEnabled(false))},
		{"POST /v1/keys/{key}/rotate", privilege.Operate, adminChangeOf(a, keyCalls{a}.rotate)},
		{"POST /v1/keys/{key}/revoke", privilege.Operate, adminChangeOf(a, a.revokeKey)},
		{"POST /v1/keys/{key}/limit", privilege.Operate, adminChangeOf(a, a.setKeyLimit)},
		{"GET /v1/audit", privilege.Read, a.read(a.auditLog, auditQuery...)},

		{"GET /v1/usage", privilege.Read, readCall{usageQuery, usageCalls{a}.report}},
		{"GET /v1/usage/top", privilege.Read, a.read(usageCalls{a}.top, usageTopQuery...)},

		{"POST /v1/tokens/check", privilege.Read, adminChangeOf(a, tokenCalls{a}.checkToken)},
		{"POST /v1/tokens/revoke", privilege.Operate, adminChangeOf(a, tokenCalls{a}.revokeToken)},
		{"GET /v1/tokens/revoked", privilege.Read, a.read(tokenCalls{a}.listRevokedTokens, pageQuery...)},

		{"GET /v1/secrets", privilege.Read, a.read(a.secretsStatus)},
		{"POST /v1/secrets/rotate", privilege.Operate, adminChangeOf(a, a.rotateSecrets)},

		{"GET /v1/contents", privilege.Read, http.HandlerFunc(a.contents)},
		{"GET /v1/debug", privilege.Operate, a.profile(debugCalls{a}.archive)},
		{"GET /v1/backup", privilege.Operate, http.HandlerFunc(a.backup)},
		{"POST /v1/restore", privilege.Operate, http.HandlerFunc(a.restore)},
		{"GET /v1/export", privilege.Operate, http.HandlerFunc(a.export)},
		{"POST /v1/import", privilege.Operate, http.HandlerFunc(a.importLines)},

		// Unknown paths require a role too, so that strangers cannot discover which paths exist.
		{"/v1/", privilege.Read, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			a.refuse(w, web.NewAdminProblem(http.StatusNotFound, "not_found", "there is no "+r.Method+" of this path"))
		})},
	}, a.keyringRoutes(), a.profiles(), consoleCalls{a}.routes())
}

// routes returns the calls as they are served: a change requires a majority.
func (a *Server) routes() []adminRoute {
	list := calls(a)
	for i := range list {
		if list[i].role == privilege.Operate && !strings.HasPrefix(list[i].pattern, http.MethodGet+" ") {
			list[i].handler = a.withMajority(list[i].handler)
		}
	}
	return list
}

// serveRoutes gives the mux the routes, each behind its role.
func (a *Server) serveRoutes(mux *http.ServeMux, routes []adminRoute) {
	for _, route := range routes {
		mux.HandleFunc(route.pattern, func(w http.ResponseWriter, r *http.Request) {
			if p := a.access.check(r, route.role); p != nil {
				a.refuse(w, p)
				return
			}
			route.handler.ServeHTTP(w, r.WithContext(withOperator(r.Context(), a.access.operator(r))))
		})
	}
}

func (a *Server) metrics(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	a.writeMetrics(w)
}
