package admin

import (
	"io"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/web"
	"sluice/node/config"
)

// adminRoute is one call of the admin listener. What is not in the table is not served.
type adminRoute struct {
	pattern string // "METHOD /path", as http.ServeMux takes it
	role    config.AdminRole
	handler http.Handler
}

// routes returns every call of the listener. A call requires the role operate if it changes something or reveals secrets: a
// backup holds all hashes, an export all addresses, and a profile the memory.
func (a *Server) routes() []adminRoute {
	list := slices.Concat([]adminRoute{
		{"GET /livez", config.AdminOpen, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "ok\n") })},
		{"GET /readyz", config.AdminOpen, http.HandlerFunc(a.readyz)},
		{"GET /metrics", config.AdminOpen, http.HandlerFunc(a.metrics)},

		{"GET /v1/cluster", config.AdminRead, a.read(a.cluster)},
		{"POST /v1/cluster/remove", config.AdminOperate, adminChange(a, a.removeNode)},
		{"POST /v1/cluster/promote", config.AdminOperate, adminChange(a, a.promoteNode)},
		{"POST /v1/cluster/demote", config.AdminOperate, adminChange(a, a.demoteNode)},
		{"POST /v1/cluster/transfer-leader", config.AdminOperate, adminChange(a, a.transferLeader)},
		{"POST /v1/cluster/rotate-signing-key", config.AdminOperate, adminChangeOf(a, a.rotateSigningKey)},

		{"GET /v1/limits/explain", config.AdminRead, a.read(a.explainGet, anyQuery)},
		{"POST /v1/limits/explain", config.AdminRead, adminChange(a, a.explainPost)},
		{"POST /v1/limits/reset", config.AdminOperate, adminChange(a, a.resetLimits)},

		{"GET /v1/settings", config.AdminRead, a.read(a.settingsNow)},
		{"GET /v1/settings/versions", config.AdminRead, a.read(a.settingsVersions)},
		{"GET /v1/settings/versions/{version}", config.AdminRead, a.read(a.settingsVersion)},
		{"POST /v1/settings/check", config.AdminRead, adminChangeUpTo(a, maxSettingsBody, a.checkSettings)},
		{"PUT /v1/settings", config.AdminOperate, adminChangeUpTo(a, maxSettingsBody, a.putSettings)},
		{"POST /v1/settings/rollback", config.AdminOperate, adminChangeOf(a, a.rollBackSettings)},

		{"GET /v1/users", config.AdminRead, a.read(a.listUsers, pageQuery...)},
		{"POST /v1/users", config.AdminOperate, adminChangeOf(a, a.createUser)},
		{"GET /v1/users/{user}", config.AdminRead, a.read(a.findUser)},
		{"GET /v1/users/{user}/sessions", config.AdminRead, a.read(a.listSessions)},
		{"POST /v1/users/{user}/disable", config.AdminOperate, adminChangeOf(a, a.setUserDisabled(true))},
		{"POST /v1/users/{user}/enable", config.AdminOperate, adminChangeOf(a, a.setUserDisabled(false))},
		{"POST /v1/users/{user}/password", config.AdminOperate, adminChangeOf(a, a.setOneTimePassword)},
		{"POST /v1/users/{user}/reset-code", config.AdminOperate, adminChangeOf(a, a.issueResetCode)},
		{"POST /v1/sessions/{session}/end", config.AdminOperate, adminChangeOf(a, a.endSession)},
		{"GET /v1/organizations", config.AdminRead, a.read(a.listOrganizations, pageQuery...)},
		{"POST /v1/organizations/{organization}/plan", config.AdminOperate, adminChangeOf(a, a.setPlan)},
		{"POST /v1/organizations/{organization}/revoke-keys", config.AdminOperate, adminChangeOf(a, a.revokeKeys)},
		{"GET /v1/keys", config.AdminRead, a.read(a.listKeys, append([]string{"above_plan", "organization_id"}, pageQuery...)...)},
		{"GET /v1/keys/{key}", config.AdminRead, a.read(a.findKey)},
		{"POST /v1/keys/{key}/revoke", config.AdminOperate, adminChangeOf(a, a.revokeKey)},
		{"POST /v1/keys/{key}/limit", config.AdminOperate, adminChangeOf(a, a.setKeyLimit)},
		{"GET /v1/audit", config.AdminRead, a.read(a.auditLog, auditQuery...)},

		{"POST /v1/tokens/check", config.AdminRead, adminChangeOf(a, tokenCalls{a}.checkToken)},
		{"POST /v1/tokens/revoke", config.AdminOperate, adminChangeOf(a, tokenCalls{a}.revokeToken)},
		{"GET /v1/tokens/revoked", config.AdminRead, a.read(tokenCalls{a}.listRevokedTokens, pageQuery...)},

		{"GET /v1/secrets", config.AdminRead, a.read(a.secretsStatus)},
		{"POST /v1/secrets/rotate", config.AdminOperate, adminChangeOf(a, a.rotateSecrets)},

		{"GET /v1/contents", config.AdminRead, http.HandlerFunc(a.contents)},
		{"GET /v1/backup", config.AdminOperate, http.HandlerFunc(a.backup)},
		{"POST /v1/restore", config.AdminOperate, http.HandlerFunc(a.restore)},
		{"GET /v1/export", config.AdminOperate, http.HandlerFunc(a.export)},
		{"POST /v1/import", config.AdminOperate, http.HandlerFunc(a.importLines)},

		// Unknown paths require a role too, so that strangers cannot discover which paths exist.
		{"/v1/", config.AdminRead, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			a.refuse(w, web.NewAdminProblem(http.StatusNotFound, "not_found", "there is no "+r.Method+" of this path"))
		})},
	}, a.keyringRoutes(), a.profiles())
	for i := range list {
		if list[i].role == config.AdminOperate && !strings.HasPrefix(list[i].pattern, http.MethodGet+" ") {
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
