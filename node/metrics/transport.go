package metrics

import (
	"fmt"

	"sluice/node/peer"
)

// What is told of the traffic between nodes, and of strangers who reach for it.
var transportMetrics = []metric{
	{"sluice_peer_connections_refused_total", kindCounter, "Connections to the peer listener that were not let in, by reason.", func(s *scrape, out *samples) {
		out.refusals(s.network.RefusedAccepts)
	}},
	{"sluice_peer_dials_refused_total", kindCounter, "Connections to peers that came to nothing in their handshake, by reason.", func(s *scrape, out *samples) {
		out.refusals(s.network.RefusedDials)
	}},
	{"sluice_peer_certificate_expiry_timestamp_seconds", kindGauge, "When this node's certificate for its peers ends, in Unix time; 0 where nodes derive theirs.", one(func(s *scrape) float64 {
		return s.network.CertificateEnds
	})},
	{"sluice_peer_authority_expiry_timestamp_seconds", kindGauge, "When the authority of this certificate ends, in Unix time; 0 where nodes derive theirs.", one(func(s *scrape) float64 {
		return s.network.AuthorityEnds
	})},
	{"sluice_peer_certificate_failing", kindGauge, "Whether its files hold nothing that could be used, so that older ones are.", one(func(s *scrape) float64 {
		return flag(s.network.CertificateFailing)
	})},
	{"sluice_gossip_packets_replayed_total", kindCounter, "Packets that came before: byte for byte within the last 65,536, which are dropped, or by the number that the limiter gave them.", one(func(s *scrape) float64 {
		return float64(s.gossip.Replayed)
	})},
	{"sluice_gossip_packets_oversized_total", kindCounter, "Packets dropped that are empty or longer than any of a node.", one(func(s *scrape) float64 {
		return float64(s.gossip.Oversized)
	})},
	{"sluice_gossip_streams_strange_total", kindCounter, "Streams that were made without the cluster's keys, or for another cluster, or broke off.", one(func(s *scrape) float64 {
		return float64(s.gossip.StrangeStreams)
	})},
	{"sluice_gossip_streams_cut_total", kindCounter, "Streams ended since they were longer than any of a node.", one(func(s *scrape) float64 {
		return float64(s.gossip.CutStreams)
	})},
	{"sluice_gossip_keyring_version", kindGauge, "Version of the keyring that this node goes by; 0 for the key that is derived from the cluster secret.", one(func(s *scrape) float64 {
		return float64(s.Keyring.Version())
	})},
	{"sluice_gossip_keyring_newest_version", kindGauge, "The newest version applied here; another than the one before, and the node may not read the others for long.", one(func(s *scrape) float64 {
		return float64(s.FSM.GossipKeyring().Version)
	})},
}

// refusals writes a sample for each reason.
func (o *samples) refusals(list []peer.RefusalCount) {
	for _, r := range list {
		o.add("", fmt.Sprintf("reason=%q", r.Reason), float64(r.Count))
	}
}
