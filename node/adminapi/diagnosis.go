package adminapi

import "io"

// The probes and the metrics. Their answers are plain text.
var (
	Live    = get[io.Reader]("/livez", Open)
	Ready   = get[io.Reader]("/readyz", Open)
	Metrics = get[io.Reader]("/metrics", Open)
)

// Debug returns a ZIP archive with the status, logs and profiles of all nodes.
var Debug = get[io.Reader]("/v1/debug", Operate, "cpu")

// The calls of net/http/pprof. ProfileIndex also serves the named profiles.
var (
	ProfileIndex   = get[io.Reader]("/debug/pprof/", Operate)
	ProfileCmdline = get[io.Reader]("/debug/pprof/cmdline", Operate)
	ProfileCPU     = get[io.Reader]("/debug/pprof/profile", Operate)
	ProfileSymbol  = get[io.Reader]("/debug/pprof/symbol", Operate)
	ProfileTrace   = get[io.Reader]("/debug/pprof/trace", Operate)
)
