package admin

import (
	"net/http"

	"sluice/authapi"
	"sluice/authapi/keycheck"
)

// keyCalls are the calls that create, switch, rotate and verify API keys.
type keyCalls struct{ *Server }

var keyListQuery = append([]string{"above_plan", "organization_id", "owner", "prefix", "enabled", "disabled_by", "metadata"}, pageQuery...)

type rotateKeyRequest struct {
	GracePeriodSeconds int64 `json:"grace_period_seconds"`
	NoteRequest
}

func (a keyCalls) create(r *http.Request, in authapi.OperatorKeyRequest) (any, error) {
	return a.api.CreateKey(r.Context(), operatorOf(r), in)
}

func (a keyCalls) setEnabled(enabled bool) func(r *http.Request, in NoteRequest) (any, error) {
	return func(r *http.Request, in NoteRequest) (any, error) {
		return a.api.SetKeyEnabled(r.Context(), operatorOf(r), r.PathValue("key"), enabled, in.Note)
	}
}

func (a keyCalls) rotate(r *http.Request, in rotateKeyRequest) (any, error) {
	return a.api.RotateKey(r.Context(), operatorOf(r), r.PathValue("key"), in.GracePeriodSeconds, in.Note)
}

func (a keyCalls) verify(_ *http.Request, in keycheck.Request) (any, error) {
	return a.api.VerifyKey(in)
}
