package benchcli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/load"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/admin/history"
	"sluice/node/adminapi"
	"sluice/node/base/netname"
	"sluice/node/secret"
)

// benchDefaultTargets are the nodes of `sluice dev`.
var benchDefaultTargets = []string{"http://127.0.0.1:8080", "http://127.0.0.1:8081", "http://127.0.0.1:8082"}

// benchClusterFlags say which cluster is measured.
type benchClusterFlags struct {
	Admin     []string `placeholder:"ADDR" help:"Admin listener of a node: host:port, https://host:port or unix:/path. With it, the bench finds all nodes and creates its own keys. The token comes from SLUICE_ADMIN__TOKEN."`
	AdminCA   string   `name:"admin-ca" placeholder:"FILE" help:"CA certificates (PEM) for verifying the listener; implies https."`
	AdminCert string   `placeholder:"FILE" help:"Client certificate (PEM), if the listener requires one."`
	AdminKey  string   `placeholder:"FILE" help:"Private key (PEM) for --admin-cert."`
	Target    []string `placeholder:"URL" help:"Base URL of a load balancer, or of a node; repeat for each node (default: all nodes that --admin knows, otherwise ${benchTargets}, the nodes of sluice dev)."`
	CA        string   `name:"ca" placeholder:"FILE" help:"CA certificates (PEM) for verifying the targets, instead of the system's."`
	Insecure  bool     `help:"Accept any certificate from the targets."`
}

// benchCluster is how a measurement reaches the cluster.
type benchCluster struct {
	targets   []string
	apiHost   string
	trust     apiclient.Trust
	operators []load.Operator
}

// cluster reads the flags, and asks the first admin listener for what they leave open.
func (f *benchClusterFlags) cluster(ctx context.Context, env shell.Env) (c benchCluster, err error) {
	if len(f.Admin) == 0 && f.AdminCA+f.AdminCert+f.AdminKey != "" {
		return c, shell.Usagef("--admin-ca, --admin-cert and --admin-key: need --admin")
	}
	if len(f.Admin) == 0 && env.Variable("SLUICE_ADMIN") != "" {
		shell.Warn(env, "the bench ignores SLUICE_ADMIN, so that it loads no cluster by accident: pass --admin to measure that one")
	}
	if c.trust, err = f.trust(); err != nil {
		return c, err
	}
	for _, address := range f.Admin {
		one := adminclient.Flags{Admin: address, AdminCA: f.AdminCA, AdminCert: f.AdminCert, AdminKey: f.AdminKey}
		client, err := one.Client(env)
		if err != nil {
			return c, err
		}
		if c.operators == nil {
			tellOfLeftovers(ctx, env, client)
		}
		c.operators = append(c.operators, operator(client))
	}
	c.targets = f.Target
	if len(c.operators) == 0 {
		if len(c.targets) == 0 {
			c.targets = slices.Clone(benchDefaultTargets)
		}
		return c, nil
	}
	nodes, err := listNodes(ctx, c.operators[0])
	switch {
	case len(c.targets) > 0: // the listener need not serve more than metrics
	case err != nil:
		return c, fmt.Errorf("find the nodes: %w", err)
	default:
		if c.targets, err = targetsOf(nodes, onThisMachine(f.Admin[0])); err != nil {
			return c, fmt.Errorf("%w: specify the nodes to measure with --target", err)
		}
		c.trust.ServerName, err = certifiedDomain(ctx, c.operators[0])
		if err != nil {
			return c, fmt.Errorf("find the nodes' domains: %w", err)
		}
	}
	c.apiHost = apiHost(nodes, c.targets)
	return c, nil
}

// readAdmin decodes the response to a GET request.
func readAdmin[Response any](ctx context.Context, o load.Operator, path string) (response Response, err error) {
	ctx, cancel := context.WithTimeout(ctx, adminclient.DefaultTimeout)
	defer cancel()
	text, err := o.Get(ctx, path)
	if err == nil {
		err = json.Unmarshal(text, &response)
	}
	return response, err
}

func listNodes(ctx context.Context, o load.Operator) ([]history.Node, error) {
	figures, err := readAdmin[struct{ Nodes []history.Node }](ctx, o, adminapi.GetFigures.Endpoint.Path()+"?series=cpu_cores")
	return figures.Nodes, err
}

// certifiedDomain returns a name for which every node has an automatic certificate, or "". The bench still connects to each
// node's address, because the name may lead to a load balancer.
func certifiedDomain(ctx context.Context, o load.Operator) (string, error) {
	status, err := readAdmin[struct{ Domains []adminapi.Domain }](ctx, o, adminapi.GetCluster.Endpoint.Path())
	for _, d := range status.Domains {
		if d.ExpiresAt != nil && d.ExpiresAt.After(time.Now()) {
			return d.Name, nil
		}
	}
	return "", err
}

// targetsOf returns the URLs of all nodes. local is true if the admin listener is on this machine.
func targetsOf(nodes []history.Node, local bool) (targets []string, err error) {
	for _, n := range nodes {
		switch {
		case !n.Answered:
			return nil, fmt.Errorf("the node %s does not respond (%s)", n.Name, n.Error)
		case n.URL == "":
			return nil, fmt.Errorf("the release of the node %s does not report its address", n.Name)
		case slices.Contains(targets, n.URL), onThisMachine(n.URL) && !local:
			return nil, fmt.Errorf("the node %s listens at %s, which only its own machine can reach", n.Name, n.URL)
		}
		targets = append(targets, n.URL)
	}
	return targets, nil
}

// onThisMachine reports whether host:port, a URL or unix:/path is a local address.
func onThisMachine(address string) bool {
	if u, err := url.Parse(address); err == nil && u.Host != "" {
		address = u.Host
	}
	return strings.HasPrefix(address, "unix:") || adminclient.Loopback(address)
}

// apiHost returns a host on which the nodes serve Sluice's API, or "" if they do so on the targets' hosts. On other hosts, a route
// would take the bench's calls to the application.
func apiHost(nodes []history.Node, targets []string) string {
	var hosts []string
	for _, n := range nodes {
		hosts = append(hosts, netname.HTTPHosts(n.APIHosts)...)
	}
	for _, target := range targets {
		if u, err := url.Parse(target); err == nil && len(hosts) > 0 && !slices.Contains(hosts, strings.ToLower(u.Hostname())) {
			return hosts[0]
		}
	}
	return ""
}

// operator lets package bench call an admin listener.
func operator(client *adminclient.Client) load.Operator {
	client = client.Quiet() // the warnings are about the bench's temporary organization, which the operator cannot act on
	return load.Operator{
		Name: client.Name,
		Get: func(ctx context.Context, path string) ([]byte, error) {
			answer, err := client.Send(ctx, adminapi.Endpoint{Pattern: http.MethodGet + " " + path}, nil, "", http.NoBody)
			if err != nil {
				return nil, err
			}
			defer answer.Close()
			return io.ReadAll(io.LimitReader(answer, adminclient.MaxAnswer))
		},
		Post: func(ctx context.Context, path string, in, out any) error {
			return client.Do(ctx, adminapi.Endpoint{Pattern: http.MethodPost + " " + path}, nil, in, out)
		},
	}
}

func (f *benchClusterFlags) trust() (t apiclient.Trust, err error) {
	t.Insecure = f.Insecure
	if f.CA == "" {
		return t, nil
	}
	if f.Insecure {
		return t, shell.Usagef("--ca and --insecure exclude each other")
	}
	t.Roots, err = secret.LoadPool(f.CA)
	if err != nil {
		return t, shell.Usagef("--ca: %v", err)
	}
	return t, nil
}
