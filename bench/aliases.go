package bench

import (
	"sluice/bench/accuracy"
	"sluice/bench/apiclient"
	"sluice/bench/capacity"
	"sluice/bench/compare"
	"sluice/bench/load"
	"sluice/bench/option"
	"sluice/bench/report"
	"sluice/bench/stats"
)

// This file keeps the names that releases have exported. Do not add a name: a new benchmark is a package beside floor.

// Types for the accuracy of limits.
type (
	Accuracy  = accuracy.Accuracy
	Progress  = accuracy.Progress
	Outcome   = accuracy.Outcome
	Sample    = accuracy.Sample
	Rule      = accuracy.Rule
	Bounds    = accuracy.Bounds
	Window    = accuracy.Window
	Judgement = accuracy.Judgement
	Pattern   = accuracy.Pattern
	Latency   = accuracy.Latency
	Report    = accuracy.Report
	Result    = accuracy.Result
)

// Constants for the accuracy of limits.
const (
	DefaultWindow      = accuracy.DefaultWindow
	DefaultRequests    = accuracy.DefaultRequests
	DefaultConcurrency = accuracy.DefaultConcurrency
	DefaultDuration    = accuracy.DefaultDuration
	DefaultAfter       = accuracy.DefaultAfter
	MaxLimits          = accuracy.MaxLimits
	MaxRequests        = accuracy.MaxRequests
	MaxDuration        = accuracy.MaxDuration
	Admitted           = accuracy.Admitted
	Refused            = accuracy.Refused
	Undecided          = accuracy.Undecided
	Failed             = accuracy.Failed
)

// Check judges all answers about one bucket.
func Check(rule Rule, bounds Bounds, samples []Sample) Judgement {
	return accuracy.Check(rule, bounds, samples)
}

// Patterns returns all patterns, in the order in which they run.
func Patterns() []Pattern { return accuracy.Patterns() }

// Types for throughput and latency.
type (
	Beside          = load.Beside
	BesideReport    = load.BesideReport
	ClientSide      = load.ClientSide
	MaxRateOf       = load.MaxRateOf
	Search          = load.Search
	Load            = load.Load
	CheckRequest    = load.CheckRequest
	Share           = load.Share
	LoadProgress    = load.Progress
	LoadReport      = load.Report
	Step            = load.Step
	Figures         = load.Figures
	Quantiles       = load.Quantiles
	ErrorCount      = load.ErrorCount
	Split           = load.Split
	PercentilePoint = load.PercentilePoint
	Second          = load.Second
	Operator        = load.Operator
	NodeUsage       = load.NodeUsage
	Scenario        = load.Scenario
)

// Constants for throughput and latency.
const (
	DefaultStep         = load.DefaultStep
	DefaultWarmup       = load.DefaultWarmup
	DefaultConnections  = load.DefaultConnections
	DefaultUsers        = load.DefaultUsers
	DefaultKeys         = load.DefaultKeys
	DefaultAddresses    = load.DefaultAddresses
	DefaultZipfExponent = load.DefaultZipfExponent
	DefaultPath         = load.DefaultPath
	MaxRates            = load.MaxRates
	MaxRate             = load.MaxRate
	MaxStep             = load.MaxStep
	MaxWarmup           = load.MaxWarmup
	MaxRounds           = load.MaxRounds
	MaxUsers            = load.MaxUsers
	MaxKeys             = load.MaxKeys
	MaxAddresses        = load.MaxAddresses
	MaxWeight           = load.MaxWeight
	Mixed               = load.Mixed
	Uniform             = load.Uniform
	Zipf                = load.Zipf
)

// Scenarios returns all scenarios except Mixed.
func Scenarios() []Scenario { return load.Scenarios() }

// Types for capacity.
type (
	Capacity  = capacity.Capacity
	Estimate  = capacity.Estimate
	Sizing    = capacity.Sizing
	NeedNodes = capacity.NeedNodes
	Growth    = capacity.Growth
)

// Constants for capacity.
const (
	LimitNodes   = capacity.LimitNodes
	LimitMachine = capacity.LimitMachine
	LimitProgram = capacity.LimitProgram
	LimitUnknown = capacity.LimitUnknown
)

// CapacityOf derives the capacity from a report. need is a rate to size the cluster for, or 0.
func CapacityOf(r *LoadReport, need float64) (*Capacity, error) { return capacity.Of(r, need) }

// Types for comparisons.
type (
	Figure      = compare.Figure
	Measured    = compare.Measured
	Tolerance   = compare.Tolerance
	Ratio       = compare.Ratio
	Comparison  = compare.Comparison
	PeersReport = compare.PeersReport
	Peer        = compare.Peer
	PeerRound   = compare.PeerRound
)

// Constants for comparisons.
const (
	Same                   = compare.Same
	Differs                = compare.Differs
	Worse                  = compare.Worse
	DefaultThroughputBound = compare.DefaultThroughputBound
	DefaultLatencyBound    = compare.DefaultLatencyBound
)

// ReadMeasured reads a report in JSON: rates, latencies and shares of each rate of a load, or ratios of peers. Errors say what is
// wrong with the report.
func ReadMeasured(data []byte) (*Measured, error) { return compare.ReadMeasured(data) }

// FiguresIn is ReadMeasured without the setting.
func FiguresIn(data []byte) (samples []Figure, seconds bool, err error) {
	return compare.FiguresIn(data)
}

// CompareMeasured is like Compare, and also notes how the settings differ.
func CompareMeasured(first, second *Measured, t Tolerance) (*Comparison, error) {
	return compare.CompareMeasured(first, second, t)
}

// Compare compares figures of the same name. An error says that the bounds make no sense, or that nothing can be compared.
func Compare(first, second []Figure, t Tolerance) (*Comparison, error) {
	return compare.Compare(first, second, t)
}

// Ratios returns a's figure divided by b's for each round. A disturbance in a round affects both peers.
func Ratios(a, b *Peer, figure func(*PeerRound) float64) []float64 {
	return compare.Ratios(a, b, figure)
}

// Types that all measurements share.
type (
	OptionError = option.Error
	Trust       = apiclient.Trust
	Verdict     = stats.Verdict
	Spread      = stats.Spread
	Provenance  = report.Provenance
	Cluster     = report.Cluster
	ReportFile  = report.File
)

// Constants that all measurements share.
const (
	DefaultTimeout = option.DefaultTimeout
	MaxTargets     = option.MaxTargets
	MaxLimit       = option.MaxLimit
	MaxWindow      = option.MaxWindow
	MaxConcurrency = option.MaxConcurrency
	Kept           = stats.Kept
	Unclear        = stats.Unclear
	Exceeded       = stats.Exceeded
	KindLoad       = report.KindLoad
	KindAccuracy   = report.KindAccuracy
	KindPeers      = report.KindPeers
	KindCapacity   = report.KindCapacity
	SchemaReport   = report.SchemaReport
)

// NewProvenance describes this machine. The command must hold no secrets: see WithoutSecrets.
func NewProvenance(command []string, version, commit string) Provenance {
	return report.NewProvenance(command, version, commit)
}

// WithoutSecrets returns the command line with the values of secret flags masked.
func WithoutSecrets(command []string) []string { return report.WithoutSecrets(command) }

// NewReportFile makes sure that path can be written. It returns nil for "".
func NewReportFile(path string) (*ReportFile, error) { return report.NewFile(path) }
