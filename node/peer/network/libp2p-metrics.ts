/** Exposes libp2p's own metrics. This is a separate module because importing it slows startup and few peers need it. */
import { prometheusMetrics } from '@libp2p/prometheus-metrics'
import { Registry } from '@prometheus-io/client'

export interface Libp2pMetrics {
  metrics: ReturnType<typeof prometheusMetrics>
  /** Returns the metrics in the Prometheus text format. */
  text(): Promise<string>
}

export function createLibp2pMetrics(): Libp2pMetrics {
  const registry = new Registry()
  return {
    // libp2p declares the registry of prom-client, the library's former name, and only registers its metrics there.
    metrics: prometheusMetrics({ registry: registry as never, collectDefaultMetrics: false }),
    text: () => registry.metrics()
  }
}
