package node

import (
	"sluice/authapi"
	"sluice/authapi/password"
	"sluice/authapi/password/hashworker"
)

// startHashing moves password hashing to a separate process, if WithHashWorker named one.
func (n *Node) startHashing(config *authapi.Config) {
	if n.opts.hashWorker == "" {
		return
	}
	n.hashing = hashworker.New(n.opts.hashWorker, n.opts.hashWorkerArgs, password.HashesAtOnce(config.Auth.Argon2), n.log.With("component", "passwords"))
	config.HashWorker = n.hashing
}
