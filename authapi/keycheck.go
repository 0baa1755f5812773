package authapi

import "sluice/authapi/keycheck"

func (s *Server) keyChecks() *keycheck.Service {
	return &keycheck.Service{
		State: s.cfg.State, Cluster: s.cluster, Credentials: s.credentials, Settings: s.edge, Logger: s.cfg.Logger, Auth: s.cfg.Auth,
		Idempotency: s.idempotency,
	}
}

// VerifyKey calls [keycheck.Service.VerifyForOperator].
func (s *Server) VerifyKey(req keycheck.Request) (keycheck.Answer, error) {
	return s.keyChecks().VerifyForOperator(s.edge.Detached(), req)
}
