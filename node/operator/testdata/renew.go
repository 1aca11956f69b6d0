// Prints what the Prometheus Operator makes of each object in a list, as one line of JSON. Build it in an empty folder:
//
//	cp …/operator/testdata/renew.go . && go mod init renew
//	go get github.com/prometheus-operator/prometheus-operator@v0.93.0 && go mod tidy && go build
//
// `renew objects.yaml >objects.jsonl` renews an expectation. `renew OBJECTS KUBECONFIG` also prints the targets that
// Prometheus finds in that cluster. The first Prometheus object of the list provides the settings.
package main

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"time"
	_ "unsafe"

	"github.com/blang/semver/v4"
	"github.com/prometheus-operator/prometheus-operator/pkg/alertmanager"
	v1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1alpha1"
	"github.com/prometheus-operator/prometheus-operator/pkg/assets"
	"github.com/prometheus-operator/prometheus-operator/pkg/namespacelabeler"
	"github.com/prometheus-operator/prometheus-operator/pkg/operator"
	generator "github.com/prometheus-operator/prometheus-operator/pkg/prometheus"
	alertmanagerconfig "github.com/prometheus/alertmanager/config"
	"github.com/prometheus/alertmanager/featurecontrol"
	"github.com/prometheus/alertmanager/matcher/compat"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/discovery"
	_ "github.com/prometheus/prometheus/discovery/dns"
	_ "github.com/prometheus/prometheus/discovery/file"
	_ "github.com/prometheus/prometheus/discovery/http"
	"github.com/prometheus/prometheus/discovery/kubernetes"
	"github.com/prometheus/prometheus/discovery/targetgroup"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/scrape"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	selectors "k8s.io/apimachinery/pkg/labels"
	clients "k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"sigs.k8s.io/yaml"
)

type result struct {
	Object string `json:"object"`
	// Why the operator rejects the object.
	Rejected string `json:"rejected,omitempty"`
	// Why the configuration that the operator makes of an accepted object cannot be generated or loaded.
	Unloadable string           `json:"unloadable,omitempty"`
	Jobs       []map[string]any `json:"jobs,omitempty"`
	// The configuration as Prometheus or Alertmanager prints it. This and the next two fields need a cluster.
	Printed string   `json:"printed,omitempty"`
	Rules   []string `json:"rules,omitempty"`
	Targets []target `json:"targets,omitempty"`
	loaded  []*config.ScrapeConfig
}

type target struct {
	Pool   string        `json:"scrapePool"`
	URL    string        `json:"scrapeUrl"`
	Labels labels.Labels `json:"labels"`
}

var (
	ctx    = context.Background()
	logger = slog.New(slog.DiscardHandler)
	// The operator parses certificates, so its checks get real ones in place of AUTHORITY, CERT and KEY.
	checked, written = newStore(), newStore()
	// The clients of the other mechanisms take long to compile, so Prometheus does not check their sections here.
	mechanisms = []string{"kubernetes_sd_configs", "dns_sd_configs", "file_sd_configs", "http_sd_configs"}
)

//go:linkname checkAlertmanagerConfig github.com/prometheus-operator/prometheus-operator/pkg/alertmanager.checkAlertmanagerConfigResource
func checkAlertmanagerConfig(context.Context, *v1alpha1.AlertmanagerConfig, semver.Version, *assets.StoreBuilder) error

func main() {
	compat.InitFromFlags(logger, featurecontrol.NoopFlags{})
	rest.SetDefaultWarningHandler(rest.NoWarnings{})
	var list struct{ Items []json.RawMessage }
	check(yaml.Unmarshal(must(os.ReadFile(os.Args[1])), &list))
	server, pems := settings(list.Items), certificate()
	for _, raw := range list.Items {
		addSource(checked, raw, pems)
		addSource(written, raw, nil)
	}
	var results []*result
	for _, raw := range list.Items {
		if found := judge(server, raw); found != nil {
			results = append(results, found)
		}
	}
	if len(os.Args) > 2 {
		discover(results, os.Args[2], server.Namespace)
	}
	for _, found := range results {
		if len(os.Args) == 2 {
			found.Printed, found.Rules = "", nil
		}
		check(json.NewEncoder(os.Stdout).Encode(found))
	}
}

// settings returns the Prometheus object, changed so that it selects every object of its own namespace.
func settings(items []json.RawMessage) *v1.Prometheus {
	server := &v1.Prometheus{ObjectMeta: metav1.ObjectMeta{Namespace: "monitoring", Name: "k8s"}}
	isServer := func(raw json.RawMessage) bool { return decode[metav1.TypeMeta](raw).Kind == "Prometheus" }
	if at := slices.IndexFunc(items, isServer); at >= 0 {
		server = decode[v1.Prometheus](items[at])
	}
	spec, all := &server.Spec, &metav1.LabelSelector{}
	if spec.ScrapeInterval == "" {
		spec.ScrapeInterval = "30s"
	}
	spec.Alerting, spec.EvaluationInterval = nil, "30s"
	spec.ServiceMonitorSelector, spec.PodMonitorSelector, spec.ProbeSelector, spec.ScrapeConfigSelector = all, all, all, all
	spec.ServiceMonitorNamespaceSelector, spec.PodMonitorNamespaceSelector = nil, nil
	spec.ProbeNamespaceSelector, spec.ScrapeConfigNamespaceSelector = nil, nil
	return server
}

func judge(server *v1.Prometheus, raw json.RawMessage) *result {
	meta := decode[metav1.PartialObjectMetadata](raw)
	found := &result{Object: meta.Kind + " " + meta.Namespace + "/" + meta.Name}
	metrics, events := operator.NewMetrics(prometheus.NewRegistry()), operator.NewFakeRecorder(1, server)
	selector := must(generator.NewResourceSelector(logger, server, checked, nil, metrics, events))
	var (
		services map[string]*v1.ServiceMonitor
		pods     map[string]*v1.PodMonitor
		probes   map[string]*v1.Probe
		configs  map[string]*v1alpha1.ScrapeConfig
	)
	switch meta.Kind {
	case "ServiceMonitor":
		services = selected(found, decode[v1.ServiceMonitor](raw), selector.SelectServiceMonitors)
	case "PodMonitor":
		pods = selected(found, decode[v1.PodMonitor](raw), selector.SelectPodMonitors)
	case "Probe":
		probes = selected(found, decode[v1.Probe](raw), selector.SelectProbes)
	case "ScrapeConfig":
		configs = selected(found, decode[v1alpha1.ScrapeConfig](raw), selector.SelectScrapeConfigs)
	case "PrometheusRule":
		found.Rejected = message(found.addRules(server, decode[v1.PrometheusRule](raw)))
		return found
	case "AlertmanagerConfig":
		found.addAlerting(decode[v1alpha1.AlertmanagerConfig](raw))
		return found
	default:
		return nil
	}
	builder := must(generator.NewConfigGenerator(logger, server, generator.WithInlineTLSConfig(), generator.WithEndpointSliceSupport()))
	text, err := builder.GenerateServerConfiguration(server, services, pods, probes, configs, written, nil, nil, nil, nil)
	if err == nil {
		err = found.addJobs(text)
	}
	found.Unloadable = message(err)
	return found
}

func selected[T operator.ConfigurationResource](
	found *result, object T,
	selectAll func(context.Context, generator.ListAllByNamespaceFn) (operator.TypedResourcesSelection[T], error),
) map[string]T {
	selection := must(selectAll(ctx, func(_ string, _ selectors.Selector, add cache.AppendFunc) error {
		add(object)
		return nil
	}))
	for _, resource := range selection {
		found.Rejected = resource.Conditions()[0].Message
	}
	return selection.ValidResources()
}

func (found *result) addRules(server *v1.Prometheus, rules *v1.PrometheusRule) error {
	labeler := namespacelabeler.New(server.Spec.EnforcedNamespaceLabel, server.Spec.ExcludedFromEnforcement, true)
	if err := labeler.EnforceNamespaceLabel(rules); err != nil {
		return err
	}
	if problems := operator.ValidateRule(rules.Spec, model.UTF8Validation, parser.Options{}); len(problems) > 0 {
		return problems[0]
	}
	for _, group := range rules.Spec.Groups {
		for _, rule := range group.Rules {
			expression := must(parser.NewParser(parser.Options{}).ParseExpr(rule.Expr.String()))
			found.Rules = append(found.Rules, group.Name+": "+rule.Alert+rule.Record+": "+expression.String())
		}
	}
	return nil
}

func (found *result) addAlerting(object *v1alpha1.AlertmanagerConfig) {
	version := must(semver.ParseTolerant(operator.DefaultAlertmanagerVersion))
	if found.Rejected = message(checkAlertmanagerConfig(ctx, object, version, checked)); found.Rejected != "" {
		return
	}
	builder := alertmanager.NewConfigBuilder(logger, version, checked, &v1.Alertmanager{})
	check(builder.InitializeFromRawConfiguration([]byte("{route: {receiver: root}, receivers: [{name: root}]}")))
	err := builder.AddAlertmanagerConfigs(ctx, map[string]*v1alpha1.AlertmanagerConfig{"": object})
	if err == nil {
		var loaded *alertmanagerconfig.Config
		if loaded, err = alertmanagerconfig.Load(string(must(builder.MarshalJSON()))); err == nil {
			found.Printed = loaded.String()
		}
	}
	found.Unloadable = message(err)
}

// addJobs keeps the jobs without their sharding steps, and loads them with those steps as the first shard.
func (found *result) addJobs(text []byte) error {
	var file struct {
		Global map[string]any   `json:"global"`
		Jobs   []map[string]any `json:"scrape_configs"`
	}
	check(yaml.Unmarshal([]byte(strings.ReplaceAll(string(text), "$(SHARD)", "0")), &file))
	for _, job := range file.Jobs {
		shown := maps.Clone(job)
		shown["relabel_configs"] = slices.DeleteFunc(slices.Clone(job["relabel_configs"].([]any)), func(step any) bool {
			return strings.Contains(string(must(json.Marshal(step))), "__tmp_hash")
		})
		found.Jobs = append(found.Jobs, shown)
		maps.DeleteFunc(job, func(key string, _ any) bool {
			return strings.HasSuffix(key, "_sd_configs") && !slices.Contains(mechanisms, key)
		})
	}
	loaded, err := config.Load(string(must(yaml.Marshal(file))), logger)
	if err == nil {
		found.loaded, found.Printed = loaded.ScrapeConfigs, loaded.String()
	}
	return err
}

// discover adds the static targets and those in the cluster. It contacts no other server, and scrapes nothing.
func discover(results []*result, kubeconfig, namespace string) {
	wanted := map[string]discovery.Configs{}
	for _, found := range results {
		for _, job := range found.loaded {
			for _, mechanism := range job.ServiceDiscoveryConfigs {
				if own, ok := mechanism.(*kubernetes.SDConfig); ok && own.APIServer.URL == nil {
					own.KubeConfig = kubeconfig
					// Prometheus knows its namespace only in a pod.
					if own.NamespaceDiscovery.IncludeOwnNamespace {
						own.NamespaceDiscovery.Names = append(own.NamespaceDiscovery.Names, namespace)
					}
				} else if mechanism.Name() != "static" {
					continue
				}
				wanted[job.JobName] = append(wanted[job.JobName], mechanism)
			}
		}
	}
	registry := prometheus.NewRegistry()
	metrics := must(discovery.CreateAndRegisterSDMetrics(registry))
	manager := discovery.NewManager(ctx, logger, registry, metrics, discovery.Updatert(time.Second))
	go manager.Run()
	check(manager.ApplyConfig(wanted))
	groups, builder := lastUpdate(manager), labels.NewBuilder(labels.EmptyLabels())
	for _, found := range results {
		for _, job := range found.loaded {
			for _, group := range groups[job.JobName] {
				targets, _ := scrape.TargetsFromGroup(group, job, nil, builder)
				for _, one := range targets {
					if final := one.Labels(builder); !final.IsEmpty() {
						found.Targets = append(found.Targets, target{job.JobName, one.URL().String(), final})
					}
				}
			}
		}
	}
}

// lastUpdate returns the groups once they have not changed for ten seconds.
func lastUpdate(manager *discovery.Manager) (groups map[string][]*targetgroup.Group) {
	for {
		select {
		case groups = <-manager.SyncCh():
		case <-time.After(10 * time.Second):
			return groups
		}
	}
}

// newStore returns a store that lacks all but the added objects.
func newStore() *assets.StoreBuilder {
	offline := &rest.Config{QPS: -1, Dial: refuse}
	client := clients.NewForConfigOrDie(offline).CoreV1()
	return assets.NewStoreBuilder(client, client)
}

func refuse(context.Context, string, string) (net.Conn, error) {
	return nil, errors.New("it is not in the list")
}

func addSource(store *assets.StoreBuilder, raw json.RawMessage, replacements map[string]string) {
	replaced := func(value string) string { return cmp.Or(replacements[value], value) }
	switch decode[metav1.TypeMeta](raw).Kind {
	case "Secret":
		secret, data := decode[corev1.Secret](raw), map[string][]byte{}
		for key, value := range secret.Data {
			data[key] = []byte(replaced(string(value)))
		}
		for key, value := range secret.StringData {
			data[key] = []byte(replaced(value))
		}
		check(store.AddObject(&corev1.Secret{ObjectMeta: secret.ObjectMeta, Data: data}))
	case "ConfigMap":
		values := decode[corev1.ConfigMap](raw)
		for key, value := range values.Data {
			values.Data[key] = replaced(value)
		}
		check(store.AddObject(values))
	}
}

func certificate() map[string]string {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	check(err)
	encoded := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	signed := must(x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private))
	text, key := encoded("CERTIFICATE", signed), encoded("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(private)))
	return map[string]string{"AUTHORITY": text, "CERT": text, "KEY": key}
}

func decode[T any](raw json.RawMessage) *T {
	object := new(T)
	check(json.Unmarshal(raw, object))
	return object
}

func message(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
