package adminapi

import "sluice/authapi/operator"

// The calls about blocked networks. The list has one page.
var (
	ListBlocks  = get[operator.Page[Block]]("/v1/blocks", Read)
	AddBlock    = post[BlockRequest, Block]("/v1/blocks", Operate)
	RemoveBlock = post[UnblockRequest, Unblocked]("/v1/blocks/remove", Operate)
)

// BlockRequest blocks a network, or replaces its block.
type BlockRequest struct {
	Network string `json:"network"`           // an address or a CIDR prefix
	Seconds int64  `json:"seconds,omitempty"` // for how long; 0: until it is removed
	Note    string `json:"note,omitempty"`
}

// UnblockRequest removes the block of exactly this network.
type UnblockRequest struct {
	Network string `json:"network"`
	Note    string `json:"note,omitempty"`
}

// Unblocked names the network whose block was removed.
type Unblocked struct {
	Network string `json:"network"`
}

// Block is a blocked network.
type Block struct {
	Network   string  `json:"network"`
	CreatedAt string  `json:"created_at"`
	ExpiresAt *string `json:"expires_at"` // null: never
	Note      string  `json:"note"`
}
