package peer

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"sluice/node/base/netname"
)

const (
	// maxDiscovered bounds the addresses of one entry. A longer answer cannot be a list of members.
	maxDiscovered = 64
	lookupTimeout = 2 * time.Second
)

// Discovery resolves the entries of initial_members and join. An entry is a host:port, or "srv:" and the name of an SRV record.
type Discovery struct {
	resolver *net.Resolver
}

// Endpoint is one address of an entry.
type Endpoint struct {
	Entry   string // as configured
	Address string // host:port to dial
}

// String returns the entry, with the address if that differs.
func (f Endpoint) String() string {
	if f.Entry == f.Address {
		return f.Address
	}
	return f.Entry + " at " + f.Address
}

// Expand resolves an entry to a sorted list. An SRV record gives the names of its targets. A host name gives its IP addresses.
func (d Discovery) Expand(ctx context.Context, entry string) ([]Endpoint, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var out []Endpoint
	if name, ok := netname.SRVName(entry); ok {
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

// ExpandAll expands several entries and skips those that fail.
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

// Numeric resolves a host:port to its first ip:port.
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

// IP resolves a host to its first address. memberlist does not accept names.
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

// OwnIP resolves the host that this node advertises. Among several addresses it prefers the IP family that the node listens on,
// and then an address that is not loopback.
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
