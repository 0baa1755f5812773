package node

import (
	"io"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/web"
)

// adminRoute is one call of the admin listener. What is not in the table is not served.
type adminRoute struct {
	pattern string // "METHOD /path", as http.ServeMux takes it
	role    adminRole
	handler http.Handler
}

// routes is the one table of the listener. What changes something, or shows what opens or undoes something (a backup holds all
// hashes, an export everybody's address, a profile the memory), is for adminOperate.
func (a *adminServer) routes() []adminRoute {
	list := slices.Concat([]adminRoute{
		{"GET /livez", adminOpen, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "ok\n") })},
		{"GET /readyz", adminOpen, http.HandlerFunc(a.readyz)},
		{"GET /metrics", adminOpen, http.HandlerFunc(a.metrics)},

		{"GET /v1/cluster", adminRead, a.read(a.cluster)},
		{"POST /v1/cluster/remove", adminOperate, adminChange(a, a.removeNode)},
		{"POST /v1/cluster/promote", adminOperate, adminChange(a, a.promoteNode)},
		{"POST /v1/cluster/demote", adminOperate, adminChange(a, a.demoteNode)},
		{"POST /v1/cluster/transfer-leader", adminOperate, adminChange(a, a.transferLeader)},
		{"POST /v1/cluster/rotate-signing-key", adminOperate, adminChangeOf(a, a.rotateSigningKey)},

		{"GET /v1/limits/explain", adminRead, a.read(a.explainGet, anyQuery)},
		{"POST /v1/limits/explain", adminRead, adminChange(a, a.explainPost)},
		{"POST /v1/limits/reset", adminOperate, adminChange(a, a.resetLimits)},

		{"GET /v1/settings", adminRead, a.read(a.settingsNow)},
		{"GET /v1/settings/versions", adminRead, a.read(a.settingsVersions)},
		{"GET /v1/settings/versions/{version}", adminRead, a.read(a.settingsVersion)},
		{"POST /v1/settings/check", adminRead, adminChangeUpTo(a, maxSettingsBody, a.checkSettings)},
		{"PUT /v1/settings", adminOperate, adminChangeUpTo(a, maxSettingsBody, a.putSettings)},
		{"POST /v1/settings/rollback", adminOperate, adminChangeOf(a, a.rollBackSettings)},

		{"GET /v1/users", adminRead, a.read(a.listUsers, pageQuery...)},
		{"GET /v1/users/{user}", adminRead, a.read(a.findUser)},
		{"GET /v1/users/{user}/sessions", adminRead, a.read(a.listSessions)},
		{"POST /v1/users/{user}/disable", adminOperate, adminChangeOf(a, a.setUserDisabled(true))},
		{"POST /v1/users/{user}/enable", adminOperate, adminChangeOf(a, a.setUserDisabled(false))},
		{"POST /v1/users/{user}/password", adminOperate, adminChangeOf(a, a.setOneTimePassword)},
		{"POST /v1/sessions/{session}/end", adminOperate, adminChangeOf(a, a.endSession)},
		{"GET /v1/organizations", adminRead, a.read(a.listOrganizations, pageQuery...)},
		{"POST /v1/organizations/{organization}/plan", adminOperate, adminChangeOf(a, a.setPlan)},
		{"POST /v1/organizations/{organization}/revoke-keys", adminOperate, adminChangeOf(a, a.revokeKeys)},
		{"GET /v1/keys", adminRead, a.read(a.listKeys, append([]string{"organization_id"}, pageQuery...)...)},
		{"GET /v1/keys/{key}", adminRead, a.read(a.findKey)},
		{"POST /v1/keys/{key}/revoke", adminOperate, adminChangeOf(a, a.revokeKey)},
		{"GET /v1/audit", adminRead, a.read(a.auditLog, auditQuery...)},

		{"GET /v1/secrets", adminRead, a.read(a.secretsStatus)},
		{"POST /v1/secrets/rotate", adminOperate, adminChangeOf(a, a.rotateSecrets)},

		{"GET /v1/contents", adminRead, http.HandlerFunc(a.contents)},
		{"GET /v1/backup", adminOperate, http.HandlerFunc(a.backup)},
		{"POST /v1/restore", adminOperate, http.HandlerFunc(a.restore)},
		{"GET /v1/export", adminOperate, http.HandlerFunc(a.export)},
		{"POST /v1/import", adminOperate, http.HandlerFunc(a.importLines)},

		// Who may call nothing is not told what there is.
		{"/v1/", adminRead, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			a.refuse(w, web.NewAdminProblem(http.StatusNotFound, "not_found", "there is no "+r.Method+" of this path"))
		})},
	}, a.keyringRoutes(), a.profiles())
	for i := range list {
		if list[i].role == adminOperate && !strings.HasPrefix(list[i].pattern, http.MethodGet+" ") {
			list[i].handler = a.withMajority(list[i].handler)
		}
	}
	return list
}

// serveRoutes gives the mux the routes, each behind its role.
func (a *adminServer) serveRoutes(mux *http.ServeMux, routes []adminRoute) {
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

func (a *adminServer) metrics(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	a.writeMetrics(w)
}
