package record

import (
	"bytes"

	"sluice/raftfsm/state"
)

// PledgeKey returns the key of a node's pledge.
func PledgeKey(node string, p *state.Pledge) []byte {
	return AppendTime(Pledge.Timed(p.Until, node+"\x00"+string(p.Bucket)), p.Number)
}

// Pledges lists all pledges of a node. It walks those of the other nodes too.
func (v *View) Pledges(node string) (list []state.Pledge, err error) {
	name := []byte(node + "\x00")
	err = v.read(func(r Reading) error {
		return r.Ascend(Pledge.Prefix(), nil, func(key, value []byte) (bool, error) {
			if !bytes.HasPrefix(key[9:], name) {
				return true, nil
			}
			list = append(list, state.Pledge{})
			return true, state.Unmarshal(value, &list[len(list)-1])
		})
	})
	return list, err
}
