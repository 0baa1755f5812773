package authapi

import "sluice/authapi/internal/testhook"

func init() {
	testhook.Inspect = func(server any) testhook.Parts {
		s := server.(*Server)
		return testhook.Parts{
			Clock: s.cfg.Clock, Routes: s.routeTable, Edge: s.edge, Gubernator: s.gubernator.Handler, Acceptor: s.acceptor,
			Credentials: s.credentials, Passwords: s.passwords, Incidents: s.incidents, Shadows: s.shadows, Exports: s.exports,
			AwaitAccounts: s.accounts.Wait,
		}
	}
}
