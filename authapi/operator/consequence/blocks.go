package consequence

import (
	"net/netip"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// blocks returns the blocks in force, by network.
func (c *comparison) blocks() map[netip.Prefix]state.Block {
	list, _ := c.from.Blocks() // at most state.MaxListedBlocks
	inForce := map[netip.Prefix]state.Block{}
	for _, b := range list {
		if network, err := netip.ParsePrefix(b.Network); err == nil && b.HoldsAt(c.now.UnixMilli()) {
			inForce[network] = b
		}
	}
	return inForce
}

func (c *comparison) ofBlocks(networks []netip.Prefix, remove bool) func() {
	if c.caller != nil {
		return nil
	}
	if remove {
		return func() { c.warnOfWiderBlocks(networks) }
	}
	before := c.blocks()
	return func() {
		after := c.blocks()
		var shortened, unnoted []string
		for _, network := range networks {
			was, existed := before[network]
			is, exists := after[network]
			if !existed || !exists {
				continue
			}
			if state.Sooner(was.ExpiresAt, is.ExpiresAt) != was.ExpiresAt {
				length := "permanent"
				if was.ExpiresAt != 0 {
					length = "until " + web.FormatTime(was.ExpiresAt)
				}
				shortened = append(shortened, was.Network+" was "+length)
			}
			if was.Note != "" && is.Note == "" {
				unnoted = append(unnoted, was.Network)
			}
		}
		if shortened != nil {
			c.send("a longer block is replaced: " + named(shortened))
		}
		if unnoted != nil {
			c.warn(named(unnoted), "the note of the previous block is gone; `sluice audit --event block.added` has it")
		}
	}
}

// warnOfWiderBlocks names the networks that another block still covers.
func (c *comparison) warnOfWiderBlocks(networks []netip.Prefix) {
	blocks := c.blocks()
	var covered []string
	for _, network := range networks {
		for bits := network.Bits() - 1; bits >= 0; bits-- {
			if b, ok := blocks[netip.PrefixFrom(network.Addr(), bits).Masked()]; ok {
				covered = append(covered, network.String()+" by "+b.Network)
				break
			}
		}
	}
	if covered != nil {
		c.send("still blocked as part of a wider network: " + named(covered))
	}
}
