// Package distinct keeps short lists free of repetitions, in the order of their first entries.
package distinct

import "slices"

// Append appends the values that list lacks. Its time grows with the product of both lengths.
func Append[T comparable](list []T, values ...T) []T {
	for _, value := range values {
		if !slices.Contains(list, value) {
			list = append(list, value)
		}
	}
	return list
}
