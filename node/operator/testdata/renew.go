// Prints what the Prometheus operator makes of objects.yaml: scrape_configs.json. In an empty folder:
//
//	cp …/operator/testdata/* . && go mod init renew
//	go get github.com/prometheus-operator/prometheus-operator@v0.93.0 && go mod tidy
//	go run renew.go objects.yaml >scrape_configs.json
package main

import (
	"encoding/json"
	"fmt"
	"os"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"github.com/prometheus-operator/prometheus-operator/pkg/assets"
	prompkg "github.com/prometheus-operator/prometheus-operator/pkg/prometheus"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	text, err := os.ReadFile(os.Args[1])
	must(err)
	var list struct{ Items []json.RawMessage }
	must(yaml.Unmarshal(text, &list))
	services, pods := map[string]*monitoringv1.ServiceMonitor{}, map[string]*monitoringv1.PodMonitor{}
	probes := map[string]*monitoringv1.Probe{}
	var known []any
	for _, raw := range list.Items {
		var meta metav1.PartialObjectMetadata
		must(json.Unmarshal(raw, &meta))
		key := meta.Namespace + "/" + meta.Name
		switch meta.Kind {
		case "ServiceMonitor":
			services[key] = &monitoringv1.ServiceMonitor{}
			must(json.Unmarshal(raw, services[key]))
		case "PodMonitor":
			pods[key] = &monitoringv1.PodMonitor{}
			must(json.Unmarshal(raw, pods[key]))
		case "Probe":
			probes[key] = &monitoringv1.Probe{}
			must(json.Unmarshal(raw, probes[key]))
		case "Secret":
			secret := &corev1.Secret{}
			must(json.Unmarshal(raw, secret))
			known = append(known, secret)
		case "ConfigMap":
			config := &corev1.ConfigMap{}
			must(json.Unmarshal(raw, config))
			known = append(known, config)
		}
	}
	version := "3.11.0"
	p := &monitoringv1.Prometheus{ObjectMeta: metav1.ObjectMeta{Name: "k8s", Namespace: "monitoring"}}
	p.Spec.Version = version
	p.Spec.ScrapeInterval = "30s"
	generator, err := prompkg.NewConfigGenerator(nil, p, prompkg.WithInlineTLSConfig(), prompkg.WithEndpointSliceSupport())
	must(err)
	out, err := generator.GenerateServerConfiguration(p, services, pods, probes, nil, assets.NewTestStoreBuilder(known...), nil, nil, nil, nil)
	must(err)
	var config map[string]any
	must(yaml.Unmarshal(out, &config))
	pretty, err := json.MarshalIndent(config["scrape_configs"], "", " ")
	must(err)
	fmt.Println(string(pretty))
}
