package backup

import "sluice/node/backupfile"

// The fields of node.Restored were released with these type names, so programs may use them.
type (
	Header  = backupfile.Header
	Summary = backupfile.Summary
)
