package adminapi

import (
	"fmt"
	"net/netip"
	"slices"

	"sluice/authapi/operator"
	"sluice/node/base/logging"
	"sluice/node/base/netname"
	"sluice/raftfsm/state"
)

// The calls about blocked networks. The list has one page.
var (
	ListBlocks   = get[operator.Page[Block]]("/v1/blocks", Read)
	AddBlock     = post[BlockRequest, Block]("/v1/blocks", Operate)
	RemoveBlock  = post[UnblockRequest, Unblocked]("/v1/blocks/remove", Operate)
	AddBlocks    = post[BlocksRequest, ChangedBlocks]("/v1/blocks/add-many", Operate)
	RemoveBlocks = post[UnblocksRequest, ChangedBlocks]("/v1/blocks/remove-many", Operate)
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

// BlocksRequest is a BlockRequest for several networks. All are blocked, or none. It shortens no block.
type BlocksRequest struct {
	Networks []string `json:"networks"`
	Seconds  int64    `json:"seconds,omitempty"`
	Note     string   `json:"note,omitempty"`
}

// UnblocksRequest removes the blocks of those networks that have one.
type UnblocksRequest struct {
	Networks []string `json:"networks"`
	Note     string   `json:"note,omitempty"`
}

// ChangedBlocks says how many networks were blocked, or how many blocks were removed.
type ChangedBlocks struct {
	Count     int64   `json:"count"`
	ExpiresAt *string `json:"expires_at"` // null: never, or they were removed
	// Kept is the part of Count that was already blocked for at least as long. These blocks keep their ends and notes.
	Kept int64 `json:"kept,omitempty"`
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

// DistinctNetworks sorts list and drops repetitions. It fails if one call cannot take the rest. The error's text follows the name
// of the field.
func DistinctNetworks(list []netip.Prefix) ([]netip.Prefix, error) {
	slices.SortFunc(list, netip.Prefix.Compare)
	list = slices.Compact(list)
	if len(list) > state.MaxListedBlocks {
		return nil, fmt.Errorf("are %d, and a cluster can block at most %d: shorten the list, or use larger networks", len(list), state.MaxListedBlocks)
	}
	if size := len(state.PackNetworks(list)); size > state.MaxPackedNetworks {
		return nil, fmt.Errorf("are %d, and one call takes about %d of this kind: split the list", len(list), state.MaxPackedNetworks*len(list)/size)
	}
	return list, nil
}
