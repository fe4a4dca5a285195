/** How each version does on all known peers, after its commit too: restarts, failing calls, and peers that are not well. */
import { formatPercent } from '../../../src/format.ts'
import type { LineageHealth, VersionHealth } from '../../operator/status.ts'
import { Card, Version } from './parts.tsx'

export function Versions({ health }: { health: LineageHealth | undefined }) {
  const versions = (health?.versions ?? []).filter(({ run, failed }) => run + failed > 0)
  if (health === undefined || versions.length === 0) return null
  return (
    <Card id="versions" title="Health by version" note={`of ${health.className}, on the peers known here`}>
      <table class="versions">
        <thead>
          <tr>
            <th scope="col">Version</th>
            <th scope="col">Run it</th>
            <th scope="col">Not well</th>
            <th scope="col">Went back</th>
            <th scope="col">Restarts in a day</th>
            <th scope="col">Failing calls</th>
          </tr>
        </thead>
        <tbody>
          {versions.map((one) => (
            <tr key={one.version}>
              <th scope="row">
                <Version version={one.version} />
              </th>
              <td>{one.run.toLocaleString('en')}</td>
              <Count value={one.run - one.well} />
              <Count value={one.failed} />
              <td>{one.restarts.toLocaleString('en')}</td>
              <td>{shareOf(one)}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </Card>
  )
}

const Count = ({ value }: { value: number }) => <td class={value > 0 ? 'wrong' : ''}>{value.toLocaleString('en')}</td>

const shareOf = ({ failing, before }: VersionHealth): string =>
  before === null
    ? formatPercent(failing)
    : `${formatPercent(failing)}, before it ${formatPercent(before.failed / before.calls)}`
