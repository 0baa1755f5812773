package refusal

import "sluice/limiter"

// cause is equal for refusals that repeat each other.
type cause struct {
	code, route string
	bucket      limiter.BucketID
	key         string // only without a bucket, because many keys can share one
}

func newCause(code, route string, bucket limiter.BucketID, key string) cause {
	if bucket != (limiter.BucketID{}) {
		key = ""
	}
	return cause{code, route, bucket, key}
}

func (n *Note) cause() cause {
	_, key, _ := n.sender()
	return newCause(n.Code, n.Pattern, n.Bucket, key)
}

// indexOfSame returns the index of the note that f does not select together with n, or -1.
func (f *Filter) indexOfSame(list []Note, n *Note) int {
	for i := range list {
		if list[i].serial == n.serial || (f.Distinct && list[i].cause() == n.cause()) {
			return i
		}
	}
	return -1
}

// Distinct returns the first refusal of each cause. A cause is a bucket at a route, or otherwise a key's error code at a route.
func Distinct(refusals []Refusal) []Refusal {
	list, seen := []Refusal{}, map[cause]bool{}
	for _, r := range refusals {
		if c := newCause(r.Code, r.Route, r.Bucket, r.KeyID); !seen[c] {
			seen[c] = true
			list = append(list, r)
		}
	}
	return list
}
