package porttest_test

import (
	"errors"
	"net"
	"syscall"
	"testing"

	"sluice/node/base/porttest"
)

// Linux chooses among some thousand ports, so without a hold these listeners get several of the closed ones.
func TestClosed_GoesToNoOtherListener(t *testing.T) {
	closed := map[string]bool{}
	for range 100 {
		closed[porttest.Closed(t)] = true
	}
	for range 1000 {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		if address := ln.Addr().String(); closed[address] {
			t.Errorf("another listener got %s", address)
		}
		if err := ln.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestClosed_RefusesUntilTheTestListens(t *testing.T) {
	address := porttest.Closed(t)
	if _, err := net.Dial("tcp", address); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("got %v, want a refused connection", err)
	}
	ln, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	if err := ln.Close(); err != nil {
		t.Fatal(err)
	}
}
