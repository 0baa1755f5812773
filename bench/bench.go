// Package bench measures a running cluster from outside. It sends load through the public HTTP API. It calls an admin listener
// to create its keys, and to read the nodes' CPU time. Start with the Run method of [Accuracy] or [Load].
//
// The names here are aliases. The packages below bench/internal document their fields and methods.
//
// # Accuracy of limits
//
// [Accuracy] checks that limits are never exceeded and can be used in full. It sends each [Pattern] of [Patterns], records
// every response and reports its [Progress]. It returns a [Report] with a [Result] and its [Latency] for each pattern and limit.
//
// [Check] judges the responses without any network. It takes a [Rule], [Bounds] and a [Sample] with the [Outcome] of each
// request. It returns a [Judgement] of each [Window].
//
// A reported over-admission did happen: only responses that arrived count, each at the latest moment at which the node can
// have decided. The check cannot see lost responses, or what other clients spend from the same limit.
//
// # Throughput and latency
//
// [Load] sends one [Scenario] of [Scenarios], or a [Mixed] load with a [Share] for each. At a fixed rate, latency counts from
// the time at which a request was due. Otherwise an overloaded target would look fast, because it is sent fewer requests.
//
//   - Options: [Beside], [CheckRequest], [Operator], [Uniform], [Zipf], [LoadProgress].
//   - Results: [LoadReport], [Step], [Figures], [Quantiles], [PercentilePoint], [Second], [Split], [ErrorCount], [BesideReport].
//   - Who was busy: [ClientSide], [NodeUsage].
//   - The highest rate: [MaxRateOf], [Search].
//
// # Capacity
//
// [CapacityOf] turns a search for the highest rate into a [Capacity], with [Estimate], [Growth], [Sizing] and [NeedNodes].
//
// # Comparisons
//
// [ReadMeasured] reads a report as [Measured]. [CompareMeasured] compares two of them within a [Tolerance]. The [Comparison]
// has a [Ratio] with a [Verdict] for each [Figure]. [FiguresIn] and [Compare] do the same for the figures alone.
//
// [PeersReport] compares Sluice with other servers: see [Peer], [PeerRound], [Ratios] and [Spread].
//
// # Common to all measurements
//
//   - Options: [Trust], [OptionError].
//   - Where figures come from: [Provenance], [NewProvenance], [Cluster], [WithoutSecrets].
//   - Saving a report: [ReportFile], [NewReportFile].
package bench
