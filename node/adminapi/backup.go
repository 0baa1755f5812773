package adminapi

import (
	"io"

	"sluice/authapi/operator"
	"sluice/node/backupfile"
)

// The calls that move a cluster's contents. A backup is a file of package backupfile. Exports and imports are lines of JSON.
var (
	GetContents = get[backupfile.Summary]("/v1/contents", Read)
	Backup      = get[io.Reader]("/v1/backup", Operate)
	Restore     = post[io.Reader, Restored]("/v1/restore", Operate)
	Export      = get[io.Reader]("/v1/export", Operate)
	Import      = post[io.Reader, operator.ImportReport]("/v1/import", Operate)
)

// Restored is the answer of [Restore].
type Restored struct {
	Cluster string             `json:"cluster_id"`
	From    backupfile.Header  `json:"from"`
	Holds   backupfile.Summary `json:"contents"` // of the backup
}
