package contents

// result is what the voters' hashes at one checkpoint say about this node.
type result int

const (
	unknown    result = iota // too few voters have given a hash, and none of them differs
	agreed                   // a majority has this node's hash
	noMajority               // a voter differs, and no majority shows who is right
	outvoted                 // a majority agrees against this node
)

// judge compares this node's digest with one for each voter. A voter that has given none has the zero value.
// final is false if the missing digests could change the result.
func judge(own digest, voters []digest) (found result, final bool) {
	majority := len(voters)/2 + 1
	same, differing, missing := 0, 0, 0
	against := map[[32]byte]int{}
	for _, d := range voters {
		switch {
		case d.Index != own.Index:
			missing++
		case d.Sum == own.Sum:
			same++
		default:
			differing++
			// If versions store a record differently, that is no reason to take nodes out of service in the middle of an upgrade.
			if d.Version == own.Version && d.Level == own.Level {
				against[d.Sum]++
			}
		}
	}
	if same >= majority {
		return agreed, true
	}
	for _, count := range against {
		// A single voter is a majority, but its word is no better than this node's.
		if count >= max(majority, 2) {
			return outvoted, true
		}
	}
	if differing > 0 {
		return noMajority, missing == 0
	}
	return unknown, false
}
