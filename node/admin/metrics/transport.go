package metrics

import (
	"fmt"

	"sluice/node/cluster/peer"
)

// transportMetrics describe the traffic between nodes, including refused connections and packets.
var transportMetrics = []metric{
	{"sluice_peer_connections_refused_total", kindCounter, "Refused connections to the peer listener, by reason.", func(s *scrape, out *samples) {
		out.refusals(s.network.RefusedAccepts)
	}},
	{"sluice_peer_dials_refused_total", kindCounter, "Connections to peers whose handshake failed, by reason.", func(s *scrape, out *samples) {
		out.refusals(s.network.RefusedDials)
	}},
	{"sluice_peer_certificate_expiry_timestamp_seconds", kindGauge, "When this node's peer certificate expires, in Unix time; 0 if nodes derive their certificates.", one(func(s *scrape) float64 {
		return s.network.CertificateExpiry
	})},
	{"sluice_peer_authority_expiry_timestamp_seconds", kindGauge, "When the authority of this node's peer certificate expires, in Unix time; 0 if nodes derive their certificates.", one(func(s *scrape) float64 {
		return s.network.AuthorityExpiry
	})},
	{"sluice_peer_certificate_failing", kindGauge, "Whether the peer certificate files failed to load, so that the previous ones are in use.", one(func(s *scrape) float64 {
		return flag(s.network.CertificateFailing)
	})},
	{"sluice_gossip_packets_replayed_total", kindCounter, "Replayed packets: exact copies of one of the last 65,536 (these are dropped), or repeats of a limiter's packet number.", one(func(s *scrape) float64 {
		return float64(s.gossip.Replayed)
	})},
	{"sluice_gossip_packets_oversized_total", kindCounter, "Packets dropped because they were empty or longer than any that a node sends.", one(func(s *scrape) float64 {
		return float64(s.gossip.Oversized)
	})},
	{"sluice_gossip_streams_strange_total", kindCounter, "Streams that were made without the cluster's keys, meant for another cluster, or cut off.", one(func(s *scrape) float64 {
		return float64(s.gossip.ForeignStreams)
	})},
	{"sluice_gossip_streams_cut_total", kindCounter, "Streams closed because they were longer than any that a node sends.", one(func(s *scrape) float64 {
		return float64(s.gossip.CutStreams)
	})},
	{"sluice_gossip_keyring_version", kindGauge, "Version of the keyring in force on this node; 0 for the key that is derived from the cluster secret.", one(func(s *scrape) float64 {
		return float64(s.Keyring.Version())
	})},
	{"sluice_gossip_keyring_newest_version", kindGauge, "Newest version of the keyring replicated to this node. If it differs from the version in force, the node may soon be unable to read the others' packets.", one(func(s *scrape) float64 {
		return float64(s.FSM.GossipKeyring().Version)
	})},
}

// refusals writes a sample for each reason.
func (o *samples) refusals(list []peer.RefusalCount) {
	for _, r := range list {
		o.add("", fmt.Sprintf("reason=%q", r.Reason), float64(r.Count))
	}
}
