/** Exposes libp2p's own metrics. This is a separate module because importing it slows startup and few peers need it. */
import { prometheusMetrics } from '@libp2p/prometheus-metrics'
import { Registry } from 'prom-client'

export interface Libp2pMetrics {
  metrics: ReturnType<typeof prometheusMetrics>
  /** Returns the metrics in the Prometheus text format. */
  text(): Promise<string>
}

export function createLibp2pMetrics(): Libp2pMetrics {
  const registry = new Registry()
  return {
    metrics: prometheusMetrics({ registry, collectDefaultMetrics: false }),
    text: () => registry.metrics()
  }
}
