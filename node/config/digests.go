package config

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
)

// LiveDigests returns a digest of each live section's values, by which nodes of one release compare them. It leaves out where
// files are, because each node may have its own directory, and the order of entries that have names.
func (c *Config) LiveDigests() map[string]string {
	common, sections := c.forSettings(), liveKeys()
	common.eachPath(func(key string, path *string) {
		if *path != "" && inSections(key, sections) {
			*path = "file"
		}
	})
	values, digests := common.liveValues(), map[string]string{}
	for _, section := range sections {
		var lines []string
		for _, v := range values {
			if inSections(v.Key, []string{section}) {
				lines = append(lines, v.Key+" = "+v.Text)
			}
		}
		slices.Sort(lines)
		digests[section] = fmt.Sprintf("%.8x", sha256.Sum256([]byte(strings.Join(lines, "\n"))))
	}
	return digests
}
