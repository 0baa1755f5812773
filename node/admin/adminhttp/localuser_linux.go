package adminhttp

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
)

var errNoSocket = errors.New("no process on this machine has the connection open")

// loopbackUser returns the user who opened the other end of a TCP connection within this network namespace. It reads /proc/net,
// because the shipped systemd unit forbids netlink sockets.
func loopbackUser(conn net.Conn) (uid int, err error) {
	client, clientErr := netip.ParseAddrPort(conn.RemoteAddr().String())
	server, serverErr := netip.ParseAddrPort(conn.LocalAddr().String())
	if err := errors.Join(clientErr, serverErr); err != nil {
		return 0, err
	}
	// The kernel prints its table page by page, and can skip a row if another socket closes meanwhile.
	for range 3 {
		uid, err = socketOwner(client, server)
		if !errors.Is(err, errNoSocket) {
			break
		}
	}
	if err != nil {
		return 0, err
	}
	// A caller could send its request, reset the connection, and hope that root's next connection gets the same port.
	// An empty write sends nothing, and fails after a reset.
	if _, err := conn.Write(nil); err != nil {
		return 0, errNoSocket
	}
	if uid == os.Geteuid() && standsForOthers(uid) {
		return 0, errors.New("the node's user namespace shows all outside users as the node's own")
	}
	return uid, nil
}

// socketOwner returns the user of the socket with these two addresses.
func socketOwner(local, remote netip.AddrPort) (uid int, err error) {
	from, to := local.Addr().As16(), remote.Addr().As16()
	if local.Addr().Unmap().Is4() {
		uid, err = findSocket("/proc/net/tcp", procAddress(from[12:], local.Port()), procAddress(to[12:], remote.Port()))
		if !errors.Is(err, errNoSocket) {
			return uid, err
		}
		// Some clients, such as Java's, reach IPv4 addresses through IPv6 sockets.
	}
	uid, err = findSocket("/proc/net/tcp6", procAddress(from[:], local.Port()), procAddress(to[:], remote.Port()))
	if errors.Is(err, fs.ErrNotExist) { // a kernel without IPv6
		return 0, errNoSocket
	}
	return uid, err
}

// procAddress formats an address as /proc/net does: in words of four bytes, each in the machine's byte order.
func procAddress(ip []byte, port uint16) string {
	var text []byte
	for word := range slices.Chunk(ip, 4) {
		text = fmt.Appendf(text, "%08X", binary.NativeEndian.Uint32(word))
	}
	return fmt.Sprintf("%s:%04X", text, port)
}

// findSocket returns the user in the table's row with these two addresses, or errNoSocket.
func findSocket(table, local, remote string) (uid int, err error) {
	const localColumn, remoteColumn, userColumn, inodeColumn = 1, 2, 7, 9
	file, err := os.Open(table)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	rows := bufio.NewScanner(file)
	for rows.Scan() {
		row := strings.Fields(rows.Text())
		if len(row) <= inodeColumn || row[localColumn] != local || row[remoteColumn] != remote {
			continue
		}
		// A closed socket has no inode, and shows the user 0. Without this, whoever hangs up quickly would be root.
		if row[inodeColumn] != "0" {
			return strconv.Atoi(row[userColumn])
		}
	}
	if err := rows.Err(); err != nil {
		return 0, err
	}
	return 0, errNoSocket
}

// standsForOthers reports whether the kernel may show other users under this id. A user namespace, such as that of systemd's
// PrivateUsers, shows each user that it does not map as 65534.
func standsForOthers(uid int) bool {
	if uid != 65534 {
		return false
	}
	mapped, err := os.ReadFile("/proc/self/uid_map")
	return err != nil || !slices.Equal(strings.Fields(string(mapped)), []string{"0", "0", "4294967295"})
}
