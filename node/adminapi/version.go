package adminapi

import (
	"fmt"
	"strings"
)

// ReleaseOf returns the version to show for a node that reports this version and level. The releases 0.2.0 to 0.4.0 all report
// "0.1.0-dev", so only their levels tell them apart. A commit after the version is kept.
func ReleaseOf(version string, level uint64) string {
	if commit, ok := strings.CutPrefix(version, "0.1.0-dev"); ok && level >= 2 && level <= 4 {
		return fmt.Sprintf("0.%d.0%s", level, commit)
	}
	return version
}
