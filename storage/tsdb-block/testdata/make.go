// Writes a block with chunks of every encoding that Prometheus 3.16 has, and the samples that it reads of them:
// `go run make.go encodings` in a module that requires github.com/prometheus/prometheus v0.316.0.
package main

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/tsdb/index"
	"github.com/prometheus/prometheus/tsdb/tombstones"
)

const start = 1700006400000

type sample struct {
	st, t int64
	v     float64
	h     *histogram.Histogram
	fh    *histogram.FloatHistogram
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func floats(n int, st func(i int) int64) []sample {
	var out []sample
	t := int64(start)
	v := 100.0
	for i := 0; i < n; i++ {
		switch {
		case i%17 == 5:
			t += 15000 + int64(i*i%700) - 300
		case i == 60:
			t += 1000000
		case i == 61:
			t += 100000000000 >> 12
		default:
			t += 15000
		}
		switch {
		case i%5 == 0:
			v += 0.1 * float64(i)
		case i == 33:
			v = math.Inf(1)
		case i == 34:
			v = -3.25e-200
		case i == 35:
			v = math.Float64frombits(value.NormalNaN)
		case i == 36:
			v = 7
		}
		x := v
		if i == 20 || i == 21 || i == 50 {
			x = math.Float64frombits(value.StaleNaN)
		}
		s := sample{t: t, v: x}
		if st != nil {
			s.st = st(i)
		}
		out = append(out, s)
	}
	return out
}

func hist(i int, custom bool) *histogram.Histogram {
	h := &histogram.Histogram{
		Schema: 3, ZeroThreshold: math.Ldexp(0.5, -127), ZeroCount: uint64(2 + i), Sum: 18.4 * float64(i+1),
		PositiveSpans:   []histogram.Span{{Offset: -2, Length: 2}, {Offset: 3, Length: 1}},
		PositiveBuckets: []int64{int64(i + 1), 1, -1},
		NegativeSpans:   []histogram.Span{{Offset: 5, Length: 2}},
		NegativeBuckets: []int64{int64(2*i + 1), 400},
	}
	h.Count = h.ZeroCount + uint64(i+1) + uint64(i+2) + uint64(i+1) + uint64(2*i+1) + uint64(2*i+401)
	if custom {
		h = &histogram.Histogram{
			Schema: -53, Sum: 18.4 * float64(i+1), Count: uint64(2*i + 3),
			PositiveSpans: []histogram.Span{{Offset: 0, Length: 2}}, PositiveBuckets: []int64{int64(i + 1), 1},
			CustomValues: []float64{0.005, 1.0 / 3, 1.5, 1e9},
		}
	}
	return h
}

func hists(n int, gauge, custom, float bool, st func(i int) int64) []sample {
	var out []sample
	for i := 0; i < n; i++ {
		s := sample{t: start + int64(i)*15000 + int64(i%3), h: hist(i, custom)}
		if gauge {
			s.h.CounterResetHint = histogram.GaugeType
		}
		if i == n-1 && !gauge {
			s.h = &histogram.Histogram{Sum: math.Float64frombits(value.StaleNaN)}
		}
		if float {
			s.fh = s.h.ToFloat(nil)
			if !value.IsStaleNaN(s.h.Sum) {
				s.fh.Count += 0.5
				s.fh.ZeroCount += 0.5
			}
			s.h = nil
		}
		if st != nil {
			s.st = st(i)
		}
		out = append(out, s)
	}
	return out
}

func newChunk(e chunkenc.Encoding) chunkenc.Chunk {
	c, err := chunkenc.NewEmptyChunk(e)
	must(err)
	return c
}

// encode cuts floats at 120 samples, histograms where Prometheus wants a new chunk.
func encode(e chunkenc.Encoding, samples []sample) []chunks.Meta {
	var out []chunks.Meta
	var c chunkenc.Chunk
	var app chunkenc.Appender
	var err error
	for i, s := range samples {
		if c == nil || (i%120 == 0 && s.h == nil && s.fh == nil) {
			c = newChunk(e)
			app, err = c.Appender()
			must(err)
			out = append(out, chunks.Meta{Chunk: c, MinTime: s.t})
		}
		var next chunkenc.Chunk
		switch {
		case s.h != nil:
			next, _, app, err = app.AppendHistogram(nil, s.st, s.t, s.h, false)
		case s.fh != nil:
			next, _, app, err = app.AppendFloatHistogram(nil, s.st, s.t, s.fh, false)
		default:
			app.Append(s.st, s.t, s.v)
		}
		must(err)
		if next != nil {
			c = next
			out = append(out, chunks.Meta{Chunk: c, MinTime: s.t})
		}
		out[len(out)-1].MaxTime = s.t
	}
	return out
}

func bits(f float64) string { return fmt.Sprintf("%x", math.Float64bits(f)) }

func list[T any](items []T, f func(T) string) string {
	var s []string
	for _, i := range items {
		s = append(s, f(i))
	}
	return "[" + strings.Join(s, " ") + "]"
}

func main() {
	dir := os.Args[1]
	must(os.MkdirAll(filepath.Join(dir, "chunks"), 0o755))
	jump := func(i int) int64 {
		switch {
		case i < 3:
			return start - 5000
		case i < 70:
			return start + 30000
		default:
			return start + 1000000 + int64(i)
		}
	}
	late := func(i int) int64 {
		if i < 10 {
			return 0
		}
		return start + int64(i/10)*50000
	}
	second := func(i int) int64 {
		if i == 0 {
			return 0
		}
		return start - int64(i)
	}
	type series struct {
		name string
		enc  chunkenc.Encoding
		s    []sample
	}
	all := []series{
		{"float", chunkenc.EncXOR, floats(200, nil)},
		{"float_starts_late", chunkenc.EncXOR2, floats(140, late)},
		{"float_starts_jump", chunkenc.EncXOR2, floats(130, jump)},
		{"float_starts_second", chunkenc.EncXOR2, floats(30, second)},
		{"float_two", chunkenc.EncXOR2, floats(130, nil)},
		{"histogram", chunkenc.EncHistogram, hists(12, false, false, false, nil)},
		{"histogram_custom", chunkenc.EncHistogram, hists(5, false, true, false, nil)},
		{"histogram_float", chunkenc.EncFloatHistogram, hists(12, false, false, true, nil)},
		{"histogram_float_starts", chunkenc.EncFloatHistogramST, hists(12, false, false, true, jump)},
		{"histogram_gauge", chunkenc.EncHistogram, hists(5, true, false, false, nil)},
		{"histogram_starts", chunkenc.EncHistogramST, hists(12, false, false, false, late)},
	}
	cw, err := chunks.NewWriter(filepath.Join(dir, "chunks"))
	must(err)
	iw, err := index.NewWriter(context.Background(), filepath.Join(dir, "index"))
	must(err)
	symbols := map[string]struct{}{"__name__": {}, "instance": {}, "job": {}, "a": {}, "b:9100": {}}
	for _, s := range all {
		symbols[s.name] = struct{}{}
	}
	var sorted []string
	for s := range symbols {
		sorted = append(sorted, s)
	}
	for i := range sorted {
		for j := i + 1; j < len(sorted); j++ {
			if sorted[j] < sorted[i] {
				sorted[i], sorted[j] = sorted[j], sorted[i]
			}
		}
	}
	for _, s := range sorted {
		must(iw.AddSymbol(s))
	}
	for i := range all {
		for j := i + 1; j < len(all); j++ {
			if all[j].name < all[i].name {
				all[i], all[j] = all[j], all[i]
			}
		}
	}
	text, err := os.Create(filepath.Join(dir, "samples.txt"))
	must(err)
	var samples, chks int
	for i, s := range all {
		metas := encode(s.enc, s.s)
		must(cw.WriteChunks(metas...))
		lset := labels.FromStrings("__name__", s.name, "instance", "b:9100", "job", "a")
		must(iw.AddSeries(storage.SeriesRef(i+1), lset, metas...))
		fmt.Fprintln(text, lset)
		chks += len(metas)
		for _, m := range metas {
			it := m.Chunk.Iterator(nil)
			for vt := it.Next(); vt != chunkenc.ValNone; vt = it.Next() {
				samples++
				if vt == chunkenc.ValFloat {
					t, v := it.At()
					fmt.Fprintln(text, t-start, offset(it.AtST()), bits(v))
					continue
				}
				t, h := it.AtFloatHistogram(nil)
				span := func(s histogram.Span) string { return fmt.Sprintf("%d+%d", s.Offset, s.Length) }
				fmt.Fprintln(text, t-start, offset(it.AtST()), h.CounterResetHint, h.Schema, bits(h.ZeroThreshold), bits(h.ZeroCount), bits(h.Count), bits(h.Sum),
					list(h.PositiveSpans, span), list(h.PositiveBuckets, bits), list(h.NegativeSpans, span), list(h.NegativeBuckets, bits), list(h.CustomValues, bits))
			}
			must(it.Err())
		}
	}
	must(text.Close())
	must(cw.Close())
	must(iw.Close())
	stones := tombstones.NewMemTombstones()
	r, err := index.NewFileReader(filepath.Join(dir, "index"), index.DecodePostingsRaw)
	must(err)
	k, v := index.AllPostingsKey()
	p, err := r.Postings(context.Background(), k, v)
	must(err)
	p.Next()
	stones.AddInterval(p.At(), tombstones.Interval{Mint: start + 30000, Maxt: start + 60000}, tombstones.Interval{Mint: start + 100000, Maxt: start + 130000})
	_, err = tombstones.WriteFile(slog.Default(), dir, stones)
	must(err)
	meta := fmt.Sprintf(`{"ulid":"01HF8Q2ZZZ000000000000TEST","minTime":%d,"maxTime":%d,"stats":{"numSamples":%d,"numSeries":%d,"numChunks":%d,"numTombstones":2},"compaction":{"level":1,"sources":["01HF8Q2ZZZ000000000000TEST"]},"version":1}`, start, int64(start+8*3600*1000), samples, len(all), chks)
	must(os.WriteFile(filepath.Join(dir, "meta.json"), []byte(meta+"\n"), 0o644))
}

func offset(st int64) int64 {
	if st == 0 {
		return 0
	}
	return st - start
}
