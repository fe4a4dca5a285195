/** Shows the calls that this peer has made, by version and outcome, and the calls that it has served, by version. */
import type { Status } from '../../status/report/status.ts'
import { FoldedCard, Version } from './parts.tsx'

const MAX_ROWS = 12

const kindOf = (outcome: string): 'ok' | 'refused' | 'failed' =>
  outcome === 'ok' ? 'ok' : outcome === 'Disallowed' || outcome === 'Retired' ? 'refused' : 'failed'

const total = (some: readonly { count: number }[]): number => some.reduce((sum, one) => sum + one.count, 0)

export function Calls({ calls, answered }: Pick<Status, 'calls' | 'answered'>) {
  const made = [...Map.groupBy(calls, (one) => `${one.class}@${one.version}`)]
    .map(([name, some]) => ({ name, some, count: total(some) }))
    .sort((a, b) => b.count - a.count)
    .slice(0, MAX_ROWS)
  const across = [...Map.groupBy(answered, (one) => `${one.object}/${one.version}/${one.running}`)]
    .map(([key, some]) => ({ key, ...some[0]!, count: total(some) }))
    .sort((a, b) => a.object.localeCompare(b.object) || a.version - b.version || a.running - b.running)
    .slice(0, MAX_ROWS)
  return (
    <FoldedCard title="Calls" note="on this peer, since it started">
      {made.length === 0 && across.length === 0 && <p class="quiet">None yet.</p>}
      {across.length > 0 && (
        <table>
          <caption>Served by this peer</caption>
          <thead>
            <tr>
              <th scope="col">Version called</th>
              <th scope="col">Version running</th>
              <th scope="col" class="count">
                Calls
              </th>
            </tr>
          </thead>
          <tbody>
            {across.map(({ key, object, version, running, count }) => (
              <tr key={key}>
                <td>
                  {object} <Version version={version} />
                </td>
                <td>
                  <Version version={running} />
                  {version !== running && <span class="quiet"> through an adapter</span>}
                </td>
                <td class="count">{count.toLocaleString('en')}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      {made.length > 0 && (
        <table>
          <caption>Made by this peer</caption>
          <thead>
            <tr>
              <th scope="col">Service and version</th>
              <th scope="col">Outcome</th>
              <th scope="col" class="count">
                Calls
              </th>
            </tr>
          </thead>
          <tbody>
            {made.map(({ name, some, count }) => (
              <tr key={name}>
                <td>{name}</td>
                <td>
                  <Outcomes calls={some} />
                </td>
                <td class="count">{count.toLocaleString('en')}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </FoldedCard>
  )
}

function Outcomes({ calls }: { calls: Status['calls'] }) {
  const outcomes = [...Map.groupBy(calls, (one) => one.outcome)].map(([outcome, some]) => ({
    outcome,
    count: total(some)
  }))
  outcomes.sort((a, b) => Number(b.outcome === 'ok') - Number(a.outcome === 'ok') || b.count - a.count)
  return (
    <ul class="outcomes">
      {outcomes.map(({ outcome, count }) => (
        <li key={outcome} class={kindOf(outcome)}>
          {count.toLocaleString('en')} {outcome}
        </li>
      ))}
    </ul>
  )
}
