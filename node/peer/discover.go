package peer

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"sluice/node/config"
)

// Discovery: what initial_members and join name is looked up anew for each try, and again whenever a member is lost, since
// addresses behind names change and names are all that stays.
const (
	// maxDiscovered bounds the addresses of one entry; more are no list of members.
	maxDiscovered = 64
	lookupTimeout = 2 * time.Second
)

// Discovery looks entries up.
type Discovery struct {
	resolver *net.Resolver
}

// Endpoint is one address of an entry.
type Endpoint struct {
	Entry   string // as configured
	Address string // host:port to dial
}

// String names the entry and, where they differ, the address.
func (f Endpoint) String() string {
	if f.Entry == f.Address {
		return f.Address
	}
	return f.Entry + " at " + f.Address
}

// Expand lists what an entry stands for now: each target of an SRV record under its own name, which is dialled as it is, and each
// address of a host name. A list is sorted.
func (d Discovery) Expand(ctx context.Context, entry string) ([]Endpoint, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var out []Endpoint
	if name, ok := config.SRVName(entry); ok {
		_, records, err := d.resolver.LookupSRV(ctx, "", "", name)
		if err != nil {
			return nil, fmt.Errorf("look up %s: %w", entry, err)
		}
		for _, r := range records {
			out = append(out, Endpoint{Entry: entry, Address: net.JoinHostPort(strings.TrimSuffix(r.Target, "."), fmt.Sprint(r.Port))})
		}
	} else {
		host, port, err := net.SplitHostPort(entry)
		if err != nil {
			return nil, fmt.Errorf("look up %s: %w", entry, err)
		}
		if _, err := netip.ParseAddr(host); err == nil {
			return []Endpoint{{Entry: entry, Address: entry}}, nil
		}
		ips, err := d.resolver.LookupNetIP(ctx, "ip", host)
		if err != nil {
			return nil, fmt.Errorf("look up %s: %w", entry, err)
		}
		for _, ip := range ips {
			out = append(out, Endpoint{Entry: entry, Address: net.JoinHostPort(ip.Unmap().String(), port)})
		}
	}
	slices.SortFunc(out, func(a, b Endpoint) int { return strings.Compare(a.Address, b.Address) })
	out = slices.Compact(out)
	if len(out) > maxDiscovered {
		return nil, fmt.Errorf("look up %s: %d addresses, at most %d", entry, len(out), maxDiscovered)
	}
	return out, nil
}

// ExpandAll is Expand of several entries; what cannot be looked up is left out.
func (d Discovery) ExpandAll(ctx context.Context, entries []string) []Endpoint {
	var out []Endpoint
	for _, entry := range entries {
		list, err := d.Expand(ctx, entry)
		if err != nil {
			continue
		}
		out = append(out, list...)
	}
	return out
}

// Numeric is address with its host looked up, for those who know no names.
func (d Discovery) Numeric(ctx context.Context, address string) (string, error) {
	list, err := d.Expand(ctx, address)
	if err != nil {
		return "", err
	}
	if len(list) == 0 {
		return "", fmt.Errorf("look up %s: no address", address)
	}
	return list[0].Address, nil
}

// IP turns a host into an address; memberlist knows no names.
func (d Discovery) IP(host string) (net.IP, error) {
	if ip := net.ParseIP(host); ip != nil {
		return ip, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	ips, err := d.resolver.LookupIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	return ips[0], nil
}

// OwnIP is the address that a node says it has. A name may lead to several: peers can use none of loopback, and none of a kind that the node
// does not listen on.
func (d Discovery) OwnIP(host string, listens net.IP) (net.IP, error) {
	if ip := net.ParseIP(host); ip != nil {
		return ip, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	ips, err := d.resolver.LookupIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	use := func(ip net.IP) int {
		n := 0
		if listens.To4() == nil || ip.To4() != nil {
			n += 2
		}
		if !ip.IsLoopback() && !ip.IsUnspecified() {
			n++
		}
		return n
	}
	return slices.MaxFunc(ips, func(a, b net.IP) int { return use(a) - use(b) }), nil
}
