package admin

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"sluice/authapi/web"
	"sluice/node/acme"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
	"sluice/node/base/logging"
	"sluice/node/config"
	"sluice/node/membership"
)

func (a *Server) renewCertificate(r *http.Request, in adminapi.CertificateRenewal) (out adminapi.Domain, err error) {
	name, setup := config.NormalDomain(in.Name), a.cfg.Inquiry.domains.Setup()
	if !slices.Contains(setup.Domains, name) {
		return out, web.NewAdminProblem(http.StatusNotFound, "not_found",
			fmt.Sprintf("%s is not in this node's http.acme.domains, which is %q", logging.Quote(in.Name), setup.Domains))
	}
	if err := a.cfg.Replica.UpToDate(r.Context()); err != nil {
		return out, err
	}
	status, err := a.status.Collect(r.Context())
	if err != nil {
		return out, err
	}
	for _, d := range status.Domains {
		if d.Name == name && d.Directory == setup.Directory && d.WaitsFor != "" {
			return out, web.NewAdminProblem(http.StatusConflict, "conflict", "nothing can be ordered "+d.WaitsFor)
		}
	}
	by, event := adminhttp.Operator(r), membership.OperatorEvent("certificate.renewal_requested", a.cfg.Self, a.cfg.Clock(), "name", name)
	event.ActorID, event.IP = by.Name, by.Address
	a.cfg.Membership.Record(r.Context(), event)
	out, err = a.cfg.Inquiry.domains.Renew(r.Context(), name)
	if errors.Is(err, acme.ErrPending) || errors.Is(err, acme.ErrAccountKey) {
		return out, web.NewAdminProblem(http.StatusConflict, "conflict", err.Error())
	}
	return out, err
}
