// Runs the OTLP receiver of the OpenTelemetry Collector on two free loopback ports, until standard input closes.
//
// Usage: collector FILE. It prints the addresses for gRPC and HTTP on one line, and writes each span, metric point and
// log record to FILE as one line of JSON, in the form of `Item` in tests/harness/collector.rs.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"sync"

	"go.opentelemetry.io/collector/component"
	"go.opentelemetry.io/collector/component/componenttest"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/consumer"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/plog"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/ptrace"
	"go.opentelemetry.io/collector/receiver"
	"go.opentelemetry.io/collector/receiver/otlpreceiver"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

type item = map[string]any

var (
	output *json.Encoder
	lock   sync.Mutex
)

func write(signal string, resource pcommon.Resource, attributes pcommon.Map, line item) {
	line["signal"], line["resource"], line["attributes"] = signal, texts(resource.Attributes()), texts(attributes)
	lock.Lock()
	defer lock.Unlock()
	check(output.Encode(line))
}

func texts(attributes pcommon.Map) map[string]string {
	found := map[string]string{}
	for key, value := range attributes.All() {
		found[key] = value.AsString()
	}
	return found
}

func writeSpans(_ context.Context, traces ptrace.Traces) error {
	for _, part := range traces.ResourceSpans().All() {
		for _, scope := range part.ScopeSpans().All() {
			for _, span := range scope.Spans().All() {
				write("traces", part.Resource(), span.Attributes(), item{
					"name": span.Name(), "kind": span.Kind().String(), "trace_id": span.TraceID().String(),
					"span_id": span.SpanID().String(), "parent_id": span.ParentSpanID().String(),
					"is_error": span.Status().Code() == ptrace.StatusCodeError,
				})
			}
		}
	}
	return nil
}

func writeMetrics(_ context.Context, metrics pmetric.Metrics) error {
	for _, part := range metrics.ResourceMetrics().All() {
		for _, scope := range part.ScopeMetrics().All() {
			for _, metric := range scope.Metrics().All() {
				writePoints(part.Resource(), metric)
			}
		}
	}
	return nil
}

func writePoints(resource pcommon.Resource, metric pmetric.Metric) {
	point := func(attributes pcommon.Map, value float64) {
		write("metrics", resource, attributes, item{"name": metric.Name(), "kind": metric.Type().String(), "value": value})
	}
	switch metric.Type() {
	case pmetric.MetricTypeGauge:
		for _, one := range metric.Gauge().DataPoints().All() {
			point(one.Attributes(), one.DoubleValue())
		}
	case pmetric.MetricTypeSum:
		for _, one := range metric.Sum().DataPoints().All() {
			point(one.Attributes(), one.DoubleValue())
		}
	case pmetric.MetricTypeHistogram:
		for _, one := range metric.Histogram().DataPoints().All() {
			var total uint64
			for _, count := range one.BucketCounts().All() {
				total += count
			}
			point(one.Attributes(), float64(total))
		}
	}
}

func writeLogs(_ context.Context, logs plog.Logs) error {
	for _, part := range logs.ResourceLogs().All() {
		for _, scope := range part.ScopeLogs().All() {
			for _, record := range scope.LogRecords().All() {
				write("logs", part.Resource(), record.Attributes(), item{
					"name": record.EventName(), "kind": record.SeverityNumber().String(), "body": record.Body().AsString(),
					"trace_id": record.TraceID().String(), "span_id": record.SpanID().String(),
				})
			}
		}
	}
	return nil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	output = json.NewEncoder(must(os.Create(os.Args[1])))
	ctx, factory, anywhere := context.Background(), otlpreceiver.NewFactory(), item{"endpoint": "127.0.0.1:0"}
	config := factory.CreateDefaultConfig()
	check(confmap.NewFromStringMap(item{"protocols": item{"grpc": anywhere, "http": anywhere}}).Unmarshal(config))

	// Only the receiver's log says which ports it got.
	core, logged := observer.New(zap.InfoLevel)
	settings := receiver.Settings{ID: component.NewID(factory.Type()), TelemetrySettings: componenttest.NewNopTelemetrySettings()}
	settings.Logger = zap.New(core)

	// All three calls return the same receiver, because they have the same configuration.
	must(factory.CreateTraces(ctx, settings, config, must(consumer.NewTraces(writeSpans))))
	must(factory.CreateMetrics(ctx, settings, config, must(consumer.NewMetrics(writeMetrics))))
	server := must(factory.CreateLogs(ctx, settings, config, must(consumer.NewLogs(writeLogs))))
	check(server.Start(ctx, componenttest.NewNopHost()))
	address := func(message string) any { return logged.FilterMessage(message).All()[0].ContextMap()["endpoint"] }
	fmt.Println(address("Starting GRPC server"), address("Starting HTTP server"))
	must(io.Copy(io.Discard, os.Stdin))
}
