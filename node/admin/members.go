package admin

import (
	"context"
	"net/http"

	"sluice/node/departure"
	"sluice/node/membership"
)

// withMajority refuses a call at once if no majority of the voters answers.
func (a *Server) withMajority(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p := a.membership.NeedMajority(r.Context()); p != nil {
			a.refuse(w, p)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (a *Server) promoteNode(ctx context.Context, in membership.ChangeVote) (any, error) {
	return a.membership.ChangeVote(ctx, operatorFrom(ctx), in, true)
}

func (a *Server) demoteNode(ctx context.Context, in membership.ChangeVote) (any, error) {
	return a.membership.ChangeVote(ctx, operatorFrom(ctx), in, false)
}

// RotateSecrets is the body of POST /v1/secrets/rotate.
type RotateSecrets struct {
	// Force rotates even if some members do not answer. Every member that answers must still hold the key.
	Force bool `json:"force"`
}

func (a *Server) secretsStatus(r *http.Request) (any, error) {
	return a.rotation.Status(r.Context()), nil
}

func (a *Server) rotateSecrets(r *http.Request, in RotateSecrets) (any, error) {
	return a.rotation.Rotate(r.Context(), operatorOf(r), in.Force)
}

func (a *Server) removeNode(ctx context.Context, in departure.RemoveNode) (any, error) {
	return a.departure.RemoveNode(ctx, operatorFrom(ctx), in)
}

func (a *Server) transferLeader(ctx context.Context, in membership.TransferLeader) (any, error) {
	return a.membership.TransferLeader(ctx, operatorFrom(ctx), in)
}
