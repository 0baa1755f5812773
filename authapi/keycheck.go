package authapi

import "sluice/authapi/check/keycheck"

func (s *Server) keyChecks() *keycheck.Service {
	return &keycheck.Service{
		State: s.cfg.State, Cluster: s.cluster, Credentials: s.Credentials, Settings: s.Edge, Logger: s.cfg.Logger, Auth: s.cfg.Auth,
		Idempotency: s.idempotency,
	}
}

// VerifyKey calls [keycheck.Service.VerifyForOperator].
func (s *Server) VerifyKey(req keycheck.Request) (keycheck.Answer, error) {
	return s.keyChecks().VerifyForOperator(s.Edge.Detached(), req)
}
