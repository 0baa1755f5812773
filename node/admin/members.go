package admin

import (
	"net/http"

	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
)

func (a *Server) cluster(r *http.Request) (adminapi.ClusterStatus, error) {
	return a.status.Collect(r.Context())
}

func (a *Server) removeNode(r *http.Request, in adminapi.RemoveNode) (adminapi.RemovedNode, error) {
	removed, err := a.cfg.Departure.RemoveNode(r.Context(), adminhttp.Operator(r), in)
	if removed.LostShares = []adminapi.RatePart{}; err == nil && removed.Heir == "" && removed.Node != a.cfg.Self {
		removed.LostShares = a.cfg.Inquiry.rates.Settled(r.Context(), removed.Node).Lost()
	}
	if removed.LostAllowances > 0 {
		removed.Prepaid = a.status.AwaitPrepaidLoss(r.Context(), removed.Node)
	}
	return removed, err
}

func (a *Server) promoteNode(r *http.Request, in adminapi.ChangeVote) (adminapi.ChangedVote, error) {
	return a.cfg.Membership.ChangeVote(r.Context(), adminhttp.Operator(r), in, true)
}

func (a *Server) demoteNode(r *http.Request, in adminapi.ChangeVote) (adminapi.ChangedVote, error) {
	return a.cfg.Membership.ChangeVote(r.Context(), adminhttp.Operator(r), in, false)
}

func (a *Server) transferLeader(r *http.Request, in adminapi.TransferLeader) (adminapi.TransferredLeader, error) {
	return a.cfg.Membership.TransferLeader(r.Context(), adminhttp.Operator(r), in)
}

func (a *Server) secretsStatus(r *http.Request) (adminapi.SecretsStatus, error) {
	return a.cfg.Rotation.Status(r.Context()), nil
}

func (a *Server) rotateSecrets(r *http.Request, in adminapi.RotateSecrets) (adminapi.RotatedSecrets, error) {
	return a.cfg.Rotation.Rotate(r.Context(), adminhttp.Operator(r), in.Force)
}
