package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"sluice/bench/local"
)

const (
	linkName = "delay"
	linkMTU  = 65535 // about that of loopback, so that open connections can move to the link
)

// link delays the IP packets of some loopback ports. Rules route them into a TUN interface, and the link writes them back later.
// netem would do the same, but many virtual machines' kernels lack it.
type link struct {
	hold    atomic.Int64 // nanoseconds for each packet
	tun     *os.File
	running sync.WaitGroup
}

// openLink sets up the namespace from startIsolated.
func openLink(ctx context.Context) (*link, error) {
	loopback, err := net.InterfaceByName("lo")
	if err != nil {
		return nil, err
	}
	if loopback.Flags&net.FlagUp != 0 {
		return nil, errors.New("this network is in use, so its routes stay unchanged: run -table -only latency")
	}
	tun, err := openTUN()
	if err != nil {
		return nil, fmt.Errorf("create a TUN interface: %w", err)
	}
	// By default the table "local" comes before all rules, and only loopback may carry its addresses.
	err = runIP(ctx, "link set lo up", fmt.Sprintf("link set %s mtu %d up", linkName, linkMTU),
		"route add default dev "+linkName+" src 127.0.0.1 table 1", "rule add pref 2 lookup local", "rule del pref 0")
	for name, value := range map[string]string{"all/route_localnet": "1", "all/accept_local": "1", "all/rp_filter": "0", linkName + "/rp_filter": "0"} {
		err = errors.Join(err, os.WriteFile("/proc/sys/net/ipv4/conf/"+name, []byte(value), 0))
	}
	if err != nil {
		tun.Close()
		return nil, err
	}
	l := &link{tun: tun}
	l.running.Go(l.carry)
	return l, nil
}

func runIP(ctx context.Context, commands ...string) error {
	program, err := local.Find("ip", "iproute2")
	if err != nil {
		return err
	}
	for _, command := range commands {
		if _, err := outputOf(ctx, program, strings.Fields(command)...); err != nil {
			return err
		}
	}
	return nil
}

// delay sends all packets from and to these addresses over the link, both of TCP and of UDP.
func (l *link) delay(ctx context.Context, addresses ...string) error {
	var rules []string
	for _, address := range addresses {
		_, port, _ := net.SplitHostPort(address) // ip reports a missing port
		// "iif lo" selects what a process sends, and not what the link has written back.
		rules = append(rules, "rule add pref 1 iif lo sport "+port+" lookup 1", "rule add pref 1 iif lo dport "+port+" lookup 1")
	}
	return runIP(ctx, rules...)
}

func (l *link) carry() {
	type packet struct {
		data string
		due  time.Time
	}
	queue := make(chan packet, 4096)
	defer close(queue)
	l.running.Go(func() {
		for p := range queue {
			sleepUntil(p.due)
			_, _ = l.tun.WriteString(p.data) // it fails only after close
		}
	})
	buffer := make([]byte, linkMTU)
	for {
		n, err := l.tun.Read(buffer)
		if err != nil {
			return
		}
		queue <- packet{string(buffer[:n]), time.Now().Add(time.Duration(l.hold.Load()))}
	}
}

func (l *link) close() {
	l.tun.Close()
	l.running.Wait()
}

// calibrate makes a round trip to a delayed Redis take the wanted time. Waking the link takes a part of that time.
func (l *link) calibrate(ctx context.Context, redis string, want time.Duration) error {
	l.hold.Store(int64(want / 2))
	for range 3 {
		got, err := pingRedis(ctx, redis)
		if err != nil {
			return err
		}
		// The lower bound keeps a busy moment from removing the delay.
		l.hold.Store(max(l.hold.Load()+int64(want-got)/2, int64(want/4)))
	}
	return nil
}

// pingRedis returns the median time of a PING.
func pingRedis(ctx context.Context, address string) (time.Duration, error) {
	conn, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(ctx, "tcp", address)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	times, reply := make([]float64, 100), make([]byte, len("+PONG\r\n"))
	for i := range times {
		sent := time.Now()
		io.WriteString(conn, "PING\r\n") // after an error, the read fails too
		if _, err := io.ReadFull(conn, reply); err != nil {
			return 0, fmt.Errorf("measure the round trip: %w", err)
		}
		times[i] = float64(time.Since(sent))
	}
	return time.Duration(median(times)), nil
}
