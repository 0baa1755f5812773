package metrics

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"sluice/authapi/gateway"
	"sluice/authapi/traffic/warning"
	"sluice/limiter"
	"sluice/node/adminapi"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/problem"
)

var metrics = []metric{
	{"sluice_build_info", kindGauge, "Always 1; the labels give the version and the node.", func(s *scrape, out *samples) {
		out.add("", fmt.Sprintf("version=%q,node=%q", s.Version, s.Self), 1)
	}},
	{"sluice_ready", kindGauge, "Whether the node is ready for traffic, as reported by /readyz.", one(func(s *scrape) float64 {
		return flag(s.ready())
	})},
	{"sluice_check_failing", kindGauge, "Whether a check of /readyz fails: the node is then not ready.", func(s *scrape, out *samples) {
		for _, c := range s.checks {
			out.add("", fmt.Sprintf("check=%q", c.Name), flag(c.Err != nil))
		}
	}},
	{"sluice_degraded", kindGauge, "Whether a check of /readyz reports that the node is degraded, or is about to be.", func(s *scrape, out *samples) {
		for _, c := range s.checks {
			out.add("", fmt.Sprintf("check=%q", c.Name), flag(c.Degraded != ""))
		}
	}},
	{"sluice_doubt_since_timestamp_seconds", kindGauge, "When this node began to serve in doubt; 0 if it is not in doubt.", one(func(s *scrape) float64 {
		return float64(s.Doubt().SinceMillis / 1000)
	})},
	{"sluice_doubt_admitted_units_total", kindCounter, "Units of rates and quotas that this node admitted in doubt, beyond its shares and allowances.", one(func(s *scrape) float64 {
		return float64(s.Doubt().Units)
	})},
	{"sluice_contents_differ", kindGauge, "Whether this node's replicated records differ from another voter's, while no majority agrees with this node.", one(func(s *scrape) float64 {
		return flag(s.Contents.Differs())
	})},
	{"sluice_contents_compared_age_seconds", kindGauge, "Seconds since this node last compared its replicated records with the voters', or since its start.", one(func(s *scrape) float64 {
		return s.Contents.Age().Seconds()
	})},

	{"sluice_raft_is_leader", kindGauge, "Whether this node is the leader.", ofRaft(func(k *consensus.Raft) float64 { return flag(k.Leads()) })},
	{"sluice_raft_has_leader", kindGauge, "Whether this node knows a leader.", ofRaft(func(k *consensus.Raft) float64 { return flag(k.Leader() != "") })},
	{"sluice_raft_leader_changes_total", kindCounter, "Changes of the leader that this node saw.", ofRaft(func(k *consensus.Raft) float64 { return float64(k.LeaderChanges()) })},
	{"sluice_raft_term", kindGauge, "The current Raft term.", ofRaft(func(k *consensus.Raft) float64 { return float64(k.Term()) })},
	{"sluice_raft_commit_index", kindGauge, "Index of the last entry known to be committed.", ofRaft(func(k *consensus.Raft) float64 { return float64(k.CommitIndex()) })},
	{"sluice_raft_last_index", kindGauge, "Index of the last entry in this node's log.", ofRaft(func(k *consensus.Raft) float64 { return float64(k.LastIndex()) })},
	{"sluice_raft_applied_index", kindGauge, "Index of the last entry applied here.", one(func(s *scrape) float64 { return float64(s.FSM.AppliedIndex()) })},
	{"sluice_raft_last_contact_seconds", kindGauge, "Seconds since the last contact with the leader; 0 on the leader.", ofRaft(func(k *consensus.Raft) float64 {
		if k.Role() == raft.Leader || k.LastContact().IsZero() {
			return 0
		}
		return time.Since(k.LastContact()).Seconds()
	})},
	{"sluice_raft_servers", kindGauge, "Members of the cluster.", ofRaft(func(k *consensus.Raft) float64 {
		servers, err := k.Servers()
		if err != nil {
			return 0
		}
		return float64(len(servers))
	})},
	{"sluice_state_age_seconds", kindGauge, "How old this node's state may be; -1 if that was never confirmed.", one(func(s *scrape) float64 {
		age, ok := s.Replica.Freshness().Age(time.Now())
		if !ok {
			return -1
		}
		return age.Seconds()
	})},

	{"sluice_settings_version", kindGauge, "Version of the settings in force on this node; 0 if it uses only its own configuration.", one(func(s *scrape) float64 { return float64(s.Settings.Version()) })},
	{"sluice_settings_newest_version", kindGauge, "Newest version of the settings replicated to this node. If it differs from the version in force, the node uses older settings.", one(func(s *scrape) float64 { return float64(s.Settings.Newest().Version) })},

	{"sluice_horizon_ahead_seconds", kindGauge, "How far the horizon is ahead of this node's clock; negative once it has passed.", func(s *scrape, out *samples) {
		if s.shares.Horizon != 0 {
			out.add("", "", float64(s.shares.Horizon-s.now.UnixMilli())/1000)
		}
	}},
	{"sluice_roster_index", kindGauge, "Log index of the newest roster; 0 for none.", one(func(s *scrape) float64 { return float64(s.roster().Index) })},
	{"sluice_roster_nodes", kindGauge, "Nodes that hold shares in the newest roster.", one(func(s *scrape) float64 { return float64(len(s.roster().Nodes)) })},
	{"sluice_roster_member", kindGauge, "Whether this node is in the newest roster.", one(func(s *scrape) float64 { return flag(s.inRoster()) })},
	{"sluice_roster_idle_ratio", kindGauge, "Largest part of a configured rate that is lost, or belongs to unresponsive nodes outside the newest roster. At 1, that rate refuses every request.", one(func(s *scrape) (most float64) {
		for _, idle := range s.account.IdleShares() {
			most = max(most, float64(idle.Percent)/100)
		}
		return most
	})},
	{"sluice_limit_shortfall_ratio", kindGauge, "Largest part of a rate in use that clients cannot use, by cause: lost, brief (lost in a window shorter than a minute) or silent (on an unresponsive node).", func(s *scrape, out *samples) {
		most := map[string]int{}
		for _, f := range s.account.Shortfalls() {
			if !s.account.Serves {
				most[f.Cause] = max(most[f.Cause], f.Percent)
			}
		}
		for _, cause := range []string{adminapi.CauseLost, adminapi.CauseBrief, adminapi.CauseSilent} {
			out.add("", fmt.Sprintf("cause=%q", cause), float64(most[cause])/100)
		}
	}},
	{"sluice_outage", kindGauge, "Whether this node sees a likely outage that fails no check, by its code: routes_gone, callers_unauthorized, callers_without_route, callers_limited, callers_unserved, callers_refused, restarting, backup_failing, access_log_failing, mail_failing, settings_file_failing or period_begun_early. The codes about callers cover the whole cluster, except callers_unserved.", func(s *scrape, out *samples) {
		found := s.Outages()
		for _, code := range problem.Outages {
			out.add("", fmt.Sprintf("code=%q", code), flag(found.Has(code)))
		}
	}},
	{"sluice_warning", kindGauge, "Whether this node has a warning about its traffic, by the code that docs/reference/warnings.md explains.", func(s *scrape, out *samples) {
		for _, kind := range warning.Kinds {
			out.add("", fmt.Sprintf("code=%q", kind.Code), flag(s.API.Warnings.IsOn(kind)))
		}
	}},
	{"sluice_clock_skew_seconds", kindGauge, "How far this node's clock is provably ahead of the median of the cluster's clocks.", one(func(s *scrape) float64 {
		skew, _ := s.Clocks.Skew()
		return skew.Seconds()
	})},
	{"sluice_clock_peer_offset_seconds", kindGauge, "How far another node's clock is ahead of this node's.", func(s *scrape, out *samples) {
		for _, o := range s.Clocks.Offsets() {
			out.add("", fmt.Sprintf("peer=%q", o.Peer), o.Offset.Seconds())
		}
	}},

	{"sluice_gossip_members", kindGauge, "Nodes that gossip sees, this one included.", one(func(s *scrape) float64 { return float64(s.gossip.Members) })},
	{"sluice_gossip_packets_sent_total", kindCounter, "The limiter's packets handed to the network.", one(func(s *scrape) float64 { return float64(s.gossip.Sent) })},
	{"sluice_gossip_packets_received_total", kindCounter, "The limiter's packets received from members.", one(func(s *scrape) float64 { return float64(s.gossip.Received) })},
	{"sluice_gossip_packets_dropped_total", kindCounter, "Packets dropped because the limiter could not keep up.", one(func(s *scrape) float64 { return float64(s.gossip.Inbox.Rejected) })},
	{"sluice_gossip_packets_malformed_total", kindCounter, "Packets that had the cluster's secret, but came from a non-member or had an unknown format.", one(func(s *scrape) float64 { return float64(s.gossip.Malformed) })},
	{"sluice_gossip_packets_strange_total", kindCounter, "Packets dropped because they were made without the cluster's keys, altered, or meant for another cluster.", one(func(s *scrape) float64 { return float64(s.gossip.ForeignPackets) })},
	{"sluice_gossip_peer_unheard_seconds", kindGauge, "Seconds since the last packet from a node that shares limits. Each sends at least every 0.2 s, or every second with more than 17 nodes.", func(s *scrape, out *samples) {
		for _, p := range s.peers {
			out.add("", fmt.Sprintf("peer=%q", p.Node), p.Unheard.Seconds())
		}
	}},

	{"sluice_http_connections", kindGauge, "Connections to the public listener.", one(func(s *scrape) float64 {
		return float64(s.API.Acceptor.Connections().Open)
	})},
	{"sluice_http_connections_refused_total", kindCounter, "Connections closed because their address had too many, and HTTP/2 streams reset because their address or the node had too many.", one(func(s *scrape) float64 {
		return float64(s.API.Acceptor.Connections().Refused)
	})},
	{"sluice_http_certificate_expiry_timestamp_seconds", kindGauge, "When the certificate in http.tls_cert expires, in Unix time; 0 if the node does not serve one.", one(func(s *scrape) float64 {
		return s.Domains.FileExpiry()
	})},
	{"sluice_http_certificate_failing", kindGauge, "Whether the listener's certificate files failed to load, so that the previous certificate is in use.", one(func(s *scrape) float64 {
		return flag(s.Certificates.Failing())
	})},
	{"sluice_http_client_address_malformed_total", kindCounter, "Times that a trusted proxy sent an unusable client address.", func(s *scrape, out *samples) {
		for _, m := range s.API.Acceptor.MalformedAddresses() {
			out.add("", fmt.Sprintf("source=%q", m.Source), float64(m.Count))
		}
	}},

	{"sluice_http_untrusted_descriptions_total", kindCounter, "Requests with forwarded headers from a sender that is not in trusted_proxies. The headers were ignored.", func(s *scrape, out *samples) {
		for _, u := range s.API.Acceptor.UntrustedDescriptions() {
			out.add("", fmt.Sprintf("source=%q", u.Source), float64(u.Count))
		}
	}},

	{"sluice_gateway_attempts_total", kindCounter, "Attempts to call a route's upstream, by outcome; a retried request has several.", ofUpstreams(func(u *gateway.UpstreamCount, add func(labels string, value float64)) {
		add(`,outcome="answered"`, float64(u.Answered))
		add(`,outcome="failed"`, float64(u.Failed))
		add(`,outcome="timeout"`, float64(u.TimedOut))
		add(`,outcome="abandoned"`, float64(u.Abandoned))
	})},
	{"sluice_gateway_answers_broken_total", kindCounter, "Responses from an upstream that were cut off, stalled or were too long.", ofUpstreams(func(u *gateway.UpstreamCount, add func(labels string, value float64)) {
		add("", float64(u.Broken))
	})},
	{"sluice_gateway_upstream_up", kindGauge, "Whether an upstream is in use; 0 while it is ejected after failures.", ofUpstreams(func(u *gateway.UpstreamCount, add func(labels string, value float64)) {
		add("", flag(u.Up))
	})},
	{"sluice_gateway_ejections_total", kindCounter, "Times that an upstream was ejected.", ofUpstreams(func(u *gateway.UpstreamCount, add func(labels string, value float64)) {
		add("", float64(u.Ejections))
	})},
	{"sluice_gateway_requests", kindGauge, "Requests in flight to an upstream, including WebSockets.", ofUpstreams(func(u *gateway.UpstreamCount, add func(labels string, value float64)) {
		add("", float64(u.InFlight))
	})},
	{"sluice_gateway_retries_total", kindCounter, "Retries: attempts after a request's first one.", func(s *scrape, out *samples) {
		for _, r := range s.API.Gateway.GatewayRoutes() {
			out.add("", fmt.Sprintf("route=%q", r.Route), float64(r.Retries))
		}
	}},
	{"sluice_gateway_websockets", kindGauge, "WebSockets open now.", func(s *scrape, out *samples) {
		for _, r := range s.API.Gateway.GatewayRoutes() {
			out.add("", fmt.Sprintf("route=%q", r.Route), float64(r.WebSockets))
		}
	}},

	{"sluice_grpc_calls_total", kindCounter, "Calls over gRPC by method and code, if gRPC is enabled.", func(s *scrape, out *samples) {
		if s.GRPC == nil {
			return
		}
		for _, c := range s.GRPC.Calls() {
			out.add("", fmt.Sprintf("method=%q,code=%q", c.Method, c.Code), float64(c.Count))
		}
	}},
	{"sluice_grpc_certificate_expiry_timestamp_seconds", kindGauge, "When the gRPC listener's certificate expires, in Unix time; 0 without TLS.", one(func(s *scrape) float64 {
		return s.GRPCCertificates.Expiry()
	})},
	{"sluice_grpc_certificate_failing", kindGauge, "Whether the listener's certificate files failed to load, so that the previous certificate is in use.", one(func(s *scrape) float64 {
		return flag(s.GRPCCertificates.Failing())
	})},

	{"sluice_limit_decisions_total", kindCounter, "Decisions by policy; a request that several policies refuse counts for each.", func(s *scrape, out *samples) {
		for _, d := range s.API.Edge.Live().Decisions() {
			out.outcomes(d.Policy, d.Admitted, d.Refused, d.Undecided)
		}
	}},
	{"sluice_limit_descriptors_unmatched_total", kindCounter, "Descriptors of Envoy's rate-limit service that passed because no rule counts them.", func(s *scrape, out *samples) {
		domain, entries := s.API.Checks.UnmatchedDescriptors()
		out.add("", `reason="domain"`, float64(domain))
		out.add("", `reason="entries"`, float64(entries))
	}},
	{"sluice_limit_shadow_decisions_total", kindCounter, "What shadow policies would have decided.", func(s *scrape, out *samples) {
		for _, d := range s.API.Edge.Live().ShadowCounts() {
			out.outcomes(d.Policy, d.Admitted, d.Refused, d.Undecided)
		}
	}},
	{"sluice_limit_decisions_waited_total", kindCounter, "Limit decisions that waited for a message from another node.", func(s *scrape, out *samples) {
		for _, d := range s.API.Edge.Live().Decisions() {
			out.add("", fmt.Sprintf("policy=%q", d.Policy), float64(d.Waited))
		}
	}},
	{"sluice_limit_wait_seconds", kindHistogram, "How long requests waited for another node; only requests that waited are counted.", func(s *scrape, out *samples) {
		if s.limit == nil {
			return
		}
		var sum uint64
		for i, bound := range limiter.WaitBounds {
			sum += s.stats.WaitTimes[i]
			out.add("_bucket", fmt.Sprintf("le=\"%g\"", bound.Seconds()), float64(sum))
		}
		sum += s.stats.WaitTimes[len(limiter.WaitBounds)]
		out.add("_bucket", `le="+Inf"`, float64(sum))
		out.add("_sum", "", s.stats.WaitTime.Seconds())
		out.add("_count", "", float64(sum))
	}},
	{"sluice_limit_waits_skipped_total", kindCounter, "Always 0: a busy node waits for shares too.", ofLimiter(func(s *limiter.Stats) uint64 { return s.WaitsSkipped })},
	{"sluice_limit_wait_timeouts_total", kindCounter, "Requests whose wait for another node timed out.", ofLimiter(func(s *limiter.Stats) uint64 { return s.WaitTimeouts })},

	{"sluice_limit_asks_sent_total", kindCounter, "Requests for shares (asks) sent to other nodes.", ofLimiter(func(s *limiter.Stats) uint64 { return s.Asks })},
	{"sluice_limit_asks_unanswered_total", kindCounter, "Requests for shares that had no reply after 5 ms.", ofLimiter(func(s *limiter.Stats) uint64 { return s.AsksUnanswered })},
	{"sluice_limit_asks_answered_total", kindCounter, "Requests for shares that this node replied to, whether or not it gave any units.", ofLimiter(func(s *limiter.Stats) uint64 { return s.AsksAnswered })},
	{"sluice_limit_answers_received_total", kindCounter, "Replies to this node's requests for shares, including late ones.", ofLimiter(func(s *limiter.Stats) uint64 { return s.Answers })},
	{"sluice_limit_given_units_total", kindCounter, "Units given to other nodes.", ofLimiter(func(s *limiter.Stats) uint64 { return s.UnitsGiven })},
	{"sluice_limit_received_units_total", kindCounter, "Units received from other nodes.", ofLimiter(func(s *limiter.Stats) uint64 { return s.UnitsReceived })},
	{"sluice_limit_sent_packets_total", kindCounter, "Packets for other nodes: counters (news), requests for shares and their replies (transfer).", byKind(func(s *limiter.Stats) (news, transfers uint64) {
		return s.GossipPackets, s.TransferPackets
	})},
	{"sluice_limit_sent_bytes_total", kindCounter, "Bytes in the limiter's packets for other nodes, before encryption.", byKind(func(s *limiter.Stats) (news, transfers uint64) {
		return s.GossipBytes, s.TransferBytes
	})},
	{"sluice_limit_received_packets_total", kindCounter, "Packets from other nodes that reached the limiter.", ofLimiter(func(s *limiter.Stats) uint64 { return s.PacketsReceived })},
	{"sluice_limit_received_bytes_total", kindCounter, "Bytes in the packets that reached the limiter.", ofLimiter(func(s *limiter.Stats) uint64 { return s.BytesReceived })},
	{"sluice_limit_refused_packets_total", kindCounter, "Packets that the limiter refused for an unknown version or an invalid format.", ofLimiter(func(s *limiter.Stats) uint64 { return s.PacketsRefused })},
	{"sluice_limit_foreign_packets_total", kindCounter, "Packets that reached the limiter but were meant for another node, or named the wrong sender.", ofLimiter(func(s *limiter.Stats) uint64 { return s.PacketsForeign })},

	{"sluice_limit_buckets", kindGauge, "Live buckets in memory.", ofLimiter(func(s *limiter.Stats) int { return s.Buckets })},
	{"sluice_limit_buckets_max", kindGauge, "Maximum number of buckets (limits.max_buckets); one customer may use half, and one policy by address a quarter.", one(func(s *scrape) float64 { return float64(s.Config.Limits.MaxBuckets) })},
	{"sluice_limit_overflow_cells", kindGauge, "Overflow cells, which several buckets share because there was no capacity for separate buckets.", ofLimiter(func(s *limiter.Stats) int { return s.OverflowCells })},
	{"sluice_limit_overflow_decisions_total", kindCounter, "Decisions made in an overflow cell: stricter, never more generous.", ofLimiter(func(s *limiter.Stats) uint64 { return s.OverflowDecisions })},
	{"sluice_limit_overflow_full_total", kindCounter, "Decisions that found no capacity for a bucket: the customer had filled its part, or the overflow cells were used up.", ofLimiter(func(s *limiter.Stats) uint64 { return s.OverflowFull })},
	{"sluice_limit_crowding_customers", kindGauge, "Customers who have no more capacity for buckets, debts or quotas on this node. sluice cluster status lists them.", func(s *scrape, out *samples) {
		if s.limit != nil {
			out.add("", "", float64(len(s.limit.Crowding())))
		}
	}},
	{"sluice_limit_debts", kindGauge, "Debts from charges after the response that this node knows, one for each bucket and node that owes.", ofLimiter(func(s *limiter.Stats) int { return s.Debts })},
	{"sluice_limit_debts_evicted_total", kindCounter, "Unpaid debts that this node dropped for lack of capacity.", ofLimiter(func(s *limiter.Stats) uint64 { return s.DebtsEvicted })},
	{"sluice_limit_priced_requests_total", kindCounter, "Requests to upstreams, counted once for each policy that reads its cost from the response.", func(s *scrape, out *samples) {
		out.add("", "", float64(s.API.Gateway.PricedRequests()))
	}},
	{"sluice_limit_unpriced_answers_total", kindCounter, "Responses that never arrived, were cut off or did not state a final cost, counted once for each policy that expects one.", func(s *scrape, out *samples) {
		out.add("", "", float64(s.API.Gateway.UnpricedAnswers()))
	}},
	{"sluice_limit_records_used", kindGauge, "Slots in use in the limiter's records file, which outlives the process.", ofLimiter(func(s *limiter.Stats) int { return s.RecordsUsed })},
	{"sluice_limit_records_max", kindGauge, "Total slots in the limiter's records file.", ofLimiter(func(s *limiter.Stats) int { return s.Records })},
	{"sluice_limit_mark_ahead_seconds", kindGauge, "How far the persisted mark is ahead of the clock; at 0 decisions stop.", func(s *scrape, out *samples) {
		if s.limit != nil {
			// The limiter reads the uncorrected clock. By the cluster's time, a clock that is behind would look like a failing disk.
			out.add("", "", float64(s.stats.MarkMillis-s.Clocks.Own().UnixMilli())/1000)
		}
	}},
	{"sluice_limit_mark_failing", kindGauge, "Whether the limiter's persisted mark cannot be written.", ofLimiter(func(s *limiter.Stats) int { return int(flag(s.MarkFailing)) })},
	{"sluice_limit_incarnation", kindGauge, "Starts of this node's limiter so far.", ofLimiter(func(s *limiter.Stats) uint64 { return s.Incarnation })},

	{"sluice_limit_overadmitted_total", kindCounter, "Units that the auditor found spent beyond a limit. Stays 0.", ofLimiter(func(s *limiter.Stats) uint64 { return s.Audit.Overadmitted })},
	{"sluice_limit_unused_ratio", kindGauge, "Fraction of the limit left unused in windows in which this node refused a request, averaged over the last five to ten minutes; 0 without such windows.", func(s *scrape, out *samples) {
		if s.limit == nil {
			return
		}
		a := s.stats.Audit
		out.add("", "", float64(a.RecentUnused)/1e6/float64(max(a.RecentContested, 1)))
	}},
	{"sluice_limit_contested_windows_total", kindCounter, "Windows in which this node refused a request, audited after their end.", ofLimiter(func(s *limiter.Stats) uint64 { return s.Audit.Contested })},
	{"sluice_limit_unused_windows_total", kindCounter, "Sum of the unused fractions of windows with a refusal; a wholly unused window counts 1.", func(s *scrape, out *samples) {
		if s.limit != nil {
			out.add("", "", float64(s.stats.Audit.Unused)/1e6)
		}
	}},
	{"sluice_limit_audited_windows_total", kindCounter, "Windows of buckets that the auditor summed up after their end.", ofLimiter(func(s *limiter.Stats) uint64 { return s.Audit.Windows })},
	{"sluice_limit_unaudited_windows_total", kindCounter, "Windows that the auditor skipped because of a restart, a refund, a changed limit or a node that left, or because it saw them too late.", ofLimiter(func(s *limiter.Stats) uint64 { return s.Audit.Skipped })},
}

// ofUpstreams reads what is counted by upstream.
func ofUpstreams(read func(u *gateway.UpstreamCount, add func(labels string, value float64))) func(*scrape, *samples) {
	return func(s *scrape, out *samples) {
		upstreams := s.API.Gateway.Upstreams()
		for i := range upstreams {
			u := &upstreams[i]
			read(u, func(labels string, value float64) {
				out.add("", fmt.Sprintf("route=%q,upstream=%q", u.Route, u.URL)+labels, value)
			})
		}
	}
}

func byKind(read func(*limiter.Stats) (news, transfers uint64)) func(*scrape, *samples) {
	return func(s *scrape, out *samples) {
		if s.limit == nil {
			return
		}
		news, transfers := read(&s.stats)
		out.add("", `kind="news"`, float64(news))
		out.add("", `kind="transfer"`, float64(transfers))
	}
}
