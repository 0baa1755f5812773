//go:build full

package tokenbucket

var Count = count
