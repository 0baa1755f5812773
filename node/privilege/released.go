package privilege

import "sluice/node/adminapi"

// Role is the released name of the type that node.AdminTokenConfig.Role returns, so programs may use it.
type Role = adminapi.Role

// The roles under their released names.
const (
	Open    = adminapi.Open
	Read    = adminapi.Read
	Operate = adminapi.Operate
)
