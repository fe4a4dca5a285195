/** Compares the versions of one service side by side, by traffic and by the health of their peers. */
import { isOffAsAllowed } from '../../status/report/absent-hosts.ts'
import { formatFigures, formatTraffic, type TrafficTexts, trafficOf } from '../../status/report/service-summary.ts'
import type { Status, VersionHealth } from '../../status/report/status.ts'
import { Card, Version } from './parts.tsx'

const TRAFFIC_ROWS: readonly [title: string, figure: keyof TrafficTexts][] = [
  ['Request rate', 'rate'],
  ['Error rate', 'errors'],
  ['Latency, median', 'p50'],
  ['Latency, p99', 'p99']
]

/** These rows appear only if one of their counts is above zero. */
const PROBLEM_ROWS: readonly [title: string, count: (one: VersionHealth) => number][] = [
  ['Unhealthy peers', ({ run, well }) => run - well],
  ['Unreachable peers', ({ unreachable = 0 }) => unreachable],
  ['Failed to install', ({ failed }) => failed],
  ['Restarts in the last day', ({ restarts }) => restarts]
]

export function Versions({ status, object }: { status: Status; object: string }) {
  const health = status.health.find((one) => one.object === object)
  const countOffline = (version: number): number =>
    status.peers.filter((one) => isOffAsAllowed(one) && one.objects[object]?.version === version).length
  const versions = (health?.versions ?? [])
    .map((one) => ({ ...one, unreachable: (one.unreachable ?? 0) - countOffline(one.version) }))
    .filter(({ run, failed, unreachable }) => run + failed + unreachable > 0)
    .sort((a, b) => a.version - b.version)
  if (health === undefined || versions.length === 0) return null
  return (
    <Card id="versions" title="Traffic and health by version" note={`of ${health.className}, on the peers known here`}>
      <table class="versions">
        <thead>
          <tr>
            <td class="corner" />
            {versions.map(({ version }) => (
              <th key={version} scope="col" class="column">
                Version <Version version={version} />
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          <tr>
            <th scope="row">Peers</th>
            {versions.map(({ version, run }) => (
              <td key={version}>{run.toLocaleString('en')}</td>
            ))}
          </tr>
          {TRAFFIC_ROWS.map(([title, figure]) => (
            <tr key={title}>
              <th scope="row">{title}</th>
              {versions.map(({ version }) => (
                <Figure key={version} status={status} object={object} version={version} figure={figure} />
              ))}
            </tr>
          ))}
          {PROBLEM_ROWS.filter(([, count]) => versions.some((one) => count(one) > 0)).map(([title, count]) => (
            <tr key={title}>
              <th scope="row">{title}</th>
              {versions.map((one) => (
                <td key={one.version} class={count(one) > 0 ? 'wrong' : ''}>
                  {count(one).toLocaleString('en')}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </Card>
  )
}

interface FigureProps {
  status: Status
  object: string
  version: number
  figure: keyof TrafficTexts
}

/**
 * Shows a measurement, followed by its value on the same peers before their upgrade. The measurement is shown in red if it has
 * halted the roll-out.
 */
function Figure({ status, object, version, figure }: FigureProps) {
  const traffic = trafficOf(status, object).find((one) => one.version === version)
  if (traffic === undefined) return <td>-</td>
  const before = figure === 'rate' || traffic.baseline === null ? '-' : formatFigures(traffic.baseline)[figure]
  const cause = status.halts.find((one) => one.object === object && one.version === version)?.cause
  const halting = cause?.endsWith('latency')
    ? 'p99'
    : cause?.endsWith('errors') || cause === 'no-baseline'
      ? 'errors'
      : ''
  return (
    <td>
      <span class={figure === halting ? 'figure wrong' : 'figure'}>{formatTraffic(traffic)[figure]}</span>{' '}
      {before !== '-' && <span class="before">{before} before</span>}
    </td>
  )
}
