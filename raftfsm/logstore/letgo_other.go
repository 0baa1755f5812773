//go:build !linux

package logstore

// letGo has nothing to do if the system does not count the pages of a file, or cannot be told.
func (s *Store) letGo() {}
