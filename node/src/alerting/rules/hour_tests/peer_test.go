// Records the output of Prometheus' rule manager over an hour of simulated time, as the fixture for hour_tests.rs. The
// whole rule manager runs in a testing/synctest bubble, over a real TSDB. To regenerate a scenario's `expected.txt`,
// put this file in a directory `hour` of the Prometheus source tree and run
//
//	SCENARIO=<folder> go test ./hour
package hour

import (
	"context"
	"fmt"
	"math"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/rules"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/util/teststorage"
)

const (
	scrapeInterval = 15 * time.Second
	reloadAfter    = 30*time.Minute + 7*time.Second
)

type input struct {
	labels labels.Labels
	values []parser.SequenceValue
}

type sample struct {
	ts   int64
	text string
}

func TestHour(t *testing.T) {
	scenario, err := filepath.Abs(os.Getenv("SCENARIO"))
	require.NoError(t, err)
	all := readInput(t, filepath.Join(scenario, "input.txt"))
	t.Chdir(t.TempDir())
	put := func(from string) error {
		text, err := os.ReadFile(filepath.Join(scenario, from))
		if err == nil {
			err = os.WriteFile("rules.yml", text, 0o600)
		}
		return err
	}
	require.NoError(t, put("rules.yml"))
	var out strings.Builder
	synctest.Test(t, func(t *testing.T) { run(t, all, put, &out) })
	require.NoError(t, os.WriteFile(filepath.Join(scenario, "expected.txt"), []byte(out.String()), 0o600))
}

func readInput(t *testing.T, path string) (all []input) {
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	for line := range strings.Lines(string(text)) {
		series, values, err := parser.NewParser(parser.Options{}).ParseSeriesDesc(strings.TrimSpace(line))
		require.NoError(t, err)
		all = append(all, input{series, values})
	}
	return all
}

func run(t *testing.T, all []input, put func(string) error, out *strings.Builder) {
	db := teststorage.New(t)
	engine := promql.NewEngine(promql.EngineOpts{
		MaxSamples: 50_000_000, Timeout: time.Hour, LookbackDelta: 5 * time.Minute, EnableAtModifier: true, EnableNegativeOffset: true,
		NoStepSubqueryIntervalFn: func(int64) int64 { return time.Minute.Milliseconds() },
		Parser:                   parser.NewParser(parser.Options{}),
	})
	external, err := url.Parse("http://x.org")
	require.NoError(t, err)
	manager := rules.NewManager(&rules.ManagerOptions{
		ExternalURL: external, Context: t.Context(), QueryFunc: rules.EngineQueryFunc(engine, db), AppendableV2: db, Queryable: db,
		NotifyFunc: func(context.Context, string, ...*rules.Alert) {},
	})
	evaluate := func(ctx context.Context, group *rules.Group, at time.Time) {
		rules.DefaultEvalIterationFunc(ctx, group, at)
		fmt.Fprintf(out, "at %d %s\n", at.UnixMilli(), group.Name())
		for place, rule := range group.Rules() {
			if err := rule.LastError(); err != nil {
				fmt.Fprintf(out, "failed %d %s\n", place, strconv.Quote(err.Error()))
			}
		}
	}
	update := func(files ...string) {
		external := labels.FromStrings("zone", "eu")
		require.NoError(t, manager.Update(time.Minute, files, external, "http://x.org", evaluate))
	}
	// After a start, two evaluations pass before any alert is written. A reload has no such delay.
	update()
	update("rules.yml")
	go manager.Run()

	begin, isReloaded := time.Now(), false
	for at := time.Duration(0); at < time.Hour; at += scrapeInterval {
		if at > reloadAfter && !isReloaded {
			isReloaded = true
			if put("rules-later.yml") == nil {
				time.Sleep(time.Until(begin.Add(reloadAfter)))
				update("rules.yml")
				fmt.Fprintf(out, "reloaded %d\n", time.Now().UnixMilli())
			}
		}
		time.Sleep(time.Until(begin.Add(at)))
		scrape(t, db, all, int(at/scrapeInterval))
	}
	time.Sleep(time.Until(begin.Add(time.Hour)))
	manager.Stop()
	write(t, db, all, out)
	require.NoError(t, db.Close())
}

func scrape(t *testing.T, db storage.AppendableV2, all []input, place int) {
	app := db.AppenderV2(t.Context())
	for _, series := range all {
		if place >= len(series.values) || series.values[place].Omitted {
			continue
		}
		v := series.values[place]
		_, err := app.Append(0, series.labels, 0, time.Now().UnixMilli(), v.Value, nil, v.Histogram, storage.AOptions{})
		require.NoError(t, err)
	}
	require.NoError(t, app.Commit())
}

// Writes all series that were not in the input, as runs of evenly spaced samples: start, step, series and values.
func write(t *testing.T, db *teststorage.TestStorage, all []input, out *strings.Builder) {
	querier, err := db.Querier(math.MinInt64, math.MaxInt64)
	require.NoError(t, err)
	defer querier.Close()
	found := querier.Select(t.Context(), true, nil, labels.MustNewMatcher(labels.MatchRegexp, "__name__", ".+"))
	for found.Next() {
		series := found.At()
		isInput := func(one input) bool { return labels.Equal(one.labels, series.Labels()) }
		if slices.ContainsFunc(all, isInput) {
			continue
		}
		samples := read(series.Iterator(nil))
		for len(samples) > 0 {
			samples = writePiece(series.Labels(), samples, out)
		}
	}
	require.NoError(t, found.Err())
}

func read(it chunkenc.Iterator) (samples []sample) {
	for kind := it.Next(); kind != chunkenc.ValNone; kind = it.Next() {
		if kind == chunkenc.ValFloat {
			ts, v := it.At()
			samples = append(samples, sample{ts, text(v, nil)})
		} else {
			ts, h := it.AtFloatHistogram(nil)
			samples = append(samples, sample{ts, text(h.Sum, h)})
		}
	}
	return samples
}

func text(v float64, h *histogram.FloatHistogram) string {
	switch {
	case value.IsStaleNaN(v):
		return "stale"
	case h != nil:
		return h.TestExpression()
	case math.IsInf(v, 1):
		return "Inf"
	}
	return strconv.FormatFloat(v, 'g', -1, 64)
}

func writePiece(series labels.Labels, samples []sample, out *strings.Builder) (left []sample) {
	step := int64(1)
	if len(samples) > 1 {
		step = samples[1].ts - samples[0].ts
	}
	fmt.Fprintf(out, "%d %d %s", samples[0].ts, step, series)
	for at := 0; at < len(samples); {
		if at > 0 {
			gap := samples[at].ts - samples[at-1].ts
			if gap%step != 0 {
				left = samples[at:]
				break
			}
			if gap > step {
				fmt.Fprintf(out, " _x%d", gap/step-1)
			}
		}
		same := 1
		for at+same < len(samples) && samples[at+same].text == samples[at].text && samples[at+same].ts-samples[at+same-1].ts == step {
			same++
		}
		if isRepeatable := !strings.ContainsAny(samples[at].text, "s{NI"); same > 2 && isRepeatable {
			fmt.Fprintf(out, " %sx%d", samples[at].text, same-1)
			at += same
		} else {
			fmt.Fprintf(out, " %s", samples[at].text)
			at++
		}
	}
	out.WriteString("\n")
	return left
}
