package admin

import (
	"net/http"

	"sluice/authapi/billing/owner"
	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
)

// setSeller warns of what the change means for the organization's keys, periods and balances.
func (a *Server) setSeller(r *http.Request, in adminapi.SellerRequest) (operator.Organization, error) {
	if in.Seller == nil {
		return operator.Organization{}, web.Invalid("seller", "is required: true or false")
	}
	id := r.PathValue("organization")
	a.cfg.Editor.CatchUp(r.Context())
	old, _ := a.cfg.FSM.View().Organization(id) // SetSeller reports a wrong id
	changed, err := a.cfg.API.Operator.SetSeller(r.Context(), adminhttp.Operator(r), id, *in.Seller, in.Note)
	if err != nil || old == nil || old.Seller == changed.Seller {
		return changed, err
	}
	org := *old
	org.Seller = changed.Seller
	notes, err := a.cfg.Settings.SellerNotes(&org)
	if err != nil { // the change is made, so the call must not fail
		notes = append(notes, "its consequences could not be computed: "+err.Error())
	}
	operator.Warn(r.Context(), notes...)
	return changed, nil
}

func ownerRoutes(api *operator.Service) []adminhttp.Endpoint {
	return []adminhttp.Endpoint{
		adminhttp.JSON(adminapi.SetOverrides, func(r *http.Request, in adminapi.OverridesRequest) (operator.Organization, error) {
			if in.Overrides == nil {
				return operator.Organization{}, web.Invalid("overrides", "is required; [] removes all")
			}
			return api.SetOverrides(r.Context(), adminhttp.Operator(r), r.PathValue("organization"), in.Overrides, in.Note)
		}),
		adminhttp.JSON(adminapi.DisableOrganization, func(r *http.Request, in adminapi.SuspensionRequest) (operator.Suspension, error) {
			return api.DisableOrganization(r.Context(), adminhttp.Operator(r), r.PathValue("organization"), in.DryRun, in.Note)
		}),
		adminhttp.JSON(adminapi.EnableOrganization, func(r *http.Request, in adminapi.NoteRequest) (operator.Organization, error) {
			return api.EnableOrganization(r.Context(), adminhttp.Operator(r), r.PathValue("organization"), in.Note)
		}),
		adminhttp.Get(adminapi.ListOwners, func(r *http.Request) (owner.Page, error) {
			org, query := r.PathValue("organization"), r.URL.Query().Get
			page, err := api.ListOwners(r.Context(), org, query)
			if err != nil {
				return owner.Page{}, err
			}
			return api.ExpandOwners(r.Context(), org, page, query("expand"))
		}),
		adminhttp.Get(adminapi.GetOwner, func(r *http.Request) (owner.Detail, error) {
			return api.FindOwner(r.Context(), r.PathValue("organization"), r.PathValue("owner"))
		}),
		adminhttp.JSON(adminapi.UpdateOwner, func(r *http.Request, in adminapi.OwnerRequest) (owner.Detail, error) {
			return api.UpdateOwner(r.Context(), adminhttp.Operator(r), r.PathValue("organization"), r.PathValue("owner"), &in.Fields, in.Note)
		}),
		adminhttp.JSON(adminapi.DeleteOwner, func(r *http.Request, in adminapi.NoteRequest) (struct{}, error) {
			return struct{}{}, api.DeleteOwner(r.Context(), adminhttp.Operator(r), r.PathValue("organization"), r.PathValue("owner"), in.Note)
		}),
	}
}
