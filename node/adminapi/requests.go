package adminapi

import (
	"time"

	"sluice/authapi/traffic/requestlog"
)

// ListRequests returns the latest records of all nodes. Like the audit log, they have addresses but no secrets.
var ListRequests = get[Requests]("/v1/requests", Read, "organization_id", "key_id", "owner", "route", "status", "limit", "after")

// MaxRequests is the highest limit of [ListRequests].
const MaxRequests = 1000

// Requests is the answer of [ListRequests]. reference/fields.json describes the fields.
type Requests struct {
	Data         []requestlog.Record `json:"data"`
	More         bool                `json:"more"`
	Since        *time.Time          `json:"since"`
	Cursor       string              `json:"cursor"`
	SkippedOn    []string            `json:"skipped_on"`
	MissingNodes []string            `json:"missing_nodes"`
	OlderNodes   []string            `json:"older_nodes"` // always empty
}
