package local

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"

	"sluice/bench/apiclient"
)

// How far a node's other ports lie above that for clients in `sluice dev`.
const (
	peerOffset   = 10
	gossipOffset = 20
	adminOffset  = 30
)

// operatorHeader must be in each request to an admin listener that has no token.
const operatorHeader = "Sluice-Operator"

// Admin returns the address of the admin listener of node i, counted from 0.
func (c *Cluster) Admin(i int) string { return Address(c.port + adminOffset + i) }

// PeerAddresses returns all addresses at which the nodes reach each other.
func (c *Cluster) PeerAddresses() (addresses []string) {
	for i := range c.cfg.Nodes {
		addresses = append(addresses, Address(c.port+peerOffset+i), Address(c.port+gossipOffset+i))
	}
	return addresses
}

// Counter returns the sum of a metric over all nodes. name includes the labels, if it has any.
func (c *Cluster) Counter(ctx context.Context, name string) (sum float64, err error) {
	for i := range c.cfg.Nodes {
		value, err := c.metric(ctx, i, name)
		if err != nil {
			return 0, err
		}
		sum += value
	}
	return sum, nil
}

// Leader returns the node that leads, counted from 0.
func (c *Cluster) Leader(ctx context.Context) (leader int, err error) {
	err = c.Await(ctx, func() error {
		for leader = range c.cfg.Nodes {
			if leads, err := c.metric(ctx, leader, "sluice_raft_is_leader"); err != nil || leads == 1 {
				return err
			}
		}
		return errors.New("the cluster has no leader")
	})
	return leader, err
}

// metric returns a metric of node i.
func (c *Cluster) metric(ctx context.Context, i int, name string) (float64, error) {
	text, err := ReadAdmin(ctx, c.Admin(i), "/metrics")
	if err != nil {
		return 0, fmt.Errorf("read the metrics of node %d: %w", i+1, err)
	}
	match := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(name) + ` (\S+)$`).FindSubmatch(text)
	if match == nil {
		return 0, fmt.Errorf("node %d has no metric %s", i+1, name)
	}
	value, err := strconv.ParseFloat(string(match[1]), 64)
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", name, err)
	}
	return value, nil
}

// ReadAdmin returns what the admin listener at address serves at path. Any status but 2xx is an error.
func ReadAdmin(ctx context.Context, address, path string) ([]byte, error) {
	return callAdmin(ctx, http.MethodGet, address, path, nil)
}

// Operator calls the first node's admin listener. A load needs it for accounts that a check admits.
func (c *Cluster) Operator() apiclient.Operator {
	address := c.Admin(0)
	return apiclient.Operator{
		Name: address,
		Get:  func(ctx context.Context, path string) ([]byte, error) { return ReadAdmin(ctx, address, path) },
		Post: func(ctx context.Context, path string, in, out any) error {
			body, err := json.Marshal(in)
			if err != nil {
				return err
			}
			if body, err = callAdmin(ctx, http.MethodPost, address, path, body); err != nil || out == nil {
				return err
			}
			return json.Unmarshal(body, out)
		},
	}
}

func callAdmin(ctx context.Context, method, address, path string, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+address+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set(operatorHeader, "1")
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: requestTimeout}
	answer, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	if answer.StatusCode/100 != 2 {
		return nil, fmt.Errorf("%s returns %s", path, answer.Status)
	}
	return io.ReadAll(answer.Body)
}
