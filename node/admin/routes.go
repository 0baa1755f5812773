package admin

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/pprof"
	"slices"
	"time"

	"sluice/authapi/web"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
)

// routes returns every call of the listener with its handler. A call that changes something requires a majority.
func (a *Server) routes() []adminhttp.Endpoint {
	list := slices.Concat([]adminhttp.Endpoint{
		adminhttp.Raw(adminapi.Live, livez),
		adminhttp.Raw(adminapi.Ready, a.readyz),
		adminhttp.Raw(adminapi.Metrics, a.metrics),
		adminhttp.Get(adminapi.GetOpenAPI, func(*http.Request) (json.RawMessage, error) { return adminapi.OpenAPI, nil }),
		adminhttp.Raw(adminapi.Unknown, unknown),

		adminhttp.Get(adminapi.GetCluster, a.cluster),
		adminhttp.JSON(adminapi.RemoveMember, a.removeNode),
		adminhttp.JSON(adminapi.PromoteMember, a.promoteNode),
		adminhttp.JSON(adminapi.DemoteMember, a.demoteNode),
		adminhttp.JSON(adminapi.MoveLeader, a.transferLeader),

		adminhttp.Get(adminapi.GetSecrets, a.secretsStatus),
		adminhttp.JSON(adminapi.RotateSecretsKey, a.rotateSecrets),

		adminhttp.Raw(adminapi.GetLimits, a.getLimits),
		adminhttp.JSON(adminapi.ExplainLimits, a.explainLimits),
		adminhttp.JSON(adminapi.ResetLimits, a.resetLimits),
		adminhttp.JSON(adminapi.RestoreLimits, a.restoreLimits),
		adminhttp.JSON(adminapi.FreeLimits, a.freeLimits),
		adminhttp.Get(adminapi.ListAuditEvents, a.auditLog),
		adminhttp.Get(adminapi.ListRequests, a.listRequests),
		adminhttp.JSON(adminapi.BeginProbe, a.cfg.Inquiry.beginProbe),
		adminhttp.JSON(adminapi.EndProbe, a.cfg.Inquiry.endProbe),
		adminhttp.Get(adminapi.ListWebhooks, a.listWebhooks),
		adminhttp.JSON(adminapi.TestWebhooks, a.testWebhooks),
		adminhttp.JSON(adminapi.SkipWebhookEvent, a.skipWebhookEvent),
		adminhttp.JSON(adminapi.TestMail, a.testMail),
		adminhttp.JSON(adminapi.RenewCertificate, a.renewCertificate),

		adminhttp.Get(adminapi.GetSettings, a.settingsNow),
		adminhttp.Get(adminapi.ListSettingsVersions, a.settingsVersions),
		adminhttp.Get(adminapi.GetSettingsVersion, a.settingsVersion),
		adminhttp.JSONUpTo(adminapi.CheckSettings, maxSettingsBody, a.checkSettings),
		adminhttp.JSON(adminapi.PreviewSelfService, a.previewSelfService),
		adminhttp.JSONUpTo(adminapi.PutSettings, maxSettingsBody, a.putSettings),
		adminhttp.JSON(adminapi.RollBackSettings, a.rollBackSettings),

		adminhttp.JSON(adminapi.SetSeller, a.setSeller),

		adminhttp.Raw(adminapi.GetContents, a.contents),
		adminhttp.Raw(adminapi.Backup, a.backup),
		adminhttp.Raw(adminapi.Restore, a.restore),
		adminhttp.Raw(adminapi.Export, a.export),
		adminhttp.Raw(adminapi.Import, a.importLines),

		adminhttp.Raw(adminapi.Debug, withProfileDeadline(a.debugArchive)),
		profile(adminapi.ProfileIndex, pprof.Index),
		profile(adminapi.ProfileCmdline, pprof.Cmdline),
		profile(adminapi.ProfileCPU, pprof.Profile),
		profile(adminapi.ProfileSymbol, pprof.Symbol),
		profile(adminapi.ProfileTrace, pprof.Trace),
	}, a.keyringRoutes(), a.cfg.Blocks.Routes(), accountRoutes(a.cfg.API, a.cfg.Log), consoleRoutes(a.console))
	for i, route := range list {
		switch {
		case route.Role == adminapi.Operate && route.Method() != http.MethodGet:
			list[i].Handler = a.withMajority(a.withLevelGuard(a.withWarnings(route.Handler)))
		case route.Role == adminapi.Open, route.Pattern == adminapi.Unknown.Endpoint.Pattern: // these show no data
		case route.Pattern != adminapi.GetCluster.Endpoint.Pattern: // the status says it itself
			list[i].Handler = a.withStaleWarning(route.Handler)
		}
	}
	return list
}

// withMajority refuses a call at once if no majority of the voters answers.
func (a *Server) withMajority(next adminhttp.Handler) adminhttp.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		if p := a.cfg.Membership.NeedMajority(r.Context()); p != nil {
			return p
		}
		return next(w, r)
	}
}

// withStaleWarning marks a response that may come from an old state. Reads are not refused, because operators need them in an outage.
func (a *Server) withStaleWarning(next adminhttp.Handler) adminhttp.Handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		if a.cfg.ClusterID() != "" && !a.cfg.Replica.Freshness().Fresh() {
			since := a.cfg.Replica.CompleteUntil().UTC().Format(time.RFC3339)
			w.Header().Add(adminapi.WarningHeader, "no leader confirms this node's data, so changes after "+since+" may be missing")
		}
		return next(w, r)
	}
}

func unknown(_ http.ResponseWriter, r *http.Request) error {
	return web.NewAdminProblem(http.StatusNotFound, "not_found", "there is no "+r.Method+" of this path")
}

func livez(w http.ResponseWriter, _ *http.Request) error {
	io.WriteString(w, "ok\n")
	return nil
}

func (a *Server) metrics(w http.ResponseWriter, _ *http.Request) error {
	w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
	a.cfg.WriteMetrics(w)
	return nil
}
