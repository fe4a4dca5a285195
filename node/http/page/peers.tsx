/** The table of peers, with the reasons why they wait. Peers with problems come first. */
import { useState } from 'preact/hooks'
import { nameOf } from '../../operator/peer-status.ts'
import { Ago, Card, Version } from './parts.tsx'
import { type Row, shortHash } from './status-summary.ts'

const PAGE = 50
const STANDINGS = { trouble: 'to fix', moving: 'upgrading', waiting: 'waits', through: 'serves', left: 'has left' }

export function Peers({ rows, now, several }: { rows: readonly Row[]; now: number; several: boolean }) {
  const [query, setQuery] = useState('')
  const [most, setMost] = useState(PAGE)
  const found = query === '' ? rows : rows.filter((row) => textOf(row).includes(query.toLowerCase()))
  const shown = found.slice(0, most)
  return (
    <Card id="peers" title="Peers and why they are waiting">
      <label class="seek">
        <span>Search by peer, group or reason</span>
        <input type="search" value={query} onInput={(event) => setQuery(event.currentTarget.value)} />
      </label>
      <table class="peers">
        <thead>
          <tr>
            <th scope="col">Peer</th>
            <th scope="col">Group</th>
            {several && <th scope="col">Object</th>}
            <th scope="col">Version</th>
            <th scope="col">State</th>
            <th scope="col">Since</th>
          </tr>
        </thead>
        {shown.map((row) => (
          <PeerRow key={row.key} row={row} now={now} several={several} />
        ))}
      </table>
      {found.length === 0 && <p class="quiet">No peer matches.</p>}
      {found.length > shown.length && (
        <button type="button" onClick={() => setMost(most + 4 * PAGE)}>
          Show more of {found.length.toLocaleString('en')}
        </button>
      )}
    </Card>
  )
}

const textOf = ({ peer, object, phase, standing, why }: Row): string =>
  [
    peer.peer,
    peer.name,
    peer.group,
    object,
    phase,
    STANDINGS[standing],
    why,
    ...Object.entries(peer.labels).map((one) => one.join('='))
  ]
    .join(' ')
    .toLowerCase()

function stateOf({ standing, phase, object, peer }: Row): string {
  if (standing === 'moving') return phase
  if (standing === 'left') return peer.left ? STANDINGS.left : 'excluded: no peer waits for it'
  return object === '' ? 'hosts no object yet' : STANDINGS[standing]
}

function PeerRow({ row, now, several }: { row: Row; now: number; several: boolean }) {
  const [isOpen, open] = useState(false)
  const { peer, object, version, target, standing, why, sinceMs } = row
  return (
    <tbody class={standing}>
      <tr>
        <th scope="row">
          <button type="button" class="plain" aria-expanded={isOpen} onClick={() => open(!isOpen)}>
            {nameOf(peer)}
          </button>
          {peer.self && <span class="self">this peer</span>}
        </th>
        <td data-label="group">{peer.group ?? '–'}</td>
        {several && <td data-label="object">{object}</td>}
        <td data-label="version">
          <Version version={version} target={target} />
        </td>
        <td class="why">
          <b>{stateOf(row)}</b>
          {why !== '' && ` ${standing === 'waiting' ? why.replace(/^waits /, '') : why}`}
        </td>
        <td data-label="since">{sinceMs === null ? '' : <Ago at={sinceMs} now={now} />}</td>
      </tr>
      {isOpen && <Details row={row} columns={several ? 6 : 5} />}
    </tbody>
  )
}

function Details({ row: { peer, served, mends, phase }, columns }: { row: Row; columns: number }) {
  const labels = Object.entries(peer.labels).map((one) => one.join('='))
  return (
    <tr class="details">
      <td colSpan={columns}>
        <dl>
          <dt>Peer</dt>
          <dd>
            <code>{peer.peer}</code>
          </dd>
          <dt>Phase</dt>
          <dd>{phase}</dd>
          <dt>Serves</dt>
          <dd>{served[0] === served[1] ? `version ${served[0]}` : `versions ${served[0]} to ${served[1]}`}</dd>
          <dt>Newest known</dt>
          <dd>
            version {peer.head.version} ({shortHash(peer.head.hash)})
          </dd>
          {labels.length > 0 && (
            <>
              <dt>Labels</dt>
              <dd>{labels.join(', ')}</dd>
            </>
          )}
          <dt>Addresses</dt>
          <dd>
            {peer.addresses.map((address) => (
              <code key={address}>{address}</code>
            ))}
          </dd>
          {mends.length > 0 && (
            <>
              <dt>To do</dt>
              <dd>
                {mends.map((mend) => (
                  <code key={mend}>{mend}</code>
                ))}
              </dd>
            </>
          )}
        </dl>
      </td>
    </tr>
  )
}
