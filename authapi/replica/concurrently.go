package replica

import (
	"slices"
	"sync"
)

// This file lets the charges of one request wait at the same time.

// maxWaiting is the maximum number of one request's charges that wait at the same time.
const maxWaiting = 100

// Failures is [Concurrently] for the entries of a list. It returns the results of do, in the order of the list.
func Failures[T any](list []T, do func(i int) error) []error {
	indexes, failures := make([]int, len(list)), make([]error, len(list))
	for i := range indexes {
		indexes[i] = i
	}
	Concurrently(indexes, func(i int) { failures[i] = do(i) })
	return failures
}

// Concurrently calls do for each index, up to 100 calls at a time, and waits for all of them.
func Concurrently(indexes []int, do func(int)) {
	if len(indexes) == 1 {
		do(indexes[0])
		return
	}
	for some := range slices.Chunk(indexes, maxWaiting) {
		var all sync.WaitGroup
		for _, at := range some {
			all.Go(func() { do(at) })
		}
		all.Wait()
	}
}

// BestFirst reorders the results of requests that were decided concurrently, so that equal requests seem to have been decided in
// order. It calls swap for two indexes if their requests are the same and the later one has the better result.
func BestFirst(indexes []int, same, better func(i, j int) bool, swap func(i, j int)) {
	for n, i := range indexes {
		for _, j := range indexes[n+1:] {
			if same(j, i) && better(j, i) {
				swap(i, j)
			}
		}
	}
}
