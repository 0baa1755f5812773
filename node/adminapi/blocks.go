package adminapi

import (
	"fmt"
	"net/netip"

	"sluice/authapi/operator"
	"sluice/node/config/netname"
	"sluice/node/logging"
)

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

// ParseNetwork reads an address or a prefix that may be blocked. The error's text follows the name of the field.
func ParseNetwork(text string) (netip.Prefix, error) {
	network, err := netname.ParsePrefix(text)
	if err != nil {
		return network, fmt.Errorf("must be an address or a prefix, as in 203.0.113.0/24, not %s", logging.Quote(text))
	}
	if addr := network.Addr(); addr.Is4In6() { // clients never have this form
		network = netip.PrefixFrom(addr.Unmap(), network.Bits()-96)
	}
	if network.Bits() == 0 {
		return network, fmt.Errorf("must be smaller than %s, which would block everybody", network)
	}
	return network, nil
}
