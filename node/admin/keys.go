package admin

import (
	"net/http"

	"sluice/authapi"
	"sluice/authapi/account/organization"
	"sluice/authapi/check/keycheck"
	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
)

func keyRoutes(api *authapi.Server) []adminhttp.Endpoint {
	return []adminhttp.Endpoint{
		adminhttp.Get(adminapi.ListKeys, func(r *http.Request) (operator.Page[operator.Key], error) {
			return api.Operator.ListKeys(r.URL.Query().Get)
		}),
		adminhttp.Raw(adminapi.GetKey, func(w http.ResponseWriter, r *http.Request) error {
			if err := adminhttp.CheckQuery(r, nil); err != nil {
				return err
			}
			tag, err := api.Operator.KeyTag(r.PathValue("key")) // first, so that it is never newer than the key
			if err != nil {
				return err
			}
			key, err := api.Operator.FindKey(r.PathValue("key"))
			if err != nil {
				return err
			}
			w.Header().Set("ETag", tag)
			return adminhttp.Answer(w, key)
		}),
		adminhttp.JSON(adminapi.CreateKey, func(r *http.Request, in operator.KeyRequest) (operator.Key, error) {
			return api.Operator.CreateKey(r.Context(), adminhttp.Operator(r), in)
		}),
		adminhttp.JSON(adminapi.VerifyKey, func(_ *http.Request, in keycheck.Request) (keycheck.Answer, error) {
			return api.VerifyKey(in)
		}),
		adminhttp.JSON(adminapi.EnableKey, func(r *http.Request, in adminapi.NoteRequest) (operator.Key, error) {
			return api.Operator.SetKeyEnabled(r.Context(), adminhttp.Operator(r), r.PathValue("key"), true, in.Note)
		}),
		adminhttp.JSON(adminapi.DisableKey, func(r *http.Request, in adminapi.NoteRequest) (operator.Key, error) {
			return api.Operator.SetKeyEnabled(r.Context(), adminhttp.Operator(r), r.PathValue("key"), false, in.Note)
		}),
		adminhttp.JSON(adminapi.RotateKey, func(r *http.Request, in adminapi.RotateKeyRequest) (operator.Key, error) {
			return api.Operator.RotateKey(r.Context(), adminhttp.Operator(r), r.PathValue("key"), in.GracePeriodSeconds, in.Note)
		}),
		adminhttp.JSON(adminapi.RevokeKey, func(r *http.Request, in adminapi.NoteRequest) (operator.Key, error) {
			return api.Operator.RevokeKey(r.Context(), adminhttp.Operator(r), r.PathValue("key"), in.Note)
		}),
		adminhttp.JSON(adminapi.RestoreKeys, func(r *http.Request, in adminapi.RestoreKeysRequest) (operator.RestoredKeys, error) {
			return api.Operator.RestoreKeys(r.Context(), adminhttp.Operator(r), r.PathValue("key"), in.Before)
		}),
		adminhttp.JSON(adminapi.SetKeyLimit, func(r *http.Request, in adminapi.KeyLimitRequest) (operator.Key, error) {
			if in.None != (in.RateLimit == organization.RateLimitBody{}) {
				return operator.Key{}, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input",
					`give either rate_limit with a limit and its window, or "none": true`)
			}
			return api.Operator.SetKeyLimit(r.Context(), adminhttp.Operator(r), r.PathValue("key"), in.RateLimit, in.Note)
		}),
		adminhttp.JSON(adminapi.RevokeKeys, func(r *http.Request, in adminapi.NoteRequest) (operator.RevokedKeys, error) {
			return api.Operator.RevokeKeys(r.Context(), adminhttp.Operator(r), r.PathValue("organization"), in.Note)
		}),
		adminhttp.JSON(adminapi.ReinstateKey, func(r *http.Request, in adminapi.NoteRequest) (operator.Key, error) {
			return api.Operator.ReinstateKey(r.Context(), adminhttp.Operator(r), r.PathValue("key"), in.Note)
		}),
		adminhttp.JSON(adminapi.ReinstateKeys, func(r *http.Request, in adminapi.ReinstateKeysRequest) (operator.ReinstatedKeys, error) {
			return api.Operator.ReinstateKeys(r.Context(), adminhttp.Operator(r), r.PathValue("organization"), in.Since, in.Note)
		}),
	}
}
