package adminapi

import "sluice/authapi/traffic/requestlog"

// The calls of `sluice probe`. They change nothing that is stored, and so work without a majority.
var (
	BeginProbe = post[Probe, ProbeBegun]("/v1/probes/begin", Read)
	EndProbe   = post[Probe, ProbeEnded]("/v1/probes/end", Read)
)

// Probe is the body of [BeginProbe] and [EndProbe]. reference/fields.json describes the fields of the types in this file.
type Probe struct {
	ID string `json:"id"`
}

// ProbeGaps names the nodes that may have seen a request of a probe without reporting it.
type ProbeGaps struct {
	MissingNodes    []string `json:"missing_nodes"`
	OlderNodes      []string `json:"older_nodes"` // always empty
	IncompleteNodes []string `json:"incomplete_nodes"`
}

// ProbeBegun is the response of [BeginProbe].
type ProbeBegun struct {
	Routes         []ProbeRoute `json:"routes"`
	TrustedProxies []string     `json:"trusted_proxies,omitempty"`
	ProbeGaps
}

// ProbeRoute is what a probe needs to send a request to a route.
type ProbeRoute struct {
	Name        string   `json:"name"`
	Host        string   `json:"host"`
	Path        string   `json:"path"`
	Exact       bool     `json:"exact"`
	Template    bool     `json:"template"`
	Credentials []string `json:"credentials"`
}

// ProbeEnded is the response of [EndProbe].
type ProbeEnded struct {
	Records []requestlog.ProbeRecord `json:"records"`
	ProbeGaps
}
