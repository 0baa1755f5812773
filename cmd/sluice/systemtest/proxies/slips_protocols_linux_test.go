package proxies

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/fcgi"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// This file has the application behind a proxy with a slip, in each protocol that nginx speaks.

// protocolPorts says where the application listens for each of nginx's modules besides proxy.
var protocolPorts = map[string]int{"grpc": 9000, "fastcgi": 9001, "uwsgi": 9002, "scgi": 9003}

// protocolLocations returns a protected location below /open for each protocol.
func protocolLocations() (locations string) {
	for protocol, port := range protocolPorts {
		parameters := "include /etc/nginx/" + protocol + "_params;"
		if protocol == "grpc" {
			parameters = ""
		}
		locations += fmt.Sprintf("location /open/%s { %s include nginx-location.conf; %[1]s_pass %[3]s; } ", protocol, parameters, harness.LoopbackAt(port))
	}
	return locations
}

// forgery returns a request that may pass, but succeeds only if one of its forged headers arrives.
func forgery(path string) harness.Request {
	return harness.Request{Method: "GET", Path: path + "?forged", Header: mapWith(forgedHeaders(), "Authorization", "Bearer spoofed")}
}

// preflightWithBody returns a request that succeeds only if its body arrives.
func preflightWithBody(path string) harness.Request {
	return harness.Request{Method: "OPTIONS", Path: path, Raw: "{}", Header: map[string]string{"Origin": "https://web.example", "Access-Control-Request-Method": "POST"}}
}

// slipStatus returns the application's status for the target and headers of a request.
func slipStatus(head string) int {
	if strings.Contains(head, "?forged") && !strings.Contains(head, "spoofed") {
		return http.StatusNotFound
	}
	return http.StatusOK
}

func slipApplication(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Has("body") && r.ContentLength == 0 {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	w.WriteHeader(slipStatus(fmt.Sprint(r.URL, r.Header)))
}

// serveProtocols serves the application in the caller's network, in all protocols that are not HTTP.
func serveProtocols(t *testing.T) {
	t.Helper()
	listen := func(protocol string) net.Listener {
		listener, err := net.Listen("tcp", harness.LoopbackAt(protocolPorts[protocol]))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { listener.Close() })
		return listener
	}
	go fcgi.Serve(listen("fastcgi"), http.HandlerFunc(slipApplication))
	go serveVariables(listen("uwsgi"), func(r io.Reader) int {
		var header [4]byte
		io.ReadFull(r, header[:])
		return int(header[1]) | int(header[2])<<8
	})
	go serveVariables(listen("scgi"), func(r io.Reader) (n int) {
		fmt.Fscanf(r, "%d:", &n)
		return n + len(",")
	})
}

// serveVariables serves a protocol whose requests begin with the length of their variables. length reads that.
func serveVariables(listener net.Listener, length func(io.Reader) int) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		conn.SetDeadline(time.Now().Add(fullPatience))
		r := bufio.NewReader(conn)
		variables := make([]byte, length(r))
		if _, err := io.ReadFull(r, variables); err == nil {
			fmt.Fprintf(conn, "Status: %d\r\n\r\n", slipStatus(string(variables)))
		}
		conn.Close()
	}
}
