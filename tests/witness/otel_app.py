"""A WSGI application that counts its requests with OpenTelemetry's SDK, which OTEL_* variables configure (otel_witness.py)."""

import os

from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
from opentelemetry.sdk.resources import Resource

# As in most versions of the SDK, the resource has nothing that tells the workers apart.
RESOURCE = Resource({"service.name": os.environ["OTEL_SERVICE_NAME"]})
METER = MeterProvider([PeriodicExportingMetricReader(OTLPMetricExporter())], RESOURCE).get_meter("shop")
ORDERS, DURATION = METER.create_counter("orders"), METER.create_histogram("duration")


def application(_environment: object, respond) -> list[bytes]:
    ORDERS.add(1)
    DURATION.record(7)
    respond("200 OK", [])
    return [str(os.getpid()).encode()]
