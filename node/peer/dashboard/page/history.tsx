/** Shows the history, newest first: signed upgrades, operator commands, trust roots, this peer's upgrades, and problems. */

import { useState } from 'preact/hooks'
import { formatDuration } from '../../../../src/schedule/duration.ts'
import { describeDirective, describeStatement } from '../../../../src/statements/describe.ts'
import type { FleetEvent, History } from '../../status/report/history.ts'
import { formatStanding } from '../../status/report/service-summary.ts'
import { Ago, Card, sentence, Version } from './parts.tsx'
import { mergeHistory, shortHash } from './status-summary.ts'

const PAGE = 6

type Item = ReturnType<typeof mergeHistory>[number]

export function HistoryList({ history, now }: { history: History | null; now: number }) {
  const { items = [], omittedVersions } = history ?? {}
  const [most, setMost] = useState(PAGE)
  const newest = history === null ? [] : mergeHistory(history)
  const versions = new Map(items.flatMap((item) => (item.kind === 'entry' ? [[item.hash, item.version] as const] : [])))
  return (
    <Card id="history" title="History" note="as seen by this peer">
      {newest.length === 0 && <p class="quiet">Nothing has happened yet.</p>}
      <ol class="log">
        {newest.slice(0, most).map((item) => (
          <li key={keyOf(item)}>
            <span class="when">{item.at === null ? 'earlier' : <Ago at={Date.parse(item.at)} now={now} />}</span>
            {'event' in item ? (
              <span class={toneOf(item)}>{sentence(item.text)}</span>
            ) : (
              <span>{itemText(item, versions)}</span>
            )}
            {'keys' in item && <Keys keys={item.keys} hash={item.hash} />}
          </li>
        ))}
      </ol>
      {newest.length > most && (
        <button type="button" onClick={() => setMost(most + 10 * PAGE)}>
          Show older
        </button>
      )}
      {newest.length <= most && omittedVersions !== undefined && (
        <p class="quiet">
          <code>upstart history</code> also lists the older upgrades.
        </p>
      )}
    </Card>
  )
}

const keyOf = (item: Item): string =>
  'event' in item ? `${item.id} ${item.event} ${item.at}` : 'hash' in item ? item.hash : `${item.object}${item.endedAt}`

const toneOf = ({ event, severity }: FleetEvent): string =>
  event === 'crashed' || (severity === 'bad' && event !== 'ended') ? 'wrong' : ''

function itemText(item: Exclude<Item, FleetEvent>, versions: ReadonlyMap<string, number>) {
  switch (item.kind) {
    case 'entry':
      return (
        <>
          <b>
            Upgrade to <Version version={item.version} />
          </b>{' '}
          {item.description.split('\n')[0]}
          {item.standing !== undefined && ` (${formatStanding(item)})`}
        </>
      )
    case 'statement':
      return `${sentence(describeStatement(item.statement, (hash) => versions.get(hash), item.finishes))}${item.statement.note === '' ? '' : ` (${item.statement.note})`}`
    case 'acceptance':
      return `Findings of version ${versions.get(item.entry) ?? shortHash(item.entry)} are accepted: ${item.ids.join(', ')}`
    case 'directive':
      return <b>{sentence(describeDirective(item.directive))}</b>
    case 'root':
      return `Root ${item.version} is now active`
    case 'upgrade': {
      const phases = Object.entries(item.phases).filter(([phase]) => phase !== 'waiting' && phase !== 'fetching')
      const ms = phases.reduce((sum, [, one]) => sum + one, 0)
      return (
        <>
          {item.object} <Version version={item.from} target={item.version} />{' '}
          {item.result === 'upgraded'
            ? `upgraded here in ${formatDuration(ms)}`
            : `${item.result} here: ${item.reason}`}
        </>
      )
    }
  }
}

function Keys({ keys, hash }: { keys: readonly string[]; hash: string }) {
  return (
    <span class="keys">
      signed by{' '}
      {keys.map((key) => (
        <code key={key} title={`key ${key}`}>
          {shortHash(key)}
        </code>
      ))}
      · <code title={hash}>{shortHash(hash)}</code>
    </span>
  )
}
