/** Exports the status of the peer as Prometheus metrics. */
import { Counter, collectDefaultMetrics, Gauge, type Metric, Registry } from '@prometheus-io/client'
import { isPlacedElsewhere } from '../../../src/wait-kinds.ts'
import { DURATION_BOUNDS_MS, type ServedCount } from '../status/report/served-counts.ts'
import type { Status, VersionHealth } from '../status/report/status.ts'

type Labels = Record<string, string | number>
/** One sample of a metric. `suffix` identifies the part of a histogram that the sample belongs to. */
type Reading = [labels: Labels, value: number, suffix?: '_bucket' | '_sum' | '_count']

export interface Figure {
  /** The metric name. It ends in `_total` if the metric is a counter. */
  name: string
  /** The description, which appears both in the metrics output and in docs/reference/signals.md. */
  help: string
  labels: string[]
  isHistogram?: true
  read(status: Status): Reading[]
}

const ofObjects =
  (read: (object: Status['objects'][string], name: string) => Reading[]) =>
  (status: Status): Reading[] =>
    Object.entries(status.objects).flatMap(([name, object]) => read(object, name))

/** Builds a reader that yields samples for each version that a known peer runs. */
const ofVersions =
  (read: (health: VersionHealth) => Reading[]) =>
  ({ health }: Status): Reading[] =>
    health.flatMap(({ object, versions }) =>
      versions
        .filter(({ run }) => run > 0)
        .flatMap((one) =>
          read(one).map(([labels, value]): Reading => [{ object, version: one.version, ...labels }, value])
        )
    )

const SERVED_LABELS = ['object', 'version', 'running']

const ofServed =
  (read: (count: ServedCount, labels: Labels) => Reading[]) =>
  ({ served }: Status): Reading[] =>
    served.flatMap((one) => read(one, { object: one.object, version: one.version, running: one.running }))

function histogramOf({ durations, durationSumMs }: ServedCount, labels: Labels): Reading[] {
  let count = 0
  const buckets = durations.map((calls, index): Reading => {
    const boundMs = DURATION_BOUNDS_MS[index]
    count += calls
    return [{ ...labels, le: boundMs === undefined ? '+Inf' : boundMs / 1000 }, count, '_bucket']
  })
  return [...buckets, [labels, durationSumMs / 1000, '_sum'], [labels, count, '_count']]
}

const seconds = (time: string): number => Date.parse(time) / 1000

export const FIGURES: readonly Figure[] = [
  {
    name: 'upstart_info',
    help: 'Always 1; the labels identify this peer',
    labels: ['peer', 'name', 'release', 'fleet'],
    read: ({ peer, name, release, fleet }) => [[{ peer, name: name ?? '', release, fleet: fleet.slice(0, 16) }, 1]]
  },
  {
    name: 'upstart_log_version',
    help: 'Version of the newest upgrade known to this peer',
    labels: [],
    read: ({ head }) => [[{}, head.version]]
  },
  {
    name: 'upstart_object_version',
    help: 'Version that a service on this peer runs, or 0 if none is installed',
    labels: ['object'],
    read: ofObjects(({ version }, object) => [[{ object }, version]])
  },
  {
    name: 'upstart_object_serving',
    help: 'Whether a service on this peer is serving calls',
    labels: ['object'],
    read: ofObjects((record, object) => (isPlacedElsewhere(record) ? [] : [[{ object }, Number(record.serving)]]))
  },
  {
    name: 'upstart_object_phase',
    help: 'Always 1; the labels give the current phase of a service on this peer and the version that the service is upgrading to',
    labels: ['object', 'phase', 'target'],
    read: ofObjects(({ phase, target }, object) => [[{ object, phase, target }, 1]])
  },
  {
    name: 'upstart_object_unavailable_seconds_total',
    help: 'Total time that a service on this peer has been unavailable because of upgrades',
    labels: ['object'],
    read: ofObjects(({ unavailableMs }, object) => [
      [{ object }, unavailableMs.reduce((sum, ms) => sum + ms, 0) / 1000]
    ])
  },
  {
    name: 'upstart_calls_cut_total',
    help: 'Calls that an upgrade aborted because they exceeded the drain timeout',
    labels: ['object'],
    read: ofObjects(({ cutCalls }, object) => [[{ object }, cutCalls]])
  },
  {
    name: 'upstart_fleet_peers',
    help: 'Known peers that run a version, serve it through an adapter, or failed to upgrade to it',
    labels: ['object', 'version', 'state'],
    read: ({ tally }) =>
      tally.objects.flatMap(({ object, versions }) =>
        versions.flatMap(({ version, run, simulate, failed }) =>
          Object.entries({ run, simulate, failed }).map(
            ([state, count]): Reading => [{ object, version, state }, count]
          )
        )
      )
  },
  {
    name: 'upstart_fleet_unwell',
    help: 'Known peers on which the running version of a service is unhealthy, by worst symptom',
    labels: ['object', 'version', 'symptom'],
    read: ofVersions(({ unwell }) => Object.entries(unwell).map(([symptom, count]) => [{ symptom }, count]))
  },
  {
    name: 'upstart_fleet_restarts',
    help: 'Crashes and other unplanned process exits per version in the last day, summed over all known peers and rounded down',
    labels: ['object', 'version'],
    read: ofVersions(({ restarts }) => [[{}, restarts]])
  },
  {
    name: 'upstart_fleet_failing_calls_ratio',
    help: 'Fraction of calls to a version that fail because of its code, averaged over the known peers that run the version and rounded down',
    labels: ['object', 'version'],
    read: ofVersions(({ failing }) => [[{}, failing]])
  },
  {
    name: 'upstart_concerns',
    help: 'Conditions that need an operator, by kind and grade (`bad` for a failure, `poor` for an impending failure, `asks` for a pending decision)',
    labels: ['kind', 'grade'],
    read: ({ concerns }) =>
      [...Map.groupBy(concerns, ({ kind, grade }) => `${kind} ${grade}`).values()].map((some) => {
        const { kind, grade } = some[0]!
        return [{ kind, grade }, some.length]
      })
  },
  {
    name: 'upstart_problems',
    help: 'The problems that `upstart status` shows, by their exact kind and severity. `upstart_concerns` groups the same problems into broader kinds',
    labels: ['kind', 'severity'],
    read: ({ fleetProblems }) =>
      [...Map.groupBy(fleetProblems, ({ kind, severity }) => `${kind} ${severity}`).values()].map((some) => {
        const { kind, severity } = some[0]!
        return [{ kind, severity }, some.length]
      })
  },
  {
    name: 'upstart_backup_age_seconds',
    help: "Age of this peer's last good backup; absent if no backup is recorded",
    labels: [],
    read: ({ peers, at }) => {
      const { lastBackupAt } = peers.find(({ self }) => self) ?? {}
      return lastBackupAt == null ? [] : [[{}, Math.max(0, seconds(at) - seconds(lastBackupAt))]]
    }
  },
  {
    name: 'upstart_may_be_off_until_seconds',
    help: 'Unix time until which this peer may be offline if it stops now; absent without `may-be-off`',
    labels: [],
    read: ({ peers, at }) => {
      const { mayBeOffMs } = peers.find(({ self }) => self) ?? {}
      return mayBeOffMs === undefined ? [] : [[{}, seconds(at) + mayBeOffMs / 1000]]
    }
  },
  {
    name: 'upstart_neighbours',
    help: 'Neighbours that this peer is connected to',
    labels: [],
    read: ({ neighbours }) => [[{}, neighbours.length]]
  },
  {
    name: 'upstart_calls_total',
    help: 'Calls that this peer made',
    labels: ['class', 'version', 'method', 'outcome'],
    read: ({ calls }) => calls.map(({ count, ...labels }) => [labels, count])
  },
  {
    name: 'upstart_calls_answered_total',
    help: 'Calls that this peer served, by called version, running version and caller version',
    labels: ['object', 'version', 'running', 'caller'],
    read: ({ answered }) =>
      answered.map(({ count, caller, ...labels }) => [{ ...labels, caller: caller ?? 'client' }, count])
  },
  {
    name: 'upstart_served_calls_total',
    help: 'Calls, HTTP requests and connections to `ports` that the services on this peer served, by called version and running version',
    labels: SERVED_LABELS,
    read: ofServed(({ calls }, labels) => [[labels, calls]])
  },
  {
    name: 'upstart_served_failures_total',
    help: 'Served calls that failed: exceptions, responses with a failure status, hangs, truncated responses and failed connections',
    labels: SERVED_LABELS,
    read: ofServed(({ failed }, labels) => [[labels, failed]])
  },
  {
    name: 'upstart_abandoned_connections_total',
    help: 'Connections to `ports` that were reset, because their clients closed them while they were waiting for the server',
    labels: SERVED_LABELS,
    read: ofServed(({ abandoned = 0 }, labels) => [[labels, abandoned]])
  },
  {
    name: 'upstart_served_duration_seconds',
    help: 'Duration of served calls; for an HTTP request, the time from the last byte of the request to the response headers',
    labels: SERVED_LABELS,
    isHistogram: true,
    read: ofServed(histogramOf)
  },
  {
    name: 'upstart_messages_sent_total',
    help: 'Messages sent to other peers',
    labels: ['kind'],
    read: ({ sent }) => Object.entries(sent).map(([kind, count]) => [{ kind }, count])
  },
  {
    name: 'upstart_bundles_bytes',
    help: 'Disk space used by bundles',
    labels: [],
    read: ({ bundles }) => [[{}, bundles.usedBytes]]
  },
  {
    name: 'upstart_bundles_quota_bytes',
    help: 'Disk space that bundles may use',
    labels: [],
    read: ({ bundles }) => [[{}, bundles.quotaBytes]]
  },
  {
    name: 'upstart_bundles_sent_bytes_total',
    help: 'Bytes of bundle data sent to other peers',
    labels: [],
    read: ({ bundles }) => [[{}, bundles.sentBytes]]
  },
  {
    name: 'upstart_relayed_connections',
    help: 'Connections between other members that this peer relays',
    labels: [],
    read: ({ relayed }) => (relayed == null ? [] : [[{}, relayed.circuits.length]])
  },
  {
    name: 'upstart_relayed_bytes_total',
    help: 'Bytes that this peer relayed between other members',
    labels: [],
    read: ({ relayed }) => (relayed == null ? [] : [[{}, relayed.bytes]])
  },
  {
    name: 'upstart_alarms',
    help: 'Alarms that this peer has raised since it started',
    labels: ['name'],
    read: ({ alarms }) => [...Map.groupBy(alarms, ({ name }) => name)].map(([name, some]) => [{ name }, some.length])
  },
  {
    name: 'upstart_setting_problems',
    help: 'Settings on this peer that do not work (grade bad) or should be corrected (grade poor)',
    labels: ['grade'],
    read: ({ problems }) =>
      (['bad', 'poor'] as const).map((grade) => [{ grade }, problems.filter((one) => one.grade === grade).length])
  },
  {
    name: 'upstart_pauses',
    help: 'Active pauses and holds',
    labels: [],
    read: ({ pauses }) => [[{}, pauses.length]]
  },
  {
    name: 'upstart_root_expiry_timestamp_seconds',
    help: "Time at which the fleet's trust root expires",
    labels: [],
    read: ({ root }) => [[{}, seconds(root.expires)]]
  },
  {
    name: 'upstart_ticket_expiry_timestamp_seconds',
    help: "Time at which this peer's ticket expires (private fleets only)",
    labels: [],
    read: ({ ticket }) => (ticket === null ? [] : [[{}, seconds(ticket.expires)]])
  }
]

/**
 * A histogram that takes precomputed bucket counts. It is needed because the library's histogram accepts only individual
 * observations.
 */
class CountedHistogram {
  readonly name: string
  readonly help: string
  readings: Reading[] = []

  constructor(name: string, help: string, registry: Registry) {
    this.name = name
    this.help = help
    registry.registerMetric(this as unknown as Metric)
  }

  reset(): void {
    this.readings = []
  }

  get(): object {
    const { name, help, readings } = this
    const values = readings.map(([labels, value, suffix]) => ({ metricName: `${name}${suffix}`, labels, value }))
    return { name, help, type: 'histogram', values }
  }
}

export class Metrics {
  readonly #registry = new Registry()
  readonly #figures: { read: Figure['read']; metric: Counter<string> | Gauge<string> | CountedHistogram }[]

  constructor() {
    // Sampling the event loop as often as the library does by default would waste CPU time on an idle peer.
    const sampling = { eventLoopMonitoringPrecision: 50, eventLoopUtilizationTimeout: 1_000 }
    collectDefaultMetrics({ register: this.#registry, ...sampling })
    this.#figures = FIGURES.map(({ name, help, labels: labelNames, isHistogram, read }) => {
      if (isHistogram) return { read, metric: new CountedHistogram(name, help, this.#registry) }
      const options = { name, help, labelNames, registers: [this.#registry] }
      return { read, metric: name.endsWith('_total') ? new Counter(options) : new Gauge(options) }
    })
  }

  async text(status: Status): Promise<{ type: string; text: string }> {
    for (const { read, metric } of this.#figures) {
      // Reset the metric first, because the status contains totals since startup rather than increments.
      metric.reset()
      if (metric instanceof CountedHistogram) metric.readings = read(status)
      else for (const [labels, value] of read(status)) metric.inc(labels, value)
    }
    return { type: this.#registry.contentType, text: await this.#registry.metrics() }
  }
}
