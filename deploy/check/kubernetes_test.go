package check_test

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	policy "k8s.io/api/policy/v1"
	"sigs.k8s.io/yaml"
)

// manifests are what the chart makes, strictly decoded.
type manifests struct {
	accounts map[string]core.ServiceAccount
	configs  map[string]core.ConfigMap
	services map[string]core.Service
	sets     map[string]apps.StatefulSet
	budgets  map[string]policy.PodDisruptionBudget
	policies map[string]networking.NetworkPolicy
}

func decode[T any](t *testing.T, text []byte, into map[string]T) {
	t.Helper()
	var head struct{ Metadata struct{ Name string } }
	if err := yaml.Unmarshal(text, &head); err != nil {
		t.Fatal(err)
	}
	var v T
	if err := yaml.UnmarshalStrict(text, &v); err != nil {
		t.Errorf("%s: %v", head.Metadata.Name, err)
	}
	if _, twice := into[head.Metadata.Name]; twice {
		t.Errorf("%s is there twice", head.Metadata.Name)
	}
	into[head.Metadata.Name] = v
}

func readManifests(t *testing.T, values ...string) manifests {
	t.Helper()
	text, err := exec.Command("helm", append([]string{"template", "any-name", "../helm", "--namespace", "sluice"}, values...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("helm template: %v\n%s", err, text)
	}
	m := manifests{map[string]core.ServiceAccount{}, map[string]core.ConfigMap{}, map[string]core.Service{}, map[string]apps.StatefulSet{},
		map[string]policy.PodDisruptionBudget{}, map[string]networking.NetworkPolicy{}}
	for document := range bytes.SplitSeq(text, []byte("\n---\n")) {
		var head struct {
			APIVersion, Kind string
			Metadata         struct{ Namespace string }
		}
		if err := yaml.Unmarshal(document, &head); err != nil {
			t.Fatal(err)
		}
		switch kind := head.APIVersion + " " + head.Kind; kind {
		case " ": // comments alone
			continue
		case "v1 ServiceAccount":
			decode(t, document, m.accounts)
		case "v1 ConfigMap":
			decode(t, document, m.configs)
		case "v1 Service":
			decode(t, document, m.services)
		case "apps/v1 StatefulSet":
			decode(t, document, m.sets)
		case "policy/v1 PodDisruptionBudget":
			decode(t, document, m.budgets)
		case "networking.k8s.io/v1 NetworkPolicy":
			decode(t, document, m.policies)
		default:
			t.Errorf("a %s, which nothing here checks", kind)
		}
		if head.Metadata.Namespace != "sluice" {
			t.Errorf("a %s in the namespace %q", head.Kind, head.Metadata.Namespace)
		}
	}
	return m
}

// TestKubernetes looks whether the objects fit together, which no schema says.
func TestKubernetes(t *testing.T) {
	m := readManifests(t)
	set, ok := m.sets["sluice"]
	if !ok {
		t.Fatal("no StatefulSet")
	}
	labels := set.Spec.Template.Labels
	selects := func(what string, selector map[string]string) {
		t.Helper()
		for k, v := range selector {
			if labels[k] != v {
				t.Errorf("%s selects %s=%s, and the pods have %v", what, k, v, labels)
			}
		}
		if len(selector) == 0 {
			t.Errorf("%s selects everything", what)
		}
	}
	selects("the StatefulSet", set.Spec.Selector.MatchLabels)
	selects("the PodDisruptionBudget", m.budgets["sluice"].Spec.Selector.MatchLabels)
	selects("the NetworkPolicy", m.policies["sluice"].Spec.PodSelector.MatchLabels)
	if b := m.budgets["sluice"].Spec.MaxUnavailable; b == nil || b.IntValue() != 1 {
		t.Error("more than one node may be taken away at a time")
	}
	pod := set.Spec.Template.Spec
	if len(pod.Containers) != 1 {
		t.Fatalf("%d containers", len(pod.Containers))
	}
	c := pod.Containers[0]
	ports := make(map[string]core.ContainerPort)
	for _, p := range c.Ports {
		ports[p.Name] = p
	}
	for name, s := range m.services {
		selects("the Service "+name, s.Spec.Selector)
		for _, p := range s.Spec.Ports {
			target, ok := ports[p.TargetPort.StrVal]
			if protocol := cmp.Or(p.Protocol, core.ProtocolTCP); !ok || protocol != cmp.Or(target.Protocol, core.ProtocolTCP) {
				t.Errorf("the port %s of the Service %s goes to %v, which the container does not have", p.Name, name, p.TargetPort)
			}
		}
	}
	headless := m.services[set.Spec.ServiceName]
	if headless.Spec.ClusterIP != core.ClusterIPNone || !headless.Spec.PublishNotReadyAddresses {
		t.Errorf("the Service %q of the StatefulSet does not name pods that are not ready", set.Spec.ServiceName)
	}
	if set.Spec.PodManagementPolicy != apps.ParallelPodManagement {
		t.Error("the first pod would wait for the others, and they for it")
	}
	if _, ok := m.accounts[pod.ServiceAccountName]; !ok {
		t.Errorf("no ServiceAccount %q", pod.ServiceAccountName)
	}

	file := m.configs[pod.Volumes[0].ConfigMap.Name].Data["node.toml"]
	for i := range int(*set.Spec.Replicas) {
		member := fmt.Sprintf("%q", fmt.Sprintf("%s-%d.%s.%s.svc.cluster.local:7100", "sluice", i, set.Spec.ServiceName, "sluice"))
		if !strings.Contains(file, member) {
			t.Errorf("%s is no initial member", member)
		}
	}
	if strings.Count(file, "\"sluice-") != int(*set.Spec.Replicas)+1 {
		t.Error("there are other initial members than pods")
	}
	if want := fmt.Sprintf("join = [\"%s.%s.svc.cluster.local:7100\"]", set.Spec.ServiceName, headless.Namespace); !strings.Contains(file, want) {
		t.Errorf("pods beyond the first do not join by the headless Service: no %s", want)
	}
	environment := make(map[string]string)
	for _, e := range c.Env {
		environment[e.Name] = e.Value
	}
	if got := environment["SLUICE_PEER__ADVERTISE"]; got != "$(POD_NAME)."+set.Spec.ServiceName+".$(POD_NAMESPACE).svc.cluster.local:7100" {
		t.Errorf("a node advertises %q", got)
	}
	for _, name := range []string{"POD_NAME", "POD_NAMESPACE", "POD_IP", "SLUICE_SECRETS__CLUSTER", "SLUICE_SECRETS__KEY"} {
		if i := slices.IndexFunc(c.Env, func(e core.EnvVar) bool { return e.Name == name }); i < 0 || c.Env[i].ValueFrom == nil {
			t.Errorf("%s does not come from the pod or a secret", name)
		}
	}
	// A variable is replaced in those that follow it only.
	seen := make(map[string]bool)
	for _, e := range c.Env {
		for rest := e.Value; ; {
			_, after, ok := strings.Cut(rest, "$(")
			if !ok {
				break
			}
			name, tail, _ := strings.Cut(after, ")")
			if !seen[name] {
				t.Errorf("%s uses %s, which comes later", e.Name, name)
			}
			rest = tail
		}
		seen[e.Name] = true
	}

	for what, probe := range map[string]*core.Probe{"/livez": c.LivenessProbe, "/livez ": c.StartupProbe, "/readyz?noleader": c.ReadinessProbe} {
		if probe == nil || probe.HTTPGet == nil || probe.HTTPGet.Path != strings.TrimSpace(what) || ports[probe.HTTPGet.Port.StrVal].ContainerPort != 7102 {
			t.Errorf("no probe of %s on the admin port", what)
		}
	}
	mounts := make(map[string]string)
	for _, v := range c.VolumeMounts {
		mounts[v.Name] = v.MountPath
	}
	volumes := map[string]bool{}
	for _, v := range pod.Volumes {
		volumes[v.Name] = true
	}
	for _, v := range set.Spec.VolumeClaimTemplates {
		volumes[v.Name] = true
	}
	if got := slices.Sorted(maps.Keys(mounts)); !slices.Equal(got, slices.Sorted(maps.Keys(volumes))) {
		t.Errorf("mounts of %v, volumes %v", got, volumes)
	}
	if mounts["data"] != "/var/lib/sluice" || !strings.Contains(file, `data_dir = "/var/lib/sluice"`) || mounts["config"] != "/etc/sluice" || !slices.Contains(c.Args, "/etc/sluice/node.toml") {
		t.Errorf("data and configuration are elsewhere: %v", mounts)
	}

	switch s := pod.SecurityContext; {
	case s == nil:
		t.Error("pod: securityContext is nil, want a value")
	case s.RunAsNonRoot == nil || !*s.RunAsNonRoot:
		t.Error("pod: runAsNonRoot is unset or false, want true")
	case s.RunAsUser == nil || *s.RunAsUser == 0:
		t.Error("pod: runAsUser is unset or 0, want a user other than root")
	case s.FSGroup == nil:
		t.Error("pod: fsGroup is nil, want a value")
	case s.SeccompProfile == nil:
		t.Error("pod: seccompProfile is nil, want a value")
	}
	switch s := c.SecurityContext; {
	case s == nil:
		t.Error("container: securityContext is nil, want a value")
	case s.AllowPrivilegeEscalation == nil || *s.AllowPrivilegeEscalation:
		t.Error("container: allowPrivilegeEscalation is unset or true, want false")
	case s.ReadOnlyRootFilesystem == nil || !*s.ReadOnlyRootFilesystem:
		t.Error("container: readOnlyRootFilesystem is unset or false, want true")
	case len(s.Capabilities.Drop) != 1 || s.Capabilities.Drop[0] != "ALL":
		t.Errorf("container: capabilities.drop is %v, want [ALL]", s.Capabilities.Drop)
	}
	if pod.EnableServiceLinks == nil || *pod.EnableServiceLinks {
		t.Error("Kubernetes would add variables that begin with SLUICE_ and are no settings")
	}
	if pod.TerminationGracePeriodSeconds == nil || *pod.TerminationGracePeriodSeconds <= 600 {
		t.Error("a node has no time to drain")
	}
}

// TestChart_Manual runs the manual's command with the flags for taking over an older installation, without a Kubernetes cluster.
func TestChart_Manual(t *testing.T) {
	page, err := os.ReadFile("../../docs/operate/install.md")
	if err != nil {
		t.Fatal(err)
	}
	older, err := os.ReadFile("../../docs/reference/older-versions.md")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile("(?s)```yaml\n(.*?)```.*\nhelm install (.*?)\n.*`helm install (--take-ownership.*?)`").FindStringSubmatch(string(page) + string(older))
	if m == nil {
		t.Fatal("the manual does not say how to install the chart, or how to take over an older installation")
	}
	helm := exec.Command("helm", strings.Fields("template "+strings.Replace(m[2], "values.yaml", "-", 1)+" "+m[3])...)
	helm.Dir, helm.Stdin = "../..", strings.NewReader(m[1])
	out, err := helm.CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("REGISTRY/sluice:VERSION")) || !bytes.Contains(out, []byte("SLUICE_API_HOSTS")) {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestChart_RefusesWhatIsGivenTwice(t *testing.T) {
	const level = `{"name":"SLUICE_LOG__LEVEL","value":"warn"}`
	const model = `"[[routes]]\nupstream_headers = '/model.headers'"`
	const issuer = `"[[auth.issuers]]\nintrospection.client_secret_file = '/secret'"`
	for values, want := range map[string]string{
		`config="trusted_proxies = []"`:                                    "use the value trustedProxies",
		`config="[http]\nidle_timeout = '9s'"`:                             "the chart writes http already",
		`config="admin.local_role = 'none'"`:                               "the chart writes admin already",
		`config="a = 1\na = 2"`:                                            "config: toml: line 2",
		`settings="a = 1\na = 2"`:                                          "settings: toml: line 2",
		`env=[` + level + `,` + level + `]`:                                "SLUICE_LOG__LEVEL is given twice",
		`env=[` + level + `],config="log.level = 'info'"`:                  "log.level is given twice",
		`env=[{"name":"SLUICE_SECRETS__KEY"}]`:                             "by the chart and by the value env",
		`env=[{"name":"SLUICE_PUBLIC_URL"}],publicURL="https://a.example"`: "by the value publicURL and by the value env",
		`config="routes = []",settings="[[routes]]"`:                       "by the value config and by the value settings",
		`config="backup.dir = '/b'",backup.existingClaim="b"`:              "backup.dir is given twice",

		`config="[[admin.tokens]]\nname = 'a'\n[plans]\nadmin.limit = 1"`: "",
		`config=` + model + `,settings=` + model:                          "",
		`config=` + issuer + `,settings=` + issuer:                        "",
		`env=[{"name":"SLUICE_ADMIN__LISTEN","value":""}]`:                "",
		`env=[{"name":"SLUICE_PUBLIC_URL","value":"https://a.example"}]`:  "",
	} {
		_, err := exec.Command("helm", "template", "../helm", "--set-json", values).Output()
		got := ""
		if failure, ok := errors.AsType[*exec.ExitError](err); ok {
			got = string(failure.Stderr)
		}
		if (err == nil) != (want == "") || !strings.Contains(got, want) {
			t.Errorf("with %s, the error is %q (%v), want %q", values, got, err, want)
		}
	}
}

func TestChart_SettingsChangeWithoutARestart(t *testing.T) {
	checksum := func(values ...string) string {
		return readManifests(t, values...).sets["sluice"].Annotations["checksum/pod"]
	}
	first, second := checksum("--set-literal", "settings=plans.a.limit = 1"), checksum("--set-literal", "settings=plans.a.limit = 2")
	if first == "" || first != second {
		t.Errorf("the pods' checksums are %q and %q, want equal ones", first, second)
	}
	for _, e := range readManifests(t).sets["sluice"].Spec.Template.Spec.Containers[0].Env {
		if e.Name == "SLUICE_SETTINGS_FILE" {
			t.Errorf("by default, %s is %q, want no such variable", e.Name, e.Value)
		}
	}
}

func TestChart_Values(t *testing.T) {
	m := readManifests(t, "--set", "replicas=5,storage.className=fast,onePerMachine=false,image.tag=v2,trustedProxies={10.1.0.0/16}",
		"--set-json", `env=[{"name":"A","value":"1"}],volumes=[{"name":"b","emptyDir":{}}],volumeMounts=[{"name":"b","mountPath":"/b"}]`)
	set := m.sets["sluice"].Spec
	pod, claim := set.Template.Spec, set.VolumeClaimTemplates[0]
	c := pod.Containers[0]
	got := fmt.Sprintln(set.ServiceName, claim.Name, *set.Replicas, *claim.Spec.StorageClassName, pod.Affinity == nil, c.Image,
		c.Env[len(c.Env)-1].Name, pod.Volumes[1].Name, c.VolumeMounts[2].MountPath)
	if want := "sluice-peers data 5 fast true sluice:v2 A b /b\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if maps.Equal(set.Template.Annotations, readManifests(t).sets["sluice"].Spec.Template.Annotations) {
		t.Error("a new configuration does not restart the pods")
	}
	for _, wrong := range []string{"replicas=2", "replica=3", "storage.class=fast", "env[0].nam=A", "grpc.from[0].app=envoy", "ingress.enabled=true"} {
		if exec.Command("helm", "template", "../helm", "--set", wrong).Run() == nil {
			t.Errorf("%s is accepted", wrong)
		}
	}
}

func TestChart_SafeValuesYieldToTheOperators(t *testing.T) {
	const route = `routes = [{ path = '/', upstream = 'http://app' }]`
	for _, tt := range []struct{ values, variable, want string }{
		{`env=[{"name":"SLUICE_LEAVE_ON_STOP","value":"false"}]`, "LEAVE_ON_STOP", "false"},
		{`replicas=3`, "LEAVE_ON_STOP", "true"},
		{`config="leave_on_stop = false"`, "LEAVE_ON_STOP", ""},
		{`replicas=3`, "RESTORE_SHARES_AFTER", "1m"},
		{`config="restore_shares_after = '0s'"`, "RESTORE_SHARES_AFTER", ""},
		{`replicas=3`, "API_HOSTS", ""},
		{`config="api_hosts = []\n` + route + `"`, "API_HOSTS", ""},
		{`publicURL="https://Auth.example:8443",config="` + route + `"`, "API_HOSTS",
			`["auth.example","localhost","127.0.0.1","sluice","sluice.sluice","sluice.sluice.svc","sluice.sluice.svc.cluster.local"]`},
	} {
		got := ""
		for _, e := range readManifests(t, "--set-json", tt.values).sets["sluice"].Spec.Template.Spec.Containers[0].Env {
			if e.Name == "SLUICE_"+tt.variable {
				got += e.Value
			}
		}
		if got != tt.want {
			t.Errorf("with %s, SLUICE_%s is %q, want %q", tt.values, tt.variable, got, tt.want)
		}
	}
}

// The kubelet has no client certificate and does not speak the PROXY protocol.
func TestChart_ProbesFitTheListeners(t *testing.T) {
	for variables, want := range map[string]string{
		"HTTP__TLS_CERT":                                  "admin HTTP",
		"HTTP__PROXY_PROTOCOL":                            "admin HTTP",
		"HTTP__TLS_CERT ADMIN__TLS_CERT":                  "admin HTTPS",
		"ADMIN__TLS_CERT ADMIN__CLIENT_CA":                "http HTTP",
		"ADMIN__LISTEN":                                   "http HTTP",
		"ADMIN__LISTEN HTTP__ACME__DOMAINS":               "http HTTPS",
		"ADMIN__LISTEN=":                                  "http HTTP",
		"HTTP__TLS_CERT ADMIN__TLS_CERT ADMIN__CLIENT_CA": "http HTTPS",
	} {
		var values []string
		for i, name := range strings.Fields(variables) {
			name, value, given := strings.Cut(name, "=")
			if !given {
				value = "true"
			}
			values = append(values, "--set", fmt.Sprintf("env[%d].name=SLUICE_%s,env[%[1]d].value=%[3]s", i, name, value))
		}
		c := readManifests(t, values...).sets["sluice"].Spec.Template.Spec.Containers[0]
		for _, probe := range []*core.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
			if got := fmt.Sprint(probe.HTTPGet.Port.StrVal, " ", probe.HTTPGet.Scheme); got != want {
				t.Errorf("with %s a probe goes to %q, want %q", variables, got, want)
			}
		}
	}
}

func TestChart_OpensListenersToChosenPods(t *testing.T) {
	const from = `[{"podSelector":{"matchLabels":{"app":"envoy"}}}]`
	for _, tt := range []struct{ values, want string }{
		{`replicas=3`, ""},
		{`grpc.from=` + from, "listens SLUICE_GRPC__LISTEN=:7103, has 7103, serves 7103, admits envoy to 7103, "},
		{`gubernator.from=` + from, "listens SLUICE_GUBERNATOR__LISTEN=:7104, has 7104, serves 7104, admits envoy to 7104, "},
		{`config="[grpc]\nlisten = ':1051'"`, "has 1051, serves 1051, "},
		{`config="grpc.listen = ':1051'",grpc.from=` + from, "has 1051, serves 1051, admits envoy to 1051, "},
		{`env=[{"name":"SLUICE_GRPC__LISTEN","value":":81"}],grpc.from=` + from, "listens SLUICE_GRPC__LISTEN=:81, has 81, serves 81, admits envoy to 81, "},
	} {
		m, got := readManifests(t, "--set-json", tt.values), ""
		c := m.sets["sluice"].Spec.Template.Spec.Containers[0]
		for _, e := range c.Env {
			if strings.HasSuffix(e.Name, "__LISTEN") {
				got += fmt.Sprintf("listens %s=%s, ", e.Name, e.Value)
			}
		}
		for _, p := range c.Ports[5:] {
			got += fmt.Sprintf("has %d, ", p.ContainerPort)
		}
		for _, p := range m.services["sluice-internal"].Spec.Ports {
			got += fmt.Sprintf("serves %d, ", p.Port)
		}
		for _, rule := range m.policies["sluice"].Spec.Ingress[3:] {
			got += fmt.Sprintf("admits %s to %s, ", rule.From[0].PodSelector.MatchLabels["app"], rule.Ports[0].Port)
		}
		if got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.values, got, tt.want)
		}
	}
}
