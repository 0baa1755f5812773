package limitcli

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/raftfsm/base/textfile"
)

// maxListBytes is enough for the longest list that a call takes, with a long comment on each line.
const maxListBytes = 8 << 20

// networkList is the networks that a command line names.
type networkList struct {
	Networks []string `arg:"" optional:"" name:"network" help:"IPv4 or IPv6 addresses, or prefixes as in 203.0.113.0/24."`
	File     string   `placeholder:"FILE" help:"A file with a network at the start of each line, or CSV with a column named ip or network; - for standard input."`
}

// single reports whether the command line names one network itself.
func (l *networkList) single() bool { return len(l.Networks) == 1 && l.File == "" }

// read returns the networks of the arguments and the file. There is at least one.
func (l *networkList) read(env shell.Env) (list []netip.Prefix, err error) {
	if l.File != "" {
		if list, err = readNetworks(env, l.File); err != nil {
			return nil, shell.Usagef("%s: %v", l.File, err)
		}
	}
	for _, text := range l.Networks {
		network, err := parseAsWritten(text)
		if err != nil {
			return nil, shell.Usagef("the network %v", err)
		}
		list = append(list, network)
	}
	dropHostBits(env.Stderr, list)
	if len(list) == 0 {
		return nil, shell.Usagef("name a network, or a file of them with --file")
	}
	if list, err = adminapi.DistinctNetworks(list); err != nil {
		return nil, shell.Usagef("the networks %v", err)
	}
	return list, nil
}

// parseAsWritten is [adminapi.ParseNetwork], but keeps the host bits of a prefix such as 192.0.2.7/24.
func parseAsWritten(text string) (netip.Prefix, error) {
	network, err := adminapi.ParseNetwork(text)
	if err != nil {
		return network, err
	}
	if written, err := netip.ParsePrefix(text); err == nil {
		address := written.Addr()
		if network.Addr().Is4() {
			address = address.Unmap()
		}
		network = netip.PrefixFrom(address, network.Bits())
	}
	return network, nil
}

// refuseTypos refuses an argument such as 192.0.2.7/2, which is far more likely a mistyped /32 than a quarter of all addresses.
// A file is not checked, because one line must not stop a daily list.
func (l *networkList) refuseTypos() error {
	const widest = 8
	for _, text := range l.Networks {
		if n, err := parseAsWritten(text); err == nil && n != n.Masked() && n.Bits() < widest {
			return shell.Usagef("%s would block all of %s: give that network if you mean it, or %s for one address", text, n.Masked(), n.Addr())
		}
	}
	return nil
}

// dropHostBits masks the networks in list, and tells notices of the widest one that had host bits.
func dropHostBits(notices io.Writer, list []netip.Prefix) {
	var changed []netip.Prefix
	for i, network := range list {
		list[i] = network.Masked()
		if list[i] != network {
			changed = append(changed, network)
		}
	}
	if changed == nil {
		return
	}
	widest := slices.MinFunc(changed, func(a, b netip.Prefix) int { return a.Bits() - b.Bits() })
	fmt.Fprintf(notices, "sluice: %s has host bits, and is read as %s\n", widest, widest.Masked())
	if len(changed) > 1 {
		fmt.Fprintf(notices, "sluice: further networks that are read without their host bits: %d\n", len(changed)-1)
	}
}

func readNetworks(env shell.Env, path string) ([]netip.Prefix, error) {
	file, _, err := shell.OpenInput(env, path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, maxListBytes+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxListBytes {
		return nil, fmt.Errorf("is longer than %d MiB: split it", maxListBytes>>20)
	}
	if text, err = textfile.Decode(text); err != nil {
		return nil, err
	}
	var list []netip.Prefix
	if table, ok := findTable(string(text)); ok {
		list, err = table.networks(env.Stderr)
	} else {
		list, err = parseLines(string(text))
	}
	if err == nil && list == nil {
		err = errors.New("has no networks")
	}
	return list, err
}

// parseLines reads the first word of each line. Published lists add comments and further columns.
func parseLines(text string) (list []netip.Prefix, err error) {
	for i, line := range strings.Split(text, "\n") {
		words := wordsOf(line)
		heads := list == nil && isHeader(line)
		if len(words) == 0 || heads {
			continue
		}
		network, err := parseEntry(words)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
		list = append(list, network)
	}
	return list, nil
}

// wordsOf returns the words of a line or a cell that come before its comment.
func wordsOf(text string) []string {
	text, _, _ = strings.Cut(strings.TrimSpace(text), "#")
	text, _, _ = strings.Cut(text, "//")
	if strings.HasPrefix(text, ";") {
		return nil
	}
	return strings.FieldsFunc(text, separates)
}

func separates(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(",;\"'\ufeff", r) }

// parseEntry returns the network in the first word, with its host bits. It fails if another word may belong to that network.
func parseEntry(words []string) (netip.Prefix, error) {
	network, err := parseAsWritten(words[0])
	if err != nil {
		return network, fmt.Errorf("the network %w; a comment begins with #", err)
	}
	for _, word := range words[1:] {
		if extends(network, word) {
			return network, fmt.Errorf("%.60q may be a mask, the end of a range or another network: "+
				"write one prefix on each line, as in 203.0.113.0/24, and begin a comment with #", word)
		}
	}
	return network, nil
}

func isNetwork(text string) bool {
	_, err := adminapi.ParseNetwork(text)
	return err == nil
}

// extends reports whether a further field of a line may name more addresses. Ignoring it would block too few.
func extends(network netip.Prefix, field string) bool {
	if isNetwork(strings.TrimLeft(field, "-–")) {
		return true
	}
	// Lower numbers are taken for the scores that some lists have.
	const shortestPrefix = 8
	bits, err := strconv.Atoi(strings.TrimPrefix(field, "/"))
	if err != nil || !network.IsSingleIP() {
		return false
	}
	address := network.Addr()
	return field[0] == '/' || bits >= shortestPrefix && bits < network.Bits() && netip.PrefixFrom(address, bits).Masked().Addr() == address
}
